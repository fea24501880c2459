package jobqueue

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs/removal"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// openFor is how long a removal waits for its next request. It covers an election.
const openFor = 10 * time.Second

// removals implements control.Removals. It keeps the jobs of purges and bulk cancels (package removal), so that an undo can
// resume them.
//
//  1. Open finds or adds the removal of a JOB.BULK. Until Close, the batches are paused, so that no parent or waiter
//     reacts to the end of a job before its own turn has come. A removal of the whole queue also holds the deliveries.
//  2. Remove (removals_jobs.go) ends a job and its descendants, and passes them to keptJobs.
//  3. A job leaves its removal in the envelope that makes it wrong to resume; see omit. An undo therefore needs no history.
//  4. Undo (undo.go) resumes the rest. Otherwise they expire, or give way when space is short (removals_expiry.go).
type removals struct {
	queue *Queue
	store *removal.Store
	open  map[string]openRemoval // by token

	undoing  bool // an undoOp is in flight or scheduled
	resuming bool // it is storing a job right now
	sweeper  removalSweeper
}

// An openRemoval expects further jobs until a time.
type openRemoval struct {
	until      int64
	wholeQueue bool
}

func newRemovals(q *Queue) *removals {
	r := &removals{queue: q, store: removal.Load(q.rows, q.planned.Touch), open: map[string]openRemoval{}}
	r.sweeper.removals = r
	if last := r.store.Get(r.store.Last); last != nil && last.OpenAt > q.now()-int64(time.Minute) {
		r.open[last.Token] = openRemoval{until: q.now() + int64(openFor), wholeQueue: last.SelectsAll()}
	}
	return r
}

// reload discards the planned state, after the plan was rebuilt.
func (r *removals) reload() {
	r.store.Reload()
	r.sweeper.root, r.sweeper.seq, r.sweeper.swept = 0, 0, 0
	r.continueWork()
}

// continueWork must follow every change of the open removals or of the undo.
func (r *removals) continueWork() {
	q := r.queue
	maps.DeleteFunc(r.open, func(_ string, o openRemoval) bool { return o.until <= q.now() })
	q.batches.set.Paused = len(r.open) > 0 || r.store.Next != 0
	if !q.canChange() {
		return
	}
	q.batches.scheduleNextStep()
	r.sweeper.schedulePoll()
	if len(r.store.Undoing) > 0 && !r.undoing {
		r.undoing = true
		q.group.Post(func() { q.submitBackgroundOp(&undoOp{removals: r}) })
	}
}

// holdsDeliveries reports whether no job may start now.
func (r *removals) holdsDeliveries() bool {
	for _, o := range r.open {
		if o.wholeQueue {
			return true
		}
	}
	return len(r.store.Undoing) > 0
}

// Open implements control.Removals.
func (r *removals) Open(req *jsapi.JobBulkRequest) (*removal.Removal, *jsapi.Error) {
	q, options := r.queue, req.Removal
	current := r.store.Edit(r.store.Find(options.Token))
	if err := r.check(req, current); err != nil {
		return nil, err
	}
	if current == nil {
		current = &removal.Removal{Token: options.Token, Letter: q.deadLetters.LastSeq()}
		current.Action = req.Action
		current.SetSelection(options.Selection, q.stream.Config().JobQueue())
		current.Time = time.Unix(0, q.now()).UTC()
		current.Permanent = r.WhyPermanent(options)
		if q.group.Features.Current() >= removal.Level {
			r.store.Add(current)
		}
	}
	current.OpenAt = q.now()
	r.open[options.Token] = openRemoval{until: q.now() + int64(openFor), wholeQueue: current.SelectsAll()}
	r.dropExcess()
	r.continueWork()
	return current, nil
}

// check returns why a request cannot begin a removal, or cannot continue the current one.
func (r *removals) check(req *jsapi.JobBulkRequest, current *removal.Removal) *jsapi.Error {
	var problem string
	skipsFailureTasks := req.Action == jsapi.BulkPurge && req.State != jsapi.JobDead
	switch options := req.Removal; {
	case current != nil && current.Undone:
		problem = fmt.Sprintf("removal %d has been undone meanwhile: start a new one to remove the jobs", current.Number)
	case current != nil && current.Action != req.Action:
		problem = fmt.Sprintf(`the "token" belongs to removal %d, which is a %s: use a new one`,
			current.Number, current.Action)
	case skipsFailureTasks && !options.SkipFailureTasks && r.queue.failures.tasks.Any():
		problem = "the queue has failure tasks, which a purge does not start: use cancel to start them, or purge with " +
			"the option skip_failure_tasks"
	case options.Total > jsapi.MaxRemovedJobs && r.WhyPermanent(options) == "":
		problem = fmt.Sprintf("a queue keeps at most %d removed jobs for an undo, and this would remove %d: "+
			"select fewer, or make the removal permanent", jsapi.MaxRemovedJobs, options.Total)
	default:
		return nil
	}
	return jsapi.WithText(jsapi.CodeBadRequest, problem)
}

// WhyPermanent implements control.Removals.
func (r *removals) WhyPermanent(options *jsapi.RemovalOptions) string {
	switch q := r.queue; {
	case options.Permanent:
		return "it was requested as permanent"
	case q.group.Features.Current() < removal.Level:
		return fmt.Sprintf("the cluster is below feature level %d", removal.Level)
	case q.stream.Config().KeepRemoved() == 0:
		return "the queue's setting " + jsapi.MetaKeepRemoved + " is 0"
	}
	return r.shortage()
}

// Close implements control.Removals.
func (r *removals) Close(current *removal.Removal) {
	delete(r.open, current.Token)
	current.OpenAt = 0
	keepsJobs := current.Kept > 0 || (current.Removed > 0 && current.Permanent == "")
	// A cancel that has found nothing still keeps the undo of an earlier removal from resuming what it selects.
	limitsUndo := current.Action == jsapi.BulkCancel && current.Selection != nil && r.store.Jobs > 0
	if current.Number != 0 && !keepsJobs && !limitsUndo {
		r.store.Withdraw(current)
		current.Number = 0
	}
	r.dropExcess()
	r.continueWork()
}

// Describe implements control.Removals.
func (r *removals) Describe(current *removal.Removal) jsapi.JobRemoval {
	described := current.Describe()
	described.Undoing = slices.Contains(r.store.Undoing, current.Number)
	if current.Number != 0 {
		described.Expires = current.Time.Add(r.queue.stream.Config().KeepRemoved())
	}
	return described
}

// Next implements control.Removals.
func (r *removals) Next(from uint64) (found *removal.Removal, next uint64) {
	from = max(from, r.store.Deleted+1)
	if from < r.store.Last {
		next = from + 1
	}
	return r.store.Get(from), next
}
