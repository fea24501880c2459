package jobqueue

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/consumer"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func (j *jobConsumer) jobCounts() *jsapi.JobCounts {
	in := j.scheduler.Info()
	counts := &jsapi.JobCounts{Blocked: in.Blocked, Delayed: in.Delayed, Ready: in.Ready, Running: in.Running, Dead: in.Dead}
	counts.Waiting = j.scheduler.CountWaiting()
	counts.Delayed -= counts.Waiting
	if in.Dead > 0 {
		counts.DeadWaitingFor = j.queue.deadWaitingFor
	}
	counts.Warnings = j.collectWarnings()
	return counts
}

// HasHistory implements consumer.Jobs.
func (j *jobConsumer) HasHistory() bool { return j.queue.history.Recording() }

// Running implements consumer.Jobs.
func (j *jobConsumer) Running() int { return int(j.scheduler.Info().Running) }

// Indexing implements consumer.Jobs.
func (j *jobConsumer) Indexing() bool {
	_, indexing := j.scheduler.Backlog()
	return indexing
}

// Describe implements consumer.Jobs.
func (j *jobConsumer) Describe(out *jsapi.ConsumerInfo) {
	in := j.scheduler.Info()
	state := j.queue.planned.State()
	describePosition(out, &in, state.FirstSeq)
	out.Holdfast = j.jobCounts()
	census := j.scheduler.Census()
	now := j.queue.now()
	j.continueCensus()
	out.Holds = j.scheduler.DescribeHolds(now)
	out.PausedTenants = census.PausedTenants()
	out.Limits = j.queue.limits.loadsIn(j)
	out.Runnable = new(in.Running)
	wallTime := jobs.Timestamp(now - j.queue.group.Clock.Timeline().Ahead())
	if until := j.handle.Config().PauseUntil; until == nil || !until.After(wallTime) {
		*out.Runnable += census.Startable(now)
	}
	if since := census.ReadySince(now); since != 0 {
		out.ReadySince = jobs.Timestamp(since)
	}
	if j.Indexing() && j.queue.consumers.Len() == 1 && len(j.handle.Config().Filters()) == 0 {
		out.NumPending = state.Messages - min(state.Messages, in.Delayed) // the rest counts as pending until it is indexed
	}
}

// continueCensus takes one step of an incomplete census in each of the next turns. The census counts the jobs that could
// start now, for the consumer's info.
func (j *jobConsumer) continueCensus() {
	if j.censusStepPending || j.scheduler.Census().Complete() {
		return
	}
	j.censusStepPending = true
	j.queue.group.Post(func() {
		j.censusStepPending = false
		if j.canChange() {
			j.scheduler.Census().Step()
			j.continueCensus()
		}
	})
}

// indexWait bounds how long an info waits for a backlog to be indexed. Clients give up after 5 s.
const indexWait = 2 * time.Second

// WhenCounted implements consumer.Jobs. It calls reply once the acks received so far are planned and, unless that takes
// longer than indexWait, the backlogs of the consumers are indexed.
func (j *jobConsumer) WhenCounted(ac *api.Call, consumers []consumer.Jobs, reply func()) {
	j.queue.whenCounted(ac, consumers, time.Now().Add(indexWait), reply)
}

func (q *Queue) whenCounted(ac *api.Call, consumers []consumer.Jobs, deadline time.Time, reply func()) {
	o := &countOp{queue: q, call: ac, consumers: consumers, deadline: deadline, reply: reply}
	o.Size, o.Query = plan.EventOverhead, true
	countsAreCurrent := q.unplannedAcks == 0 && o.indexingConsumer() == nil
	if countsAreCurrent || !q.group.Planner.Admit(o.Size) {
		reply()
		return
	}
	q.submitOp(o)
}

// countOp is a call that waits in Queue.whenCounted.
type countOp struct {
	plan.OpBase
	queue     *Queue
	call      *api.Call
	consumers []consumer.Jobs
	deadline  time.Time
	reply     func()
}

// indexingConsumer returns a consumer for whose indexing the call still waits, or nil.
func (o *countOp) indexingConsumer() *jobConsumer {
	for _, c := range o.consumers {
		if j, ok := c.(*jobConsumer); ok && j.hasIndexWork() && j.canChange() && !time.Now().After(o.deadline) {
			return j
		}
	}
	return nil
}

// Plan implements plan.Op. It takes a step of the indexing itself, so that Done runs in a later turn and does not spin.
func (o *countOp) Plan(*plan.Planner) uint64 {
	if j := o.indexingConsumer(); j != nil {
		j.indexStep()
	}
	return o.queue.stream.DependsOn()
}

// Done implements plan.Op.
func (o *countOp) Done(*plan.Planner) {
	if o.indexingConsumer() == nil {
		o.reply()
		return
	}
	o.queue.whenCounted(o.call, o.consumers, o.deadline, o.reply)
}

// Fail implements plan.Op.
func (o *countOp) Fail(bool) { o.call.Abandon() }

// describePosition sets the sequences and counts of a consumer whose queue begins at first.
func describePosition(out *jsapi.ConsumerInfo, in *jobs.Info, first uint64) {
	out.Delivered = consumer.Sequence(in.DeliveredConsumer, in.DeliveredStream, in.DeliveredTime)
	out.AckFloor = consumer.Sequence(in.AckFloorConsumer, min(in.DeliveredStream, first-1), in.AckTime)
	out.NumAckPending = int(in.Running)
	out.NumRedelivered = int(in.Redelivered)
	out.NumPending = in.Ready + in.Blocked
}

// DescribeStored adds the positions and counts of a queue's consumer to its info. It reads a replica that need not be led
// by this node, and may run on any goroutine.
func DescribeStored(r *consumer.Replica, id record.ConsumerID, out *jsapi.ConsumerInfo) error {
	rows := &indexReader{store: r.Store, stream: r.ID, prefix: binary.BigEndian.AppendUint32(nil, uint32(id))}
	in, err := jobs.PeekInfo(rows)
	describePosition(out, &in, r.State.FirstSeq)
	return cmp.Or(rows.err, err)
}

// indexReader implements writeback.Reader for the index of one consumer, and keeps the first error.
type indexReader struct {
	store  plan.Store
	stream record.StreamID
	prefix []byte
	err    error
}

func (r *indexReader) Get(key []byte) (value []byte, ok bool) {
	value, ok, err := r.store.JobRow(r.stream, slices.Concat(r.prefix, key))
	r.err = cmp.Or(r.err, err)
	return value, ok
}

func (r *indexReader) Each(from, to []byte, f func(value []byte)) {
	from = slices.Concat(r.prefix, from)
	to = slices.Concat(r.prefix, to)
	_, err := r.store.JobRows(r.stream, from, to, math.MaxInt/2, func(_, value []byte) bool {
		f(value)
		return true
	})
	r.err = cmp.Or(r.err, err)
}
