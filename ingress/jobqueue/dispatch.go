package jobqueue

import (
	"bytes"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/journal"
	"github.com/holdfast-mq/holdfast/ingress/jobs/stats"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/unset"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/deliver"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// A job reaches a worker through package deliver, which owns the waiting pulls and calls back into this file:
//
//  1. When a pull arrives or a job may be ready, package consumer calls Dispatch, which submits a dispatchOp.
//  2. dispatchOp.Plan calls deliver.Consumer.Dispatch. While pulls wait, that calls Peek for the next job, chooses a pull,
//     and calls Take, which records the lease. It keeps the delivery in its outbox.
//  3. Once the lease is committed, dispatchOp.Done calls deliver.Consumer.ReleaseJobs, which sends the outbox.
//  4. If a delivery cannot be sent, deliver calls Return, and a returnOp undoes its lease.

// Dispatch implements consumer.Jobs.
func (j *jobConsumer) Dispatch() {
	j.dispatchOpPending = true
	j.queue.submitOp(&dispatchOp{consumer: j})
}

// Dispatching implements consumer.Jobs.
func (j *jobConsumer) Dispatching() bool { return j.dispatchOpPending }

// dispatchOp leases jobs to the waiting pulls, and sends them once the leases are committed.
type dispatchOp struct {
	plan.OpBase
	consumer        *jobConsumer
	lastConsumerSeq uint64 // the consumer sequence of the last lease that Plan has recorded
}

// Plan implements plan.Op.
func (o *dispatchOp) Plan(p *plan.Planner) uint64 {
	j := o.consumer
	j.dispatchOpPending, j.readyAt = false, jobs.Never
	if j.canChange() {
		if q := j.queue; j.readsDefaultIDs && !q.ids.Begun() {
			q.ids.Begin(q.lastStarted())
		}
		j.asciiHeaders = j.handle.Config().Metadata[jsapi.MetaASCIIHeaders] == "true"
		envelope := j.queue.group.openEnvelope()                              // its commit releases the deliveries
		actions := j.delivery.Dispatch(j.handle.Scratch(), envelope, p.Now()) // calls Peek and Take
		o.lastConsumerSeq = j.scheduler.Info().DeliveredConsumer
		j.recordChanges()
		j.UpdateTimer()
		j.handle.PauseIfFull()
		j.handle.ExecuteActions(actions) // statuses for pulls, but no jobs
	}
	return j.queue.stream.DependsOn()
}

// Done implements plan.Op.
func (o *dispatchOp) Done(p *plan.Planner) {
	appliedEnvelope := p.AppliedEnvelope()
	o.consumer.handle.ExecuteActions(o.consumer.delivery.ReleaseJobs(nil, appliedEnvelope, p.Now()))
	o.consumer.scheduler.MarkSent(o.lastConsumerSeq, p.Now())
	o.consumer.submitReturns()
}

// Fail implements plan.Op.
func (o *dispatchOp) Fail(bool) {}

// UsePulls is called by deliver.Consumer.ServeJobs.
func (j *jobConsumer) UsePulls(all jobs.Pulls, supporting jobs.WorkflowPulls) {
	j.pulls, j.workflowPulls = all, supporting
}

// Pulled is called by the deliver.Consumer for each pull that names its worker.
func (j *jobConsumer) Pulled(worker uint64, now int64) { j.scheduler.Pulled(worker, now) }

// UseDefaultIDs implements deliver.JobSource. The next dispatch stores the rule, together with the first lease.
func (j *jobConsumer) UseDefaultIDs() { j.readsDefaultIDs = true }

// Peek implements deliver.JobSource. It returns the next job as a worker gets it, without leasing it. If there is none,
// searching reports whether a later call may find one although nothing has changed.
func (j *jobConsumer) Peek(now int64) (a deliver.Action, searching bool) {
	d, m, status := j.nextDelivery(now)
	switch status {
	case jobs.Found:
		m = j.queue.forWorker(m)
		if j.asciiHeaders {
			m = jobs.WithASCIIHeaders(m)
		}
		if j.putOffIfTooLarge(m, now) {
			j.delivery.JobsChanged()
			return a, true
		}
		a = deliver.Action{Message: m, Seq: d.Seq, ConsumerSeq: d.ConsumerSeq, Delivered: d.Deliveries, Pending: d.Pending}
		return a, false
	case jobs.Unfinished:
		j.delivery.JobsChanged()
		return a, true
	case jobs.Indexing: // the last step of the indexing starts a new dispatch
		return a, true
	case jobs.Withheld:
		j.readyAt = now + int64(jobs.WithheldPause)
		return a, false
	default:
	}
	j.readyAt = j.scheduler.ReadyAt()
	if j.readyAt <= now { // Peek has just found nothing, so a timer that is already due would spin
		j.readyAt = now + int64(time.Millisecond)
	}
	return a, false
}

// nextDelivery returns the next delivery and its job, which it also keeps in j.peeked. It first moves the jobs that cannot
// start out of the way: those that are early, are held back by a quota, belong to another consumer, have a key that another
// consumer holds, are at their limit, or need a worker that is not free. After jobs.MaxStep of those it returns
// jobs.Unfinished.
func (j *jobConsumer) nextDelivery(now int64) (jobs.Delivery, *record.Message, jobs.Status) {
	if j.queue.removals.holdsDeliveries() {
		return jobs.Delivery{}, nil, jobs.Withheld
	}
	for range jobs.MaxStep {
		d, status := j.scheduler.Peek(now)
		if status != jobs.Found {
			return d, nil, status
		}
		m := j.readMessage(d.Seq)
		if m == nil {
			j.repair.reportFault(fmt.Errorf("%w: job %d is not in the stream", jobs.ErrCorrupt, d.Seq))
			return d, nil, jobs.Indexing
		}
		job := &j.peeked
		*job, _ = j.queue.rules.Read(m)
		if job.Labels != "" && j.queue.control.IsBeingCancelled(m) {
			return jobs.Delivery{}, nil, jobs.Withheld
		}
		job.Declared = j.queue.declaredLimits(m)
		j.queue.limits.assignValue(m.Subject, job)
		limits, ok := j.scheduler.VerifyPeeked(job)
		if !ok {
			return d, nil, jobs.Indexing
		}
		if j.postponeIfEarly(m) || j.postponeForQuota(m, now) {
			continue
		}
		mayBelongElsewhere := j.hasServices() || j.handover.inProgress()
		if mayBelongElsewhere && j.transferJob(m.Subject, job) {
			continue
		}
		parked := j.scheduler.Park(job)
		if !parked && j.scheduler.Admit(job) && j.routeToWorker(m, job, now) {
			return d, withLimits(m, job, limits), status
		}
	}
	return jobs.Delivery{}, nil, jobs.Unfinished
}

// needsRouting reports whether a job needs support for workflows that some waiting pull lacks.
func (j *jobConsumer) needsRouting(m *record.Message) bool {
	q := j.queue
	_, others := j.workflowPulls.Count()
	return others > 0 && (q.journals.Entries(m.Seq) > 0 || q.failures.links.IsFailureJob(m))
}

// maxReadAheadGap is the largest gap between the sequences of two deliveries that still counts as stream order.
const maxReadAheadGap = 16

// readMessage returns the message of a stored job, or nil. While jobs run in stream order, it uses plan.Stream.Next, which
// reads ahead.
func (j *jobConsumer) readMessage(seq uint64) *record.Message {
	from := j.lastRead + 1
	j.lastRead = seq
	if seq < from || seq-from > maxReadAheadGap {
		return j.queue.plannedMessage(seq)
	}
	for m := j.queue.planned.Next(from); m != nil && m.Seq <= seq; m = j.queue.planned.Next(m.Seq + 1) {
		if m.Seq == seq {
			return m
		}
	}
	return nil
}

// Take implements deliver.JobSource. It leases the job that Peek has just returned.
func (j *jobConsumer) Take(a *deliver.Action, now int64) {
	j.noteLease(a, j.scheduler.Take(&j.peeked, now))
}

// TakeRenewingFirst implements deliver.JobSource.
func (j *jobConsumer) TakeRenewingFirst(a *deliver.Action, now int64) {
	d, renewFirst := j.scheduler.TakeRenewingFirst(&j.peeked, now)
	if renewFirst {
		a.Message = jobs.WithHeader(a.Message, jobs.HdrRenewFirst, "true")
	}
	j.noteLease(a, d)
}

// TakeAhead implements deliver.JobSource.
func (j *jobConsumer) TakeAhead(a *deliver.Action, now int64) bool {
	if !j.scheduler.MayLeaseAhead(&j.peeked) {
		return false
	}
	j.noteLease(a, j.scheduler.TakeAhead(&j.peeked, now))
	return true
}

func (j *jobConsumer) noteLease(a *deliver.Action, d jobs.Delivery) {
	j.queue.group.Acks.JobLeased()
	a.Pending = d.Pending
	j.queue.removals.noteLease(a.Message)
	j.queue.suspensions.endSuspension(&j.peeked)
	j.queue.stats.countEvent(a.Message.Subject, stats.Started, j.scheduler.WaitOfLastTake())
}

// Return implements deliver.JobSource. It notes a delivery that could not be sent; submitReturns undoes its lease.
func (j *jobConsumer) Return(seq, consumerSeq uint64) {
	j.unsent = append(j.unsent, jobs.Delivery{Seq: seq, ConsumerSeq: consumerSeq})
}

// TakeBack implements consumer.Jobs.
func (j *jobConsumer) TakeBack(seq, consumerSeq uint64) {
	j.Return(seq, consumerSeq)
	j.submitReturns()
}

// SetReceiver implements consumer.Jobs.
func (j *jobConsumer) SetReceiver(seq, consumerSeq uint64, subscription any) {
	j.scheduler.SetWorker(seq, consumerSeq, subscription)
}

func (j *jobConsumer) submitReturns() {
	if unsent := j.unsent; len(unsent) > 0 {
		j.unsent = nil
		j.queue.submitOp(&returnOp{consumer: j, unsent: unsent})
	}
}

// returnOp undoes the leases of deliveries that could not be sent.
type returnOp struct {
	plan.OpBase
	consumer *jobConsumer
	unsent   []jobs.Delivery
}

// Plan implements plan.Op.
func (o *returnOp) Plan(p *plan.Planner) uint64 {
	if j := o.consumer; j.canChange() {
		for _, d := range o.unsent {
			j.scheduler.Return(d.Seq, d.ConsumerSeq, p.Now())
		}
		j.recordAndRequestDispatch()
	}
	return o.consumer.queue.stream.DependsOn()
}

// Done implements plan.Op.
func (o *returnOp) Done(*plan.Planner) {}

// Fail implements plan.Op.
func (o *returnOp) Fail(bool) {}

// WithoutUnsetFields implements consumer.Jobs.
func (*jobConsumer) WithoutUnsetFields(m *record.Message) *record.Message {
	delivered := *m
	delivered.Header = journal.WithoutUnsetFields(m.Header)
	delivered.Payload = unset.Omit(m.Payload)
	return &delivered
}

// forWorker returns a job as it is delivered: m itself, or a copy with its saved state and other added headers.
func (q *Queue) forWorker(m *record.Message) *record.Message {
	header := q.rules.WithNames(m.Subject, jobs.Readable(m))
	if !bytes.Equal(header, m.Header) {
		delivered := *m
		delivered.Header = header
		m = &delivered
	}
	m = q.ids.Pin(m)
	m = q.history.WithProgress(m)
	m = q.steps.Deliver(m)
	m = q.failures.links.Deliver(m, q.sender.MaxPayload)
	m = q.journals.Deliver(m, q.sender.MaxPayload)
	return q.outputs.store.Deliver(m, q.sender.MaxPayload)
}
