package jobqueue

import (
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/internal/feature"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/jobs"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/stats"
	"github.com/holdfast-mq/holdfast/ingress/internal/leader"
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
	tick     uint64
	event    stats.Event
	// If count is not 0, it is added to this counter of the whole queue, and the fields for a task are unused.
	counter stats.Counter
	count   uint32
}

// Applied counts the events of the envelopes up to the given number.
func (g *Group) Applied(envelope uint64) {
	applied := 0
	for ; applied < len(g.events) && g.events[applied].tick <= envelope; applied++ {
		e := &g.events[applied]
		if e.count > 0 {
			e.recorder.table.Add(e.counter, uint64(e.count))
			continue
		}
		e.recorder.table.Count(e.subject, e.event, e.duration)
		e.recorder.changed()
	}
	g.events = slices.Delete(g.events, 0, applied)
}

// Rebuilt drops the events of the envelopes that have failed. Their operations are planned again.
func (g *Group) Rebuilt() { g.events = nil }

// SaveStats stores the statistics of all queues now, because the term is about to end. The planner holds their operations
// in its budget until they are applied.
func (g *Group) SaveStats() {
	for r := range g.unsaved {
		r.save()
	}
}

// SaveStats stores the statistics of the queue now, because it is about to move.
func (q *Queue) SaveStats() {
	if q == nil {
		return
	}
	if _, unsaved := q.g.unsaved[&q.stats]; unsaved {
		q.stats.save()
	}
}

// recorder keeps the statistics of a queue.
type recorder struct {
	q     *Queue
	table stats.Table
	slot  uint32          // the time slot that the unsaved changes belong to, or 0 if there are none
	depth jsapi.JobCounts // at the last save, or else when the queue was loaded
}

// count notes an event of the forming envelope.
func (r *recorder) count(subject string, event stats.Event, d time.Duration) {
	g := r.q.g
	planned := plannedEvent{recorder: r, subject: subject, duration: d, tick: g.Planner.Tick(), event: event}
	g.events = append(g.events, planned)
}

// countQueue is countEvent for a counter of the whole queue, which only the metrics show.
func (r *recorder) countQueue(counter stats.Counter, count int) {
	g := r.q.g
	g.events = append(g.events, plannedEvent{recorder: r, tick: g.Planner.Tick(), counter: counter, count: uint32(count)})
}

// countUnread counts the messages, given by topic, that a job leaves behind.
func (r *recorder) countUnread(unread map[string]int) {
	for _, count := range unread {
		r.countQueue(stats.Unread, count)
	}
}

// countJob is countEvent for a stored job whose subject the caller does not have. It reads the job, so only failures use it.
func (r *recorder) countJob(seq uint64, event stats.Event, d time.Duration) {
	if m := r.q.s.Planned(seq); m != nil {
		r.count(m.Subject, event, d)
	}
}

// countEnd counts a job that leaves the queue. A job that waited for its dead letter was counted when it died.
func (r *recorder) countEnd(subject string, why *cause) {
	switch {
	case why.retried:
	case why.state == jsapi.JobDone:
		r.count(subject, stats.Done, why.ran)
	case why.state == jsapi.JobCancelled:
		r.count(subject, stats.Cancelled, 0)
	case !why.counted:
		r.count(subject, stats.Dead, 0)
	}
}

// countFailure counts the attempt if the reply has made it fail. Call it before the job is removed.
func (o *ackOp) countFailure() {
	fails := o.ack.Kind == jsapi.AckNak || o.ack.Kind == jsapi.AckTerm || o.tooLate() ||
		o.outcome == outcomeReplaced || o.diesUnread
	if fails && o.rejection == "" && o.result.Outcome != jobs.LeaseLost {
		o.j.q.stats.countJob(o.seq, stats.Failed, o.result.Elapsed)
	}
}

// CountRejected counts publishes that the queue has rejected for one cause.
func (q *Queue) CountRejected(count int, subject string, err *jsapi.Error) {
	if q != nil {
		q.stats.table.Reject(count, q.now(), subject, err.Description)
		q.stats.changed()
	}
}

// scheduleSave sets the timer for the next save. It is also called when the depth of the queue may have changed.
func (r *recorder) changed() {
	if r.slot != 0 || r.q.st.Gone {
		return
	}
	g := r.q.g
	now := g.Clock.Now()
	r.slot = stats.SlotAt(now)
	g.unsaved[r] = struct{}{}
	g.Timers.Set(r, now-now%saveEvery+saveEvery)
}

func (r *recorder) cancelSave() {
	delete(r.q.g.unsaved, r)
	r.q.g.Timers.Set(r, 0)
}

// Due implements leader.Timer.
func (r *recorder) Due(int64) { r.save() }

func (r *recorder) save() {
	r.cancelSave()
	op := &saveStatsOp{r: r}
	op.Lane = ^r.q.st.Row.ID
	if r.q.g.Planner.Admit(leader.EventOverhead) {
		op.Size = leader.EventOverhead
	}
	r.q.st.SubmitReply(op)
}

// saveStatsOp adds the unsaved changes to the rows. Below feature.Statistics it drops them, and only the metrics have them.
type saveStatsOp struct {
	plan.OpBase
	r     *recorder
	taken bool        // Plan has run; after a plan rebuild it saves the same part again
	part  *stats.Slot // nil if nothing has changed
}

// Plan implements plan.Op.
func (o *saveStatsOp) Plan(*plan.Planner) uint64 {
	q := o.r.q
	if !o.taken {
		o.taken = true
		o.part = o.r.take()
	}
	if o.part == nil || !q.live() || !q.g.hasLevel(feature.Statistics) {
		return 0
	}
	stats.Save(q.rows, o.part)
	return q.st.DependsOn()
}

// Done implements plan.Op.
func (o *saveStatsOp) Done(*plan.Planner) {}

// Fail implements plan.Op.
func (o *saveStatsOp) Fail(bool) {}

// takeUnsaved returns the unsaved changes and forgets them. It returns nil if there are none.
func (r *recorder) take() *stats.Slot {
	part := r.table.Take(r.slot)
	part.Depth, r.slot = r.depth, 0
	if r.q.live() {
		r.depth = r.q.depth()
	}
	if part.Empty() && part.Depth == r.depth {
		return nil
	}
	return part
}

// peekUnsaved returns the unsaved changes and keeps them. It never returns nil.
func (r *recorder) peek() *stats.Slot {
	slot := r.slot
	if slot == 0 {
		slot = stats.SlotAt(r.q.now())
	}
	part := r.table.Peek(slot)
	part.Depth = r.depth
	return part
}

// depth adds up the jobs of the consumers.
func (q *Queue) depth() (sum jsapi.JobCounts) {
	for j := range q.allConsumers {
		if j.c.Gone() {
			continue
		}
		n := j.counts()
		sum = jsapi.JobCounts{
			Blocked: sum.Blocked + n.Blocked, Waiting: sum.Waiting + n.Waiting, Delayed: sum.Delayed + n.Delayed,
			Ready: sum.Ready + n.Ready, Running: sum.Running + n.Running, Dead: sum.Dead + n.Dead,
		}
	}
	return sum
}
