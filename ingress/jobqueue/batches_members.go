package jobqueue

import (
	"cmp"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/batches"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// maxRejectOps bounds the rejectOps of a queue that wait for the planner. An overload can cause any number.
const maxRejectOps = 4096

// members implements publish.JobBatches. A member is a job in a batch. A publish that names a batch
// must count there even if it is not stored: the original of a duplicate joins in its place, and a rejected job leaves the
// batch incomplete until it is published again.
type members struct{ *batchCoordinator }

func (c *batchCoordinator) publishOf(m *record.Message) batches.Publish {
	return batches.Publish{Links: c.linksOf(m), Message: *m}
}

// Check returns the job that a publish duplicates, or 0, and an error if its batches reject it. For a duplicate it also
// changes the batches: the original joins them in its place.
func (c members) Check(m record.Message, duplicateOf uint64) (uint64, *jsapi.Error) {
	if duplicateOf == 0 && !c.set.HasBatches() {
		return 0, nil
	}
	p := c.publishOf(&m)
	if p.Batches == nil && p.After == nil && p.Parent == nil { // it has nothing to do with batches
		return duplicateOf, nil
	}
	placed := c.set.At(p.Links) // the job that already has this position in the batch, or 0
	duplicateOf = cmp.Or(placed, c.set.Alias(p), duplicateOf)
	if duplicateOf == 0 {
		if c.set.HasRejected() {
			return 0, c.set.CheckComplete(p)
		}
		return 0, nil
	}
	if err := c.queue.checkParent(p.Parent); err != nil {
		return 0, err
	}
	defer c.scheduleNextStep()
	original := &batches.Original{Seq: duplicateOf}
	if placed == 0 || len(p.Batches) > 1 { // otherwise it has no batch to join
		original = c.describeOriginal(duplicateOf, c.queue.rules.ID(m.Subject, m.Header))
	}
	if err := c.set.Join(p, original, c.now()); err != nil {
		return 0, err
	}
	c.adoptChild(p.Links)
	return duplicateOf, nil
}

// ContinuesBatch reports whether a job joins or awaits a batch that has begun.
func (c members) ContinuesBatch(m record.Message) bool {
	links := c.linksOf(&m)
	return c.set.HasAny(links.Batches) || c.set.HasAny(links.After)
}

// FreesID reports whether a publish may take the ID of the job seq: it asks for that, and the job is dead or cancelled.
func (c members) FreesID(header []byte, seq uint64, id jobs.Name) bool {
	if !jobs.ReusesID(header) {
		return false
	}
	if state := c.queue.storedState(seq); state != "" {
		return state == jsapi.JobDead
	}
	info := c.queue.history.Outcome(seq, id)
	return info != nil && info.State != jsapi.JobDone
}

// needsMember reports whether the batches of a rejected job are incomplete without it. They are not if its parent has lost
// the lease, or another job has its position.
func (c *batchCoordinator) needsMember(links jobs.Links) bool {
	return (links.Parent == nil || c.queue.leaseIsValid(links.Parent)) && c.set.At(links) == 0
}

// describeOriginal describes the job that a publish duplicates. If that has left the history too, it counts as
// cancelled. If it is dead and was redriven, the redriven job takes its place. id is that of the publish.
func (c *batchCoordinator) describeOriginal(seq uint64, id jobs.Name) *batches.Original {
	o := &batches.Original{Seq: seq, Outcome: jsapi.JobCancelled}
	if m := c.queue.plannedMessage(seq); m != nil {
		if _, isJob := c.queue.rules.Read(m); isJob {
			o.Links = c.linksOf(m)
			o.Outcome = ""
			o.Identity = jobs.Identities(m)[0]
		}
		return o
	}
	info := c.queue.history.Outcome(seq, id)
	if info == nil {
		return o
	}
	if info.State == jsapi.JobDead && info.ID != "" {
		if redriven := c.queue.history.SeqOfID(jobs.IDName(info.Tenant, info.ID)); redriven > seq {
			return c.describeOriginal(redriven, id)
		}
	}
	o.Links = jobs.RecordLinks(info)
	o.Outcome = info.State
	o.Letter = info.DeadSeq
	o.Result = batches.ResultOf(info)
	return o
}

// CheckAtomic returns why the batches of jobs that will be stored together reject them.
func (c members) CheckAtomic(messages []record.Message) *jsapi.Error {
	if !c.set.HasRejected() {
		return nil
	}
	all := make([]batches.Publish, len(messages))
	for i := range messages {
		all[i] = c.publishOf(&messages[i])
	}
	return c.set.CheckComplete(all...)
}

// Retried reports whether an atomic publish repeats one that is stored: the job seq, which m duplicates, is already in m's
// batches. It then forgets any rejection of these messages by an earlier repeat.
func (c members) Retried(messages []record.Message, m record.Message, seq uint64) bool {
	if !c.set.Counts(c.linksOf(&m), c.describeOriginal(seq, c.queue.rules.ID(m.Subject, m.Header))) {
		return false
	}
	for i := range messages {
		c.set.Accept(c.publishOf(&messages[i]))
	}
	return true
}

// Rejected records jobs that were rejected together, and reports whether any was a member. It leaves out a batch for which a
// later one of these jobs waits, because the publisher will send the members again together with that waiter.
func (c members) Rejected(messages ...record.Message) (member bool) {
	var awaited map[jobs.Name]bool
	for i := range slices.Backward(messages) {
		links := c.linksOf(&messages[i])
		unawaited := slices.DeleteFunc(slices.Clone(links.Batches), func(b jobs.Batch) bool { return awaited[b.Name] })
		if len(unawaited) > 0 && c.needsMember(links) {
			member = true
			c.set.Reject(unawaited, jobs.Identities(&messages[i])[0], c.now())
			c.scheduleNextStep()
		}
		for _, b := range links.After {
			if awaited == nil {
				awaited = map[jobs.Name]bool{}
			}
			awaited[b.Name] = true
		}
	}
	return member
}

// Refused is Rejected for a job that never reached the planner.
func (c members) Refused(m record.Message) {
	if links := c.linksOf(&m); links.Batches != nil && c.rejectOps < maxRejectOps {
		c.rejectOps++
		c.queue.stream.Submit(&rejectOp{coordinator: c.batchCoordinator, links: links, identity: jobs.Identities(&m)[0]})
	}
}

// rejectOp records the rejection of a refused job. It is planned in order with the publishes, as the job would have been.
type rejectOp struct {
	plan.OpBase
	coordinator *batchCoordinator
	links       jobs.Links
	identity    uint64
}

// Plan implements plan.Op.
func (o *rejectOp) Plan(p *plan.Planner) uint64 {
	if o.coordinator.queue.canChange() && o.coordinator.needsMember(o.links) {
		o.coordinator.set.Reject(o.links.Batches, o.identity, p.Now())
		o.coordinator.scheduleNextStep()
	}
	return o.coordinator.queue.stream.DependsOn()
}

// Done implements plan.Op.
func (o *rejectOp) Done(*plan.Planner) { o.coordinator.rejectOps-- }

// Fail implements plan.Op.
func (o *rejectOp) Fail(bool) { o.coordinator.rejectOps-- }
