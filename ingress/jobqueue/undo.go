package jobqueue

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs/removal"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
)

// cascadePoll is the pause between two checks whether the batches have done the work that precedes an undo.
const cascadePoll = 10 * time.Millisecond

// Undo implements control.Removals.
func (r *removals) Undo(numbers []uint64) ([]jsapi.JobRemoval, *jsapi.Error) {
	numbers = slices.Compact(slices.Sorted(slices.Values(numbers)))
	if problem := r.checkUndo(numbers); problem != "" {
		return nil, jsapi.WithText(jsapi.CodeBadRequest, "cannot undo: "+problem)
	}
	if len(r.store.Undoing) == 0 {
		for _, number := range numbers {
			current := r.store.Edit(number)
			current.BeginUndo()
			delete(r.open, current.Token)
		}
		r.store.Undoing = numbers
		r.continueWork()
	}
	var described []jsapi.JobRemoval
	for _, number := range numbers {
		described = append(described, r.Describe(r.store.Get(number)))
	}
	return described, nil
}

func (r *removals) checkUndo(numbers []uint64) (problem string) {
	for _, number := range numbers {
		switch {
		case number == 0 || number > r.store.Last:
			return fmt.Sprintf("the queue has no removal %d; list its removals to find the number", number)
		case r.store.Get(number) == nil:
			return fmt.Sprintf("removal %d has expired, was permanent, or was followed by a permanent purge of everything",
				number)
		case len(r.store.Undoing) > 0 && !slices.Contains(r.store.Undoing, number):
			return fmt.Sprintf("removal %d is being undone; try again when that has finished", r.store.Undoing[0])
		}
	}
	if r.queue.stream.Config().Sealed {
		return "the queue is sealed"
	}
	return ""
}

// undoOp is the running undo. It is planned once for each step, and resumes the jobs of all its removals in the order of
// their sequences. Deliveries are held until the last step, and from the first job on the batches are paused. No job
// therefore sees the failure of a job that is about to come back. Each step stores its position, from which the next leader
// continues.
type undoOp struct {
	plan.OpBase
	removals *removals
	appender publish.Appender

	cancels laterCancels
	waits   bool // the result of Plan: the batches have work to do first
}

// A source is a removal of the undo, with its next job or 0.
type source struct {
	*removal.Removal
	next uint64
}

// Plan implements plan.Op.
func (o *undoOp) Plan(p *plan.Planner) uint64 {
	r := o.removals
	q, state := r.queue, &r.store.State
	// A cascade may still add jobs, and the marks of a handled batch may not have reached all descendants.
	o.waits = !q.canChange() || (state.Next == 0 && q.batches.set.HasTasks())
	if o.waits || len(state.Undoing) == 0 || !o.cancels.load(r.store) {
		return 0
	}
	r.store.Touch()
	state.Next = max(state.Next, 1)
	r.continueWork()
	o.appender.Begin(p, q.stream.Target)
	if o.resumeJobs(p, o.sources()) {
		state.Undoing, state.Next = nil, 0
		q.kept.store.Reload()
		for j := range q.allConsumers {
			j.recordAndRequestDispatch()
		}
	}
	r.continueWork()
	return q.history.DependsOn()
}

func (o *undoOp) sources() (all []source) {
	r := o.removals
	for _, number := range r.store.Undoing {
		if current := r.store.Get(number); current != nil && current.Kept > 0 {
			all = append(all, source{r.store.Edit(number), r.queue.kept.store.NextJob(current.Root(), r.store.Next)})
		}
	}
	return all
}

// resumeJobs takes one step, and reports whether the undo is over.
func (o *undoOp) resumeJobs(p *plan.Planner, sources []source) (over bool) {
	r := o.removals
	for n, bytes := 0, uint64(0); n < removalStep && bytes < plan.StepBytes && !p.Full(); n++ {
		sources = slices.DeleteFunc(sources, func(s source) bool { return s.next == 0 })
		if len(sources) == 0 {
			return true
		}
		oldest := slices.MinFunc(sources, func(a, b source) int { return cmp.Compare(a.next, b.next) })
		size, err := o.resumeJob(oldest.Removal, oldest.next)
		if err != nil {
			for _, s := range sources {
				s.Error = err.Description
			}
			return true
		}
		bytes += size
		r.store.Next = oldest.next + 1
		sources[slices.Index(sources, oldest)].next = r.queue.kept.store.NextJob(oldest.Root(), r.store.Next)
	}
	return false
}

// Done implements plan.Op.
func (o *undoOp) Done(*plan.Planner) {
	r := o.removals
	q := r.queue
	again := func() { q.submitBackgroundOp(o) }
	switch {
	case len(r.store.Undoing) == 0 || q.stream.Gone:
		r.undoing = false
	case o.waits:
		q.group.Later(cascadePoll, again)
	default:
		q.group.Post(again)
	}
}

// Fail implements plan.Op. The next leader continues.
func (o *undoOp) Fail(bool) {}

// laterCancels holds the selections of the cancels that are in force, and are newer than the oldest removal of an undo.
type laterCancels struct {
	undoing []uint64
	upTo    uint64 // the newest removal that has been read
	byHash  map[string][]*removal.Removal
	hashed  map[string][]string // their distinct lists of hashed conditions
}

// load reads the next removals, and reports whether none is left.
func (c *laterCancels) load(store *removal.Store) (complete bool) {
	if !slices.Equal(c.undoing, store.Undoing) {
		*c = laterCancels{undoing: store.Undoing, upTo: store.Undoing[0]}
		c.byHash, c.hashed = map[string][]*removal.Removal{}, map[string][]string{}
	}
	for n := 0; c.upTo < store.Last && n < removalStep; n++ {
		c.upTo++
		later := store.Get(c.upTo)
		if later != nil && later.Action == jsapi.BulkCancel && later.Selection != nil && !later.Undone {
			c.byHash[string(later.Hash)] = append(c.byHash[string(later.Hash)], later)
			c.hashed[fmt.Sprintf("%q", later.Hashed)] = later.Hashed
		}
	}
	return c.upTo >= store.Last
}

// selects reports whether a cancel after the removal number selects a job of that removal.
func (c *laterCancels) selects(number uint64, x *resumption) bool {
	q, job := x.queue, new(jsapi.JobInfo)
	q.history.Describe(job, x.m)
	task := q.stats.table.Name(job.Subject)
	matches := func(later *removal.Removal) bool {
		s := later.Selection
		return later.Number > number && cmp.Or(s.Task, task) == task &&
			jsapi.SubjectMatches(cmp.Or(s.Filter, ">"), job.Subject) && x.couldHaveState(s.State, later.Time.UnixNano())
	}
	for _, conditions := range c.hashed {
		if slices.ContainsFunc(c.byHash[string(removal.HashOf(conditions, job))], matches) {
			return true
		}
	}
	return false
}
