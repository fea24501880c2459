package control

import (
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

const (
	// stopPoll is how often a second pass checks whether the workers have stopped.
	stopPoll = 20 * time.Millisecond
	// maxChase is how long it follows the jobs that are stored after it has begun, so that a producer cannot keep it going.
	maxChase = 5 * time.Second
)

// secondPassOp is the JOB.BULK that ends a cancel by label. It waits for the workers of the cancelled jobs, and then cancels
// what has arrived since the search. It ends with a step that leaves no selected job, so a fan-out cannot outrun it.
type secondPassOp struct {
	*bulkOp
	search selector

	waitUntil  int64  // 0 before the first step
	lastSeq    uint64 // of the queue when the wait ended; all jobs up to it are cancelled
	chaseUntil int64  // 0 during the wait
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
	if o.chaseUntil == 0 {
		if o.awaitsWorkers(p.Now()) {
			return 0
		}
		o.lastSeq, o.chaseUntil = s.State().LastSeq, p.Now()+int64(maxChase)
	}
	o.req.Removal.More = o.findJobs(s, p.Now())
	if o.err != nil {
		return o.queue.env.History.DependsOn()
	}
	return o.removeStep(p, s)
}

func (o *secondPassOp) awaitsWorkers(now int64) bool {
	var lastEnd int64
	for _, seq := range o.applied.left {
		lastEnd = max(lastEnd, o.queue.env.Index.LeaseEnd(seq))
	}
	if o.waitUntil == 0 {
		o.waitUntil = min(lastEnd, now+int64(jsapi.MaxJobWait))
	}
	return lastEnd != 0 && now < o.waitUntil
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
		if o.queue.env.Removals.Spares(m, new(jsapi.RemovalOptions)) { // the first pass may have started this failure job
			return
		}
		var job jsapi.JobInfo
		o.queue.env.History.Describe(&job, m)
		if o.search.selectsAttributes(&job) {
			step.left, o.err = append(step.left, seq), checkScope(o.search.req, &job)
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
	q := o.queue
	switch {
	case o.abandoned || o.err != nil:
		o.bulkOp.Done(p)
	case o.chaseUntil == 0:
		q.secondPasses[o] = struct{}{}
		q.stream.Group.Later(stopPoll, func() {
			if _, waits := q.secondPasses[o]; waits {
				delete(q.secondPasses, o)
				q.stream.SubmitReply(o)
			}
		})
	case o.req.Removal.More || len(o.planned.left) > 0:
		o.applied = o.planned
		q.stream.YieldReply(o)
	default:
		o.bulkOp.Done(p)
	}
}
