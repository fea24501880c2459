package control

import (
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// stopPoll is how often a second pass checks whether the workers have stopped.
	stopPoll = 20 * time.Millisecond
	// maxChase is how long a round follows the jobs that are stored after its start, so that a producer cannot keep it
	// going.
	maxChase = 5 * time.Second
)

// secondPassOp is the JOB.BULK that ends a cancel by label. It cancels what has arrived since the search, and continues with
// that until the workers of all cancelled jobs have stopped. No selected job starts meanwhile, so a fan-out cannot outrun
// it.
type secondPassOp struct {
	*bulkOp
	search selector

	// A round cancels all jobs up to lastSeq, and later ones until chaseUntil, which is 0 between two rounds.
	lastSeq    uint64
	chaseUntil int64
	waitUntil  int64 // 0 before the end of the first round
	waits      bool  // the result of Plan: a further round must follow
	polls      bool  // the previous step has ended a round
	sleeps     bool  // it waits for its timer
}

// submitSecondPass serves a request with the field "second_pass" that is otherwise valid.
func (q *Queue) submitSecondPass(o *bulkOp) *jsapi.Error {
	req, search := &o.req, o.req.SecondPass
	if req.Action != jsapi.BulkCancel || !removesJobs(req) || req.Removal.More || o.wanted.needsState() || req.Text != "" {
		return badRequest(`"second_pass" needs the last request of a cancel, without "state", "view" and "text"`)
	}
	if search.Labels == "" || search.State != "" || search.View != "" || search.Limit != 0 {
		return badRequest(`"second_pass" needs "labels", and takes no "state", "view" or "limit"`)
	}
	wanted, err := q.storedSelector(search)
	if err == nil {
		o.applied.searchFrom = max(search.From, 1)
		q.stream.SubmitCall(&secondPassOp{bulkOp: o, search: wanted}, o.call)
	}
	return err
}

// Plan implements plan.Op.
func (o *secondPassOp) Plan(p *plan.Planner) uint64 {
	s := o.queue.planned()
	o.planned, o.err = o.applied, nil
	if s == nil {
		o.err = jsapi.NewError(jsapi.CodeStreamNotFound)
		return 0
	}
	o.queue.secondPasses[o] = struct{}{}
	if o.planned.Removal == nil { // this is the first step
		o.planned.Stopping = o.cancelledEarlier()
	}
	if o.chaseUntil == 0 {
		o.lastSeq, o.chaseUntil = s.State().LastSeq, p.Now()+int64(maxChase)
	}
	step, dependsOn := &o.planned, o.queue.env.History.DependsOn()
	hasStopped := func(seq uint64) bool { return o.queue.env.Index.LeaseEnd(seq) == 0 }
	step.Stopping = slices.DeleteFunc(slices.Clone(step.Stopping), hasStopped)
	more := o.findJobs(s, p.Now())
	o.req.Removal.More = more
	if o.err == nil && (more || len(step.left) > 0 || !o.polls) {
		dependsOn = o.removeStep(p, s)
	}
	o.waits = !more && len(step.left) == 0 && o.awaitsWorkers(p.Now())
	return dependsOn
}

// cancelledEarlier returns the selected jobs that have left the queue, but still run. If this request is a repeat, its first
// try has cancelled them, and the search cannot find them any more.
func (o *secondPassOp) cancelledEarlier() (running []uint64) {
	for _, seq := range o.queue.env.Index.Stopping(o.search.req.From) {
		job := o.queue.describeEnded(seq)
		if len(running) < jsapi.MaxJobListScan && (job == nil || o.search.selectsAttributes(job)) {
			running = append(running, seq)
		}
	}
	return running
}

func (o *secondPassOp) awaitsWorkers(now int64) bool {
	if o.waitUntil == 0 {
		for _, seq := range o.planned.Stopping {
			o.waitUntil = min(max(o.waitUntil, o.queue.env.Index.LeaseEnd(seq)), now+int64(jsapi.MaxJobWait))
		}
	}
	return len(o.planned.Stopping) > 0 && now < o.waitUntil
}

// IsBeingCancelled reports whether a job must not start, because a cancel by label will remove it with its next step.
func (q *Queue) IsBeingCancelled(m *record.Message) bool {
	for o := range q.secondPasses {
		if m.Seq >= o.search.req.From && o.selectedJob(m) != nil {
			q.stream.Group.Post(o.wake)
			return true
		}
	}
	return false
}

// selectedJob describes a job that the search selects, and returns nil for any other.
func (o *secondPassOp) selectedJob(m *record.Message) *jsapi.JobInfo {
	if o.queue.env.Removals.Spares(m, new(jsapi.RemovalOptions)) { // the first pass may have started this failure job
		return nil
	}
	job := new(jsapi.JobInfo)
	o.queue.env.History.Describe(job, m)
	if !o.search.selectsAttributes(job) {
		return nil
	}
	return job
}

// findJobs adds the jobs for one step to those that are left, and reports whether the search must continue.
func (o *secondPassOp) findJobs(s *plan.Stream, now int64) (more bool) {
	step, read := &o.planned, 0
	if step.searchFrom > o.lastSeq && now >= o.chaseUntil {
		return false
	}
	step.left = slices.Clip(step.left)
	find := labelSource(s, labelCursor(o.search.req), func(seq uint64) {
		m := s.Planned(seq)
		if m == nil {
			return
		}
		read += len(m.Header) + len(m.Payload)
		if job := o.selectedJob(m); job != nil {
			step.left, o.err = append(step.left, seq), checkScope(o.search.req, job)
		}
	})
	for n := len(step.left); n < removeStepJobs && read < plan.StepBytes && o.err == nil; n++ {
		next, _ := find(step.searchFrom)
		if next == 0 {
			step.searchFrom = max(step.searchFrom, s.State().LastSeq+1)
			return false
		}
		step.searchFrom = next
	}
	return true
}

// Done implements plan.Op.
func (o *secondPassOp) Done(p *plan.Planner) {
	q, continues := o.queue, !o.abandoned && o.err == nil
	o.applied, o.polls = o.planned, o.waits
	switch {
	case continues && o.waits:
		o.chaseUntil, o.sleeps = 0, true
		q.stream.Group.Later(stopPoll, o.wake)
	case continues && (o.req.Removal.More || len(o.planned.left) > 0):
		q.stream.YieldReply(o)
	default:
		delete(q.secondPasses, o)
		o.bulkOp.Done(p)
	}
}

// wake begins the next round, unless one has begun.
func (o *secondPassOp) wake() {
	if o.sleeps {
		o.sleeps = false
		o.queue.stream.SubmitReply(o)
	}
}

// Fail implements plan.Op.
func (o *secondPassOp) Fail(unknown bool) {
	delete(o.queue.secondPasses, o)
	o.bulkOp.Fail(unknown)
}
