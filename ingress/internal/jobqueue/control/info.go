package control

import (
	"cmp"
	"encoding/json"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/deadletter"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/jobs"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/journal"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

type infoRequest struct {
	jsapi.JobInfoRequest
	// Seqs asks for the outcomes of many jobs, in place of the info of one.
	Seqs []uint64 `json:"seqs"`
}

func (q *Queue) checkInfo(req *infoRequest) *jsapi.Error {
	switch page := req.JournalFrom; {
	case page != nil && (*page < 0 || req.Batch != "" || req.Seqs != nil):
		return badRequest(`"journal_from" takes an index from 0, and needs a job`)
	case req.Seqs == nil:
		return q.checkRef(jsapi.VerbJobInfo, &req.JobRef)
	case len(req.Seqs) == 0 || len(req.Seqs) > maxAwaited || req.JobRef != jsapi.JobRef{}:
		return badRequest(`"seqs" takes 1 to %d sequences, and no other field but "wait"`, maxAwaited)
	}
	return nil
}

func (q *Queue) info(ac *api.Call, age time.Duration) *jsapi.Error {
	var req infoRequest
	if err := cmp.Or(jsapi.DecodeStrict(ac.Body, &req), q.checkInfo(&req)); err != nil {
		return err
	}
	o := &infoOp{jobOp: jobOp{q: q, ac: ac, ref: req.JobRef, page: req.JournalFrom}}
	if req.Seqs != nil {
		o.many = &outcomeSearch{q: q, asked: req.Seqs, limit: replyRoom(ac), watch: o.watch}
	}
	if req.Wait != "" {
		wait, err := jsapi.ParseDuration(req.Wait)
		if err != nil || wait < 0 || wait > jsapi.MaxJobWait {
			return badRequest(`invalid "wait" %.64q: use a duration from 0s to %v`, req.Wait, jsapi.MaxJobWait)
		}
		// The timeout of the client also ran while the request was queued.
		o.until = q.st.Group.Clock.Now() + int64(wait-age)
	}
	return q.submitRead(o, ac)
}

// watched is what a request waits for: a job or a batch.
type watched struct {
	seq   uint64
	batch jobs.Name
}

// infoOp is JOB.INFO. One that waits is planned again whenever its job may have become final, and when its time is up.
type infoOp struct {
	jobOp
	until   int64
	cancels bool           // it is the CANCEL of a batch, until that is applied
	tree    bool           // that CANCEL includes the descendants
	many    *outcomeSearch // for a request with "seqs"

	watched  []watched      // its keys in Queue.waits
	idle     bool           // it waits, and neither the planner nor Queue.woken has it
	outdated bool           // it was woken after its last Plan
	closed   bool           // it has been answered, or left to the next leader
	final    *jsapi.JobInfo // from Queue.Ended, for a job that leaves no record
	again    bool           // Plan decided to keep waiting
}

// Plan implements plan.Op. The wait begins here, so that no change after this state is missed.
func (o *infoOp) Plan(p *plan.Planner) uint64 {
	q := o.q
	if o.many != nil {
		return o.planMany(p)
	}
	pending := o.find()
	if o.outdated, o.again = false, !o.closed && pending && p.Now() < o.until; o.again && o.watched == nil {
		if o.ref.Batch != "" {
			o.watch(watched{batch: jobs.BatchName(o.ref.Tenant, o.ref.Batch)})
		} else {
			o.ref = jsapi.JobRef{Seq: o.info.Seq}
			o.watch(watched{seq: o.info.Seq})
		}
		o.enforceLimit()
	}
	if o.page == nil || o.again || q.plan() == nil {
		return q.env.History.DependsOn()
	}
	if l := o.findLetter(); l != nil {
		o.addPage(q.env.Letters.Journals(), l.Seq)
	} else if o.err == nil {
		o.addPage(q.env.Journals, o.info.Seq)
	}
	return max(q.env.History.DependsOn(), q.env.Letters.DependsOn())
}

// planMany takes a step of a request for outcomes. Only the last one waits until the state that was read is applied.
func (o *infoOp) planMany(p *plan.Planner) uint64 {
	q, s := o.q, o.q.plan()
	if s == nil || o.closed {
		o.again, o.err = false, jsapi.NewError(jsapi.CodeStreamNotFound)
		return 0
	}
	if o.watched == nil {
		for _, seq := range o.many.asked {
			o.watch(watched{seq: seq})
		}
		if o.enforceLimit(); o.err != nil {
			return 0
		}
	}
	o.outdated = !o.many.step(s)
	if o.again = o.outdated || len(o.many.outcomes) == 0 && p.Now() < o.until; o.again {
		return 0
	}
	return q.env.History.DependsOn()
}

// findLetter returns the dead letter of the job, or nil. A long search has the request planned again.
func (o *infoOp) findLetter() *deadletter.Letter {
	if o.err == nil {
		return o.letter(o.info.Seq, o.info.DeadSeq)
	}
	l, complete := o.lookupUnrecorded()
	o.again, o.outdated = !complete, !complete
	return l
}

// addPage adds as many lines of the journal as the reply has space for.
func (o *infoOp) addPage(journals *journal.Store, seq uint64) {
	const otherFields = 1 << 10
	env, info := &o.q.env, *o.info // other requests may share it
	rest, _ := json.Marshal(&info) // it is encoded for every reply
	journals.Page(seq, &info, *o.page, env.MaxPayload()-len(rest)-otherFields)
	o.info = &info
}

// find looks up the job or batch, and reports whether it is still pending.
func (o *infoOp) find() (pending bool) {
	if o.ref.Batch != "" {
		return o.lookupBatch()
	}
	if m := o.lookup(); m != nil {
		o.final = nil // a rebuild may have undone the end
	} else if o.info == nil && o.final != nil {
		o.info, o.err = o.final, nil
	}
	return o.err == nil && !o.info.State.Final()
}

// watch has the operation woken by a change of a job or batch, and when its time is up.
func (o *infoOp) watch(w watched) {
	q := o.q
	if o.watched == nil {
		q.waiting++
		q.env.Waits.bytes += requestBytes + len(o.ac.Body)
		q.st.Group.Timers.Set(o, o.until)
	}
	if q.waits[w] == nil {
		q.waits[w] = make(map[*infoOp]struct{})
	}
	q.waits[w][o], o.watched = struct{}{}, append(o.watched, w)
	q.env.Waits.bytes += watchBytes
}

// enforceLimit ends a wait that has just begun if the group has no memory for it.
func (o *infoOp) enforceLimit() {
	if q := o.q; q.waiting <= assuredWaits || !q.env.Waits.overLimit() {
		return
	}
	o.unwatch()
	if o.again = false; !o.cancels {
		o.err = jsapi.WithText(jsapi.CodeStreamTooManyRequests,
			"too many requests are waiting for jobs: try again, or raise the node's --memory")
	}
}

func (o *infoOp) unwatch() {
	q := o.q
	if o.watched == nil {
		return
	}
	for _, w := range o.watched {
		if delete(q.waits[w], o); len(q.waits[w]) == 0 {
			delete(q.waits, w)
		}
	}
	q.waiting--
	q.env.Waits.bytes -= requestBytes + len(o.ac.Body) + watchBytes*len(o.watched)
	o.watched = nil
	q.st.Group.Timers.Set(o, 0)
}

func (o *infoOp) close() {
	o.closed = true
	o.unwatch()
}

// Done implements plan.Op.
func (o *infoOp) Done(p *plan.Planner) {
	switch {
	case o.closed:
	case !o.again && o.many != nil && o.err == nil:
		o.close()
		o.ac.Answer(outcomesResponse{jsapi.NewResponse(jsapi.VerbJobInfo), o.many.outcomes})
	case !o.again:
		o.close()
		o.jobOp.Done(p)
	default:
		if o.info, o.idle, o.cancels = nil, true, false; o.outdated {
			o.wake()
		}
	}
}

// Fail implements plan.Op.
func (o *infoOp) Fail(bool) {
	if !o.closed {
		o.close()
		o.ac.Abandon()
	}
}

// Due implements leader.Timer.
func (o *infoOp) Due(int64) {
	o.until = 0
	o.wake()
}

// wake plans the operation again. That happens in a later turn, because an Indexer must not submit operations.
func (o *infoOp) wake() {
	q := o.q
	if o.outdated = true; !o.idle {
		return
	}
	if o.idle, q.woken = false, append(q.woken, o); len(q.woken) == 1 {
		q.st.Group.Post(q.submitWoken)
	}
}

func (q *Queue) submitWoken() {
	woken := q.woken
	q.woken = nil
	for _, o := range woken {
		if !o.closed {
			q.st.Group.Submit(o)
		}
	}
}

// Watches reports whether the owner must call Ended for a job.
func (q *Queue) Watches(seq uint64) bool {
	_, remembered := q.env.Waits.recall(q.key(seq))
	return remembered || len(q.waits[watched{seq: seq}]) > 0 || q.ending != nil && q.ending.info.Seq == seq
}

// Ended takes the final info of a job whose removal has just been planned.
func (q *Queue) Ended(info *jsapi.JobInfo) {
	if q.ending != nil && q.ending.info.Seq == info.Seq {
		q.ending.info = info
	}
	_, remember := q.env.Waits.recall(q.key(info.Seq))
	for o := range q.waits[watched{seq: info.Seq}] {
		o.final, remember = info, remember || o.many != nil
	}
	if remember {
		q.env.Waits.remember(q.key(info.Seq), outcomeOf(info))
	}
	q.wake(watched{seq: info.Seq})
}

// Changed is called when the death of a job or the removal of a schedule has been planned.
func (q *Queue) Changed(seq uint64) {
	q.env.Waits.forget(q.key(seq))
	q.wake(watched{seq: seq})
}

func (q *Queue) wake(w watched) {
	for o := range q.waits[w] {
		if o.wake(); o.many != nil {
			o.many.changed = true
		}
	}
}

// Purged is called when the removal of all jobs has been planned.
func (q *Queue) Purged() {
	q.epoch = q.env.Waits.newEpoch()
	for w := range q.waits {
		q.wake(w)
	}
}

// Leave ends the waiting requests with the term.
func (q *Queue) Leave() { q.closeWaits((*api.Call).Abandon) }

// Deleted ends the waiting requests with the stream.
func (q *Queue) Deleted() {
	q.closeWaits(func(ac *api.Call) { ac.Error(jsapi.NewError(jsapi.CodeStreamNotFound)) })
}

func (q *Queue) closeWaits(answer func(*api.Call)) {
	for _, waits := range q.waits {
		for o := range waits {
			o.close()
			answer(o.ac)
		}
	}
}
