package control

import (
	"cmp"
	"crypto/rand"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/removal"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Removals reads and changes the planned purges and bulk cancels of a queue, and the jobs that the queue keeps.
type Removals interface {
	// Open returns the removal of a request for one step, and adds it if it is new. Close follows its last job.
	Open(req *jsapi.JobBulkRequest) (*removal.Removal, *jsapi.Error)
	Close(current *removal.Removal)
	// WhyPermanent returns why a new removal keeps no jobs, or "".
	WhyPermanent(options *jsapi.RemovalOptions) string
	// Spares reports whether a job is a failure job that a removal does not name.
	Spares(m *record.Message, options *jsapi.RemovalOptions) bool
	// IsDead reports whether a stored job is dead. It reads no rows unless some job is.
	IsDead(m *record.Message) bool
	// ReadAhead speeds up the removal of the jobs between two sequences.
	ReadAhead(first, last uint64)
	// Remove removes a job or a schedule.
	Remove(current *removal.Removal, m *record.Message, req *jsapi.JobBulkRequest)
	// Undo starts to resume the jobs of some removals, unless it is doing that already.
	Undo(numbers []uint64) ([]jsapi.JobRemoval, *jsapi.Error)

	// Next returns the removal at a position, or nil, and the next position, which is 0 at the end.
	Next(from uint64) (found *removal.Removal, next uint64)
	// Describe returns a removal for a reply.
	Describe(current *removal.Removal) jsapi.JobRemoval

	// DescribeJob returns the info of a job that is kept for an undo or a redrive, or nil.
	DescribeJob(seq uint64) *jsapi.JobInfo
	// HolderOfID returns the kept job with an ID, or 0.
	HolderOfID(id jobs.Name) uint64
	// EraseTenant is one step of erasing the kept jobs of a tenant. The first and the last position are nil.
	EraseTenant(tenant string, from []byte) (erased uint64, next []byte)
}

// removeStepJobs is the most jobs that a JOB.BULK removes in one commit.
const removeStepJobs = 128

// removesJobs reports whether a valid request is part of a removal.
func removesJobs(req *jsapi.JobBulkRequest) bool {
	return req.Action != "run" && !req.Erase && req.View != viewEnded
}

// prepareRemoval validates the options of a removal, and gives a request without a token its own.
func (q *Queue) prepareRemoval(req *jsapi.JobBulkRequest) *jsapi.Error {
	if !removesJobs(req) {
		if req.Removal != nil {
			return badRequest(`"removal" needs a cancel or a purge of jobs that are in the queue, without "erase"`)
		}
		return nil
	}
	req.Removal = cmp.Or(req.Removal, new(jsapi.RemovalOptions))
	options := req.Removal
	if len(options.Token) > maxName || (options.More && options.Token == "") {
		return badRequest(`invalid "token": give all requests of a removal the same one, of 1 to %d bytes`, maxName)
	}
	options.Token = cmp.Or(options.Token, rand.Text())
	s := cmp.Or(options.Selection, new(jsapi.JobSelection))
	if max(len(s.Task), len(s.Tenant)) > maxName || len(s.Filter) > record.MaxSubject {
		return badRequest(`invalid "selection": its "task" and "tenant" have at most %d bytes`, maxName)
	}
	_, err := q.newSelector(&jsapi.JobListRequest{State: s.State, Filter: s.Filter, Labels: s.Labels})
	return err
}

// removeStep is a step of a JOB.BULK for which removesJobs is true.
func (o *bulkOp) removeStep(p *plan.Planner, s *plan.Stream) uint64 {
	q, step := o.queue, &o.planned
	o.err = q.checkDeletable()
	if o.req.Action == jsapi.BulkPurge && q.stream.Config().DenyPurge {
		o.err = jsapi.NewError(jsapi.CodeStreamPurgeFailed, "cannot purge jobs: the queue has deny_purge")
	}
	var current *removal.Removal
	if o.err == nil {
		current, o.err = q.env.Removals.Open(&o.req)
	}
	if o.err != nil {
		return q.env.History.DependsOn()
	}
	next := step.left[:min(len(step.left), removeStepJobs)]
	if len(next) > 1 {
		q.env.Removals.ReadAhead(next[len(next)-1], next[0])
	}
	before := s.State().Bytes
	for n, read := 0, 0; len(step.left) > 0 && n < removeStepJobs && read < plan.StepBytes && !p.Full(); n++ {
		seq := step.left[0]
		if m := o.readNext(s); m != nil {
			read += len(m.Header) + len(m.Payload)
			o.removeIfSelected(current, s, m)
		}
		o.noteIfStopping(s, seq)
		if s.State().Bytes > before+plan.StepBytes { // failure jobs may be larger than their failed jobs
			break
		}
	}
	if len(step.left) == 0 && !o.req.Removal.More {
		q.env.Removals.Close(current)
	}
	step.Removal = new(q.env.Removals.Describe(current))
	return q.env.History.DependsOn()
}

func (o *bulkOp) noteIfStopping(s *plan.Stream, seq uint64) {
	step := &o.planned
	isStopping := o.queue.env.Index.LeaseEnd(seq) != 0 && s.Planned(seq) == nil
	if isStopping && len(step.Stopping) < jsapi.MaxJobListScan && !slices.Contains(step.Stopping, seq) {
		step.Stopping = append(slices.Clip(step.Stopping), seq)
	}
}

// readNext takes the next sequence of the request, and returns its message or nil.
func (o *bulkOp) readNext(s *plan.Stream) *record.Message {
	seq := o.planned.left[0]
	o.planned.left = o.planned.left[1:]
	return s.Planned(seq)
}

func (o *bulkOp) removeIfSelected(current *removal.Removal, s *plan.Stream, m *record.Message) {
	q, step := o.queue, &o.planned
	switch {
	case !o.mayRemove(s, m):
		step.Unmatched = append(slices.Clip(step.Unmatched), m.Seq)
		return
	case q.env.Removals.Spares(m, o.req.Removal):
		step.FailureJobs++
		return
	case !o.req.Children:
		info := &jsapi.JobInfo{Seq: m.Seq}
		q.env.Index.DescribeRelatives(info, m)
		step.UnfinishedChildren += childrenLeft(info)
	}
	q.env.Removals.Remove(current, m, &o.req)
	step.Changed++
}

// mayRemove reports whether a job or a schedule still meets the conditions of a removal. Unless it is named, a dead job
// stays, so that it gets its dead letter.
func (o *bulkOp) mayRemove(s *plan.Stream, m *record.Message) bool {
	q, req := o.queue, &o.req
	isNamed := req.Removal.Everything || req.State != ""
	_, isJob := q.env.Rules.Read(m)
	switch {
	case !isJob && req.Removal.Everything:
		return true
	case !isNamed && (!isJob || (q.env.Removals.IsDead(m) && q.env.Index.HasLetters())):
		return false
	}
	return (!o.wanted.needsState() && o.places == nil) || o.selects(m, q.describeJob(s, m))
}

// removalSource is the source of jsapi.JobViewRemovals.
func (o *listOp) removalSource(from uint64) (next uint64, cost int) {
	removals := o.queue.env.Removals
	found, next := removals.Next(from)
	if found != nil {
		o.page.Removals = append(o.page.Removals, removals.Describe(found))
	}
	return next, 1
}

func (q *Queue) undoRemovals(call *api.Call) *jsapi.Error {
	o := &undoOp{queue: q, call: call}
	if err := jsapi.DecodeStrict(call.Body, &o.req); err != nil {
		return err
	}
	if n := len(o.req.Removals); n == 0 || n > jsapi.MaxJobListScan {
		return badRequest(`"removals" has %d numbers: send 1 to %d`, n, jsapi.MaxJobListScan)
	}
	q.stream.SubmitCall(o, call)
	return nil
}

// undoOp is JOB.UNDO.
type undoOp struct {
	plan.OpBase
	queue *Queue
	call  *api.Call
	req   jsapi.JobUndoRequest

	// Results of Plan.
	removals []jsapi.JobRemoval
	err      *jsapi.Error
}

// Plan implements plan.Op.
func (o *undoOp) Plan(*plan.Planner) uint64 {
	if o.queue.planned() == nil {
		o.err = jsapi.NewError(jsapi.CodeStreamNotFound)
		return 0
	}
	o.removals, o.err = o.queue.env.Removals.Undo(o.req.Removals)
	return o.queue.stream.DependsOn()
}

// Done implements plan.Op.
func (o *undoOp) Done(*plan.Planner) {
	if o.err != nil {
		o.call.Error(o.err)
		return
	}
	o.call.Answer(jsapi.JobUndoResponse{Response: jsapi.NewResponse(o.call.Req.Verb), Removals: o.removals})
}

// Fail implements plan.Op.
func (o *undoOp) Fail(bool) { o.call.Abandon() }
