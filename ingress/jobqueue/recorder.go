package jobqueue

import (
	"reflect"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/stats"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// saveEvery is how often the statistics of a queue are stored while they change, and so the most that a crash loses of
// them. It divides stats.SlotLength, so that each save belongs to one slot.
const saveEvery = int64(15 * time.Second)

// plannedEvent is an event for the statistics. It is counted only once its envelope is applied, so a plan rebuild counts
// nothing twice.
type plannedEvent struct {
	recorder *recorder
	subject  string
	duration time.Duration
	envelope uint64
	event    stats.Event
	// If count is not 0, it is added to this counter of the whole queue, and the fields for a task are unused.
	counter stats.Counter
	count   uint32
}

// Applied counts the events of the envelopes up to the given number.
func (g *Group) Applied(envelope uint64) {
	applied := 0
	for ; applied < len(g.events) && g.events[applied].envelope <= envelope; applied++ {
		e := &g.events[applied]
		if e.count > 0 {
			e.recorder.table.AddToCounter(e.counter, uint64(e.count))
			continue
		}
		e.recorder.table.CountEvent(e.subject, e.event, e.duration)
		e.recorder.scheduleSave()
	}
	g.events = slices.Delete(g.events, 0, applied)
}

// Rebuilt drops the events of the envelopes that have failed. Their operations are planned again.
func (g *Group) Rebuilt() { g.events = nil }

// SaveStats stores the statistics of all queues now, because the term is about to end. The planner holds their operations
// in its budget until they are applied.
func (g *Group) SaveStats() {
	for r := range g.unsaved {
		r.submitSave()
	}
}

// SaveStats stores the statistics of the queue now, because it is about to move.
func (q *Queue) SaveStats() {
	if q == nil {
		return
	}
	if _, unsaved := q.group.unsaved[&q.stats]; unsaved {
		q.stats.submitSave()
	}
}

// recorder keeps the statistics of a queue.
type recorder struct {
	queue *Queue
	table stats.Table
	slot  uint32          // the time slot that the unsaved changes belong to, or 0 if there are none
	depth jsapi.JobCounts // at the last save, or else when the queue was loaded
}

// countEvent notes an event of the open envelope.
func (r *recorder) countEvent(subject string, event stats.Event, d time.Duration) {
	g := r.queue.group
	planned := plannedEvent{recorder: r, subject: subject, duration: d, envelope: g.openEnvelope(), event: event}
	g.events = append(g.events, planned)
}

// countQueue is countEvent for a counter of the whole queue, which only the metrics show.
func (r *recorder) countQueue(counter stats.Counter, count int) {
	g := r.queue.group
	planned := plannedEvent{recorder: r, envelope: g.openEnvelope(), counter: counter, count: uint32(count)}
	g.events = append(g.events, planned)
}

// countUnread counts the messages, given by topic, that a job leaves behind.
func (r *recorder) countUnread(unread map[string]int) {
	for _, count := range unread {
		r.countQueue(stats.Unread, count)
	}
}

// countJob is countEvent for a stored job whose subject the caller does not have. It reads the job, so only failures use it.
func (r *recorder) countJob(seq uint64, event stats.Event, d time.Duration) {
	if m := r.queue.plannedMessage(seq); m != nil {
		r.countEvent(m.Subject, event, d)
	}
}

// countEnd counts a job that leaves the queue. A job that waited for its dead letter was counted when it died.
func (r *recorder) countEnd(subject string, why *endCause) {
	switch {
	case why.retried:
	case why.state == jsapi.JobDone:
		r.countEvent(subject, stats.Done, why.runTime)
	case why.state == jsapi.JobCancelled:
		r.countEvent(subject, stats.Cancelled, 0)
	case !why.countedAsDead:
		r.countEvent(subject, stats.Dead, 0)
	}
}

// countFailure counts the attempt if the reply has made it fail. Call it before the job is removed.
func (o *ackOp) countFailure() {
	fails := o.kind.isFailure() || o.kind == replyReplace || o.voidedByTimeout() || o.diesUnread
	if fails && o.rejection == "" && o.result.Outcome != jobs.LeaseLost {
		o.consumer.queue.stats.countJob(o.seq, stats.Failed, o.result.Elapsed)
	}
}

// CountRejected counts publishes that the queue has rejected for one cause.
func (q *Queue) CountRejected(count int, subject string, err *jsapi.Error) {
	if q != nil {
		q.stats.table.CountRejected(count, q.now(), subject, err.Description)
		q.stats.scheduleSave()
	}
}

// scheduleSave sets the timer for the next save. It is also called when the depth of the queue may have changed.
func (r *recorder) scheduleSave() {
	alreadyScheduled := r.slot != 0
	if alreadyScheduled || r.queue.stream.Gone {
		return
	}
	g := r.queue.group
	now := g.Clock.Now()
	r.slot = stats.SlotAt(now)
	g.unsaved[r] = struct{}{}
	g.Timers.Set(r, now-now%saveEvery+saveEvery)
}

func (r *recorder) cancelSave() {
	delete(r.queue.group.unsaved, r)
	r.queue.group.Timers.Set(r, noTimer)
}

// Due implements leader.Timer.
func (r *recorder) Due(int64) { r.submitSave() }

func (r *recorder) submitSave() {
	r.cancelSave()
	op := &saveStatsOp{recorder: r}
	op.Lane = r.queue.plannerLane()
	if r.queue.group.Planner.Admit(plan.EventOverhead) {
		op.Size = plan.EventOverhead
	}
	r.queue.stream.SubmitReply(op)
}

// saveStatsOp adds the unsaved changes to the rows.
type saveStatsOp struct {
	plan.OpBase
	recorder   *recorder
	wasPlanned bool        // Plan has run; after a plan rebuild it saves the same part again
	part       *stats.Slot // nil if nothing has changed
}

// Plan implements plan.Op.
func (o *saveStatsOp) Plan(*plan.Planner) uint64 {
	q := o.recorder.queue
	if !o.wasPlanned {
		o.wasPlanned = true
		o.part = o.recorder.takeUnsaved()
	}
	if o.part == nil || !q.canChange() {
		return 0
	}
	stats.Save(q.rows, o.part)
	return q.stream.DependsOn()
}

// Done implements plan.Op.
func (o *saveStatsOp) Done(*plan.Planner) {}

// Fail implements plan.Op.
func (o *saveStatsOp) Fail(bool) {}

// takeUnsaved returns the unsaved changes and forgets them. It returns nil if there are none.
func (r *recorder) takeUnsaved() *stats.Slot {
	part := r.table.Take(r.slot)
	part.Depth, r.slot = r.depth, 0
	if r.queue.canChange() {
		r.depth = r.queue.sumJobCounts()
	}
	if part.Empty() && reflect.DeepEqual(part.Depth, r.depth) {
		return nil
	}
	return part
}

// peekUnsaved returns the unsaved changes and keeps them. It never returns nil.
func (r *recorder) peekUnsaved() *stats.Slot {
	slot := r.slot
	if slot == 0 {
		slot = stats.SlotAt(r.queue.now())
	}
	part := r.table.Peek(slot)
	part.Depth = r.depth
	return part
}

// sumJobCounts adds up the jobs of the consumers.
func (q *Queue) sumJobCounts() (sum jsapi.JobCounts) {
	for j := range q.allConsumers {
		if j.handle.Gone() {
			continue
		}
		n := j.jobCounts()
		sum = jsapi.JobCounts{
			Blocked: sum.Blocked + n.Blocked, Waiting: sum.Waiting + n.Waiting, Delayed: sum.Delayed + n.Delayed,
			Ready: sum.Ready + n.Ready, Running: sum.Running + n.Running, Dead: sum.Dead + n.Dead,
		}
	}
	return sum
}
