package jobqueue

import (
	"iter"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// Jobs with the same key run one at a time, in order, even if they belong to different consumers. A scheduler parks a job
// whose key another consumer holds, and unparks it when that consumer releases the key.

// keyPeers iterates over the other consumers of the queue, if they can have jobs with the same keys.
func (j *jobConsumer) keyPeers() iter.Seq[*jobConsumer] {
	return func(yield func(*jobConsumer) bool) {
		if !j.queue.sharesKeys() {
			return
		}
		for peer := range j.queue.allConsumers {
			if peer != j && !peer.handle.Gone() && !yield(peer) {
				return
			}
		}
	}
}

// sharesKeys reports whether jobs of one key can belong to several consumers. If the key is the subject, that happens only
// while jobs move to or from a service.
func (q *Queue) sharesKeys() bool {
	return q.consumers.Len() > 1 && (!q.rules.KeyFromSubject || q.defaultConsumer() != nil || len(q.handingOver) > 0)
}

// KeyHeld implements jobs.Owner.
func (j *jobConsumer) KeyHeld(key jobs.Name, seq uint64) bool {
	if j.queue.failures.links.KeyHolder(key) != 0 {
		return true
	}
	for peer := range j.keyPeers() {
		if peer.scheduler.Holds(key, seq) {
			return true
		}
		peer.repairIfInconsistent()
	}
	return false
}

// KeyReleased implements jobs.Owner.
func (j *jobConsumer) KeyReleased(key jobs.Name) {
	for peer := range j.keyPeers() {
		if peer.scheduler.Unpark(key, j.queue.now()) {
			peer.recordAndRequestDispatch()
			return
		}
		peer.repairIfInconsistent()
	}
}

// Grace implements jobs.Owner.
func (j *jobConsumer) Grace(due, heard, wait int64) (until, began int64) {
	return j.queue.consumers.Grace(due, heard, wait)
}

// reviewPeers makes the other consumers check their parked jobs, which may have waited for this consumer.
func (j *jobConsumer) reviewPeers() {
	for peer := range j.keyPeers() {
		peer.scheduler.ReviewParked()
		peer.recordChanges()
		peer.continueReview()
	}
}

// continueReview submits the next reviewOp in a later turn, if a review is in progress.
func (j *jobConsumer) continueReview() {
	if j.scheduler.Reviewing() && !j.reviewOpPending {
		j.reviewOpPending = true
		j.queue.group.Post(func() { j.queue.submitBackgroundOp(&reviewOp{consumer: j}) })
	}
}

// reviewOp is one step of a review, which checks waiting jobs again; see jobs.Scheduler.Review.
type reviewOp struct {
	plan.OpBase
	consumer *jobConsumer
}

// Plan implements plan.Op.
func (o *reviewOp) Plan(p *plan.Planner) uint64 {
	j := o.consumer
	j.reviewOpPending = false
	if j.canChange() {
		j.scheduler.Review(p.Now())
		j.recordAndRequestDispatch()
		j.continueReview()
	}
	return j.queue.stream.DependsOn()
}

// Done implements plan.Op.
func (o *reviewOp) Done(*plan.Planner) {}

// Fail implements plan.Op.
func (o *reviewOp) Fail(bool) {}
