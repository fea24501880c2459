package control

import (
	"cmp"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jobqueue/deadletter"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/erasure"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// viewRecords makes JOB.SEARCH find the records of all outcomes, and JOB.BULK erase them. Its sequences are those of the
// history stream, so it also reaches the records of a deleted queue with the same name.
const viewRecords jsapi.JobView = "records"

// searchRecords redirects a search from the queue to its history.
func (o *searchOp) searchRecords(q *Queue, wanted *selector) {
	history := q.env.History.Stream()
	if history == nil {
		o.page.Next = 0
		return
	}
	o.stream = history
	o.open = func(s *plan.Stream, add func(uint64)) source { return labelSource(s, labelCursor(wanted.req), add) }
	o.matches = func(_ *plan.Stream, m *record.Message) bool {
		info := decodeRecord(m)
		o.candidate = info
		return wanted.selectsAttributes(info) && o.finder.inJob(info.Data, info.Errors)
	}
}

// An eraser removes jobs, dead letters and records in one Op.Plan, together with what the queue keeps for them.
type eraser struct {
	queue *Queue
	bytes uint64 // that it has read or removed
}

// eraseStored removes a job or a schedule from the queue, and the record that this has made.
func (e *eraser) eraseStored(m *record.Message, info *jsapi.JobInfo) *jsapi.Error {
	q := e.queue
	if err := cmp.Or(q.checkDeletable(), q.env.History.CheckErasable()); err != nil {
		return err
	}
	e.bytes += uint64(len(m.Header) + len(m.Payload))
	if info.State == jsapi.JobSchedule {
		q.planned().Remove(m.Seq)
		return nil
	}
	q.env.Index.Discard(m.Subject, m.Seq)
	e.bytes += q.env.Index.EraseRemains(info)
	return e.eraseRecord(q.env.History.Message(m.Seq))
}

// eraseLetter removes a dead letter, which may be nil.
func (e *eraser) eraseLetter(l *deadletter.Letter) *jsapi.Error {
	q := e.queue
	if l == nil {
		return nil
	}
	if err := q.env.Letters.Remove(l); err != nil {
		return err
	}
	e.bytes += uint64(len(l.Header) + len(l.Payload))
	// The letter of a deleted queue with the same name may have the sequence of another job.
	recorded := q.env.History.Record(l.Job)
	if q.planned().Planned(l.Job) == nil && (recorded == nil || recorded.DeadSeq == l.Seq) {
		e.bytes += q.env.Index.EraseRemains(q.describeLetter(l.Message))
	}
	return nil
}

// eraseRecord removes a message of the history stream, which may be nil.
func (e *eraser) eraseRecord(m *record.Message) *jsapi.Error {
	q := e.queue
	if m == nil {
		return nil
	}
	if err := q.env.History.CheckErasable(); err != nil {
		return err
	}
	info := decodeRecord(m)
	e.bytes += uint64(len(m.Payload))
	if q.env.History.Erase(m) && q.planned().Planned(info.Seq) == nil {
		e.bytes += q.env.Index.EraseRemains(info)
	}
	return nil
}

// checkBulkErase validates the fields of a JOB.BULK that concern erasing.
func (q *Queue) checkBulkErase(req *jsapi.JobBulkRequest) *jsapi.Error {
	switch {
	case !req.Erase && req.Tenant == "" && req.View != viewRecords:
		return nil
	case !req.Erase:
		return badRequest(`"tenant" and the view "records" need "erase"`)
	case req.Action != "cancel" || req.Tenant == "" || req.Children:
		return badRequest(`"erase" needs the action cancel and a "tenant", and takes no "children"`)
	}
	return nil
}

// eraseStepJobs is the most jobs that a JOB.BULK erases in one commit. It exceeds bulkStep, because an erased job starts no
// other work.
const eraseStepJobs = 128

// eraseStep is a step of a JOB.BULK with "erase".
func (o *bulkOp) eraseStep() uint64 {
	e, step := &eraser{queue: o.queue}, &o.planned
	if o.err == nil && o.queue.env.History.CheckErasable() == nil {
		o.queue.env.History.EraseIDsOf(o.wanted.req.Tenant)
		o.queue.env.Index.EraseMessageIDs(o.wanted.req.Tenant)
	}
	for n := 0; o.err == nil && len(step.left) > 0 && n < eraseStepJobs && e.bytes < plan.StepBytes; n++ {
		var found bool
		found, o.err = e.eraseIfSelected(step.left[0], &o.wanted)
		if found {
			step.Changed++
		}
		step.left = step.left[1:]
	}
	if o.err == nil && len(step.left) == 0 {
		var erased uint64
		erased, step.keptFrom = o.queue.env.Removals.EraseTenant(o.req.Tenant, step.keptFrom)
		step.Changed += erased
	}
	return max(o.queue.env.History.DependsOn(), o.queue.env.Letters.DependsOn())
}

// eraseIfSelected erases the message seq of the stream that the selector's view reads.
func (e *eraser) eraseIfSelected(seq uint64, wanted *selector) (found bool, _ *jsapi.Error) {
	q := e.queue
	switch wanted.req.View {
	case viewEnded:
		if l := q.env.Letters.Get(seq); l != nil && wanted.selectsAttributes(q.describeLetter(l.Message)) {
			return true, e.eraseLetter(l)
		}
	case viewRecords:
		if s := q.env.History.Plan(); s != nil {
			if m := s.Planned(seq); m != nil && wanted.selectsAttributes(decodeRecord(m)) {
				return true, e.eraseRecord(m)
			}
		}
	default:
		if m := q.planned().Planned(seq); m != nil {
			if info := q.describeJob(q.planned(), m); wanted.selectsAttributes(info) && wanted.selectsJob(info) {
				return true, e.eraseStored(m, info)
			}
		}
	}
	return false, nil
}

func (q *Queue) eraseJob(call *api.Call) *jsapi.Error {
	o := &eraseOp{jobOp: jobOp{queue: q, call: call}}
	if err := q.decodeJobRequest(call, &o.ref, &o.ref); err != nil {
		return err
	}
	q.stream.SubmitCall(o, call)
	return nil
}

// eraseOp is JOB.ERASE. It is not an option of JOB.CANCEL, because the permission for that must not reach records and dead
// letters. Its reply has only the job's sequence, its subject and the state that it had.
type eraseOp struct {
	jobOp
	marked []erasure.Key // the marks that earlier steps have stored

	// The results of Plan.
	searching bool          // the job has no record, and the search for its dead letter is incomplete
	unmarked  []erasure.Key // the marks that must be stored before anything is erased
}

// Plan implements plan.Op.
func (o *eraseOp) Plan(*plan.Planner) uint64 {
	q := o.queue
	o.searching, o.unmarked = false, nil
	o.lookupJob()
	if q.planned() == nil {
		return 0
	}
	if o.err != nil {
		o.lookupLetter()
	}
	var parts []*jsapi.JobInfo
	if o.err == nil {
		parts = o.partsOfJob()
		o.info = &jsapi.JobInfo{Seq: o.info.Seq, Subject: o.info.Subject, State: o.info.State}
		o.err = q.env.History.CheckErasable() // first, so that a rejected request changes nothing
		if o.err != nil {
			return q.env.History.DependsOn()
		}
	}
	o.unmarked = slices.DeleteFunc(o.marksOf(parts), func(key erasure.Key) bool { return slices.Contains(o.marked, key) })
	for i := 0; i < len(parts) && o.err == nil && len(o.unmarked) == 0; i++ {
		o.err = o.erasePart(parts[i])
	}
	return max(q.env.History.DependsOn(), q.env.Letters.DependsOn())
}

// lookupLetter is called after lookupJob has failed. It sets info if the job's ID is retained, or if the job or its unread
// messages have a dead letter.
func (o *eraseOp) lookupLetter() {
	if retained := o.findRetained(); retained != nil {
		letter, complete := o.queue.env.Letters.Search(retained.Seq)
		retained.DeadSeq, o.searching = letter, !complete
		if complete {
			o.info, o.err = retained, nil
		}
		return
	}
	own, complete := o.lookupUnrecorded()
	o.searching = !complete
	if own != nil || !complete || o.ref.Seq == 0 {
		return
	}
	seq, _ := o.queue.env.Letters.Search(o.ref.Seq)
	if l := o.queue.env.Letters.Get(seq); l != nil && l.UnreadOf() == o.ref.Seq {
		o.info, o.err = &jsapi.JobInfo{Seq: o.ref.Seq, Subject: l.Subject, State: jsapi.JobDone, UnreadSeq: l.Job}, nil
	}
}

// partsOfJob returns the job that info describes, the jobs from which it was redriven, and those that have got its unread
// messages.
func (o *eraseOp) partsOfJob() []*jsapi.JobInfo {
	parts, seen := []*jsapi.JobInfo{o.info}, map[uint64]bool{0: true, o.info.Seq: true}
	for i := 0; i < len(parts); i++ {
		for _, seq := range append([]uint64{parts[i].UnreadSeq}, parts[i].RedrivenFrom...) { // one list has at most 32
			if !seen[seq] {
				seen[seq] = true
				parts = append(parts, o.describePart(seq))
			}
		}
	}
	return parts
}

func (o *eraseOp) describePart(seq uint64) *jsapi.JobInfo {
	q := o.queue
	if m := q.planned().Planned(seq); m != nil {
		return q.describeJob(q.planned(), m)
	}
	if info := q.describeEnded(seq); info != nil {
		return info
	}
	letter, _ := q.env.Letters.Search(seq)
	return &jsapi.JobInfo{Seq: seq, DeadSeq: letter}
}

// marksOf returns the marks for the parts of a job. A job that was not found may still be in a backup, so it is marked as
// the request names it.
func (o *eraseOp) marksOf(parts []*jsapi.JobInfo) (keys []erasure.Key) {
	queue := o.queue.stream
	switch {
	case o.searching:
	case len(parts) > 0:
		for _, part := range parts {
			keys = append(keys, erasure.Job(queue.Target.Lineage, part.Seq))
		}
	case o.ref.ID != "":
		keys = append(keys, erasure.ID(o.ref.Tenant, o.ref.ID))
	case o.ref.Seq != 0:
		keys = append(keys, erasure.Job(queue.Target.Lineage, o.ref.Seq))
	}
	return keys
}

func (o *eraseOp) erasePart(part *jsapi.JobInfo) *jsapi.Error {
	q, e := o.queue, &eraser{queue: o.queue}
	q.env.History.EraseID(part.Seq, jobs.IDName(part.Tenant, part.ID))
	if m := q.planned().Planned(part.Seq); m != nil {
		return e.eraseStored(m, part)
	}
	if err := e.eraseLetter(o.letterOfJob(part.Seq, part.DeadSeq)); err != nil {
		return err
	}
	if kept := q.env.Removals.DescribeJob(part.Seq); kept != nil {
		q.env.Index.EraseRemains(kept)
	}
	return e.eraseRecord(q.env.History.Message(part.Seq))
}

// Done implements plan.Op.
func (o *eraseOp) Done(p *plan.Planner) {
	if !o.searching && len(o.unmarked) == 0 {
		o.jobOp.Done(p)
		return
	}
	q := o.queue
	next := &eraseOp{jobOp: jobOp{queue: q, call: o.call, ref: o.ref}, marked: slices.Concat(o.marked, o.unmarked)}
	q.stream.Group.Post(func() { q.submitAfterMarking(o.unmarked, next, o.call) })
}
