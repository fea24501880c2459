package jobqueue

import (
	"cmp"
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/internal/consumer"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/jobs"
	"github.com/holdfast-mq/holdfast/ingress/internal/leader"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func (j *jobConsumer) counts() *jsapi.JobCounts {
	in := j.sched.Info()
	counts := &jsapi.JobCounts{Blocked: in.Blocked, Delayed: in.Delayed, Ready: in.Ready, Running: in.Running, Dead: in.Dead}
	counts.Waiting = j.sched.CountWaiting()
	counts.Delayed -= counts.Waiting
	if in.Dead > 0 {
		counts.DeadWaitingFor = j.q.deadWaitingFor
	}
	counts.Warnings = j.warnings()
	if text := j.repair.warning(); text != "" {
		counts.Warnings = jsapi.Warnings(strings.Join(append(counts.Warnings.List(), text), "\n"))
	}
	return counts
}

// HasHistory implements consumer.Jobs.
func (j *jobConsumer) HasHistory() bool { return j.q.history.Recording() }

// Running implements consumer.Jobs.
func (j *jobConsumer) Running() int { return int(j.sched.Info().Running) }

// Indexing implements consumer.Jobs.
func (j *jobConsumer) Indexing() bool {
	_, indexing := j.sched.Backlog()
	return indexing
}

// Describe implements consumer.Jobs.
func (j *jobConsumer) Describe(out *jsapi.ConsumerInfo) {
	in := j.sched.Info()
	state := j.q.s.State()
	describePosition(out, &in, state.FirstSeq)
	out.Holdfast = j.counts()
	census := j.sched.Census()
	now := j.q.now()
	j.continueCensus()
	out.Runnable = new(in.Running)
	if until := j.c.Config().PauseUntil; until == nil || !until.After(jobs.Timestamp(now-j.q.g.Clock.Timeline().Ahead())) {
		*out.Runnable += census.Startable(now)
	}
	if since := census.ReadySince(now); since != 0 {
		out.ReadySince = jobs.Timestamp(since)
	}
	if j.Indexing() && j.q.consumers.Len() == 1 && len(j.c.Config().Filters()) == 0 {
		out.NumPending = state.Messages - min(state.Messages, in.Delayed) // the rest counts as pending until it is indexed
	}
}

// continueCensus takes one step of an incomplete census in each of the next turns. The census counts the jobs that could
// start now, for the consumer's info.
func (j *jobConsumer) continueCensus() {
	if j.counting || j.sched.Census().Complete() {
		return
	}
	j.counting = true
	j.q.g.Post(func() {
		j.counting = false
		if j.live() {
			j.sched.Census().Step()
			j.continueCensus()
		}
	})
}

// indexWait bounds how long an info waits for a backlog to be indexed. Clients give up after 5 s.
const indexWait = 2 * time.Second

// WhenCounted implements consumer.Jobs. It calls reply once the acks received so far are planned and, unless that takes
// longer than indexWait, the backlogs of the consumers are indexed.
func (j *jobConsumer) WhenCounted(ac *api.Call, consumers []consumer.Jobs, reply func()) {
	j.q.whenCounted(ac, consumers, time.Now().Add(indexWait), reply)
}

func (q *Queue) whenCounted(ac *api.Call, consumers []consumer.Jobs, deadline time.Time, reply func()) {
	o := &countOp{q: q, ac: ac, consumers: consumers, deadline: deadline, reply: reply}
	o.Size, o.Query = leader.EventOverhead, true
	if q.unplanned == 0 && o.indexing() == nil || !q.g.Planner.Admit(o.Size) {
		reply()
		return
	}
	q.submit(o)
}

// countOp is a call that waits in Queue.whenCounted.
type countOp struct {
	plan.OpBase
	q         *Queue
	ac        *api.Call
	consumers []consumer.Jobs
	deadline  time.Time
	reply     func()
}

// indexingConsumer returns a consumer for whose indexing the call still waits, or nil.
func (o *countOp) indexing() *jobConsumer {
	for _, c := range o.consumers {
		if j, ok := c.(*jobConsumer); ok && j.hasStep() && j.live() && !time.Now().After(o.deadline) {
			return j
		}
	}
	return nil
}

// Plan implements plan.Op. It takes a step of the indexing itself, so that Done runs in a later turn and does not spin.
func (o *countOp) Plan(*plan.Planner) uint64 {
	if j := o.indexing(); j != nil {
		j.indexStep()
	}
	return o.q.st.DependsOn()
}

// Done implements plan.Op.
func (o *countOp) Done(*plan.Planner) {
	if o.indexing() == nil {
		o.reply()
		return
	}
	o.q.whenCounted(o.ac, o.consumers, o.deadline, o.reply)
}

// Fail implements plan.Op.
func (o *countOp) Fail(bool) { o.ac.Abandon() }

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
	store, ok := r.Store.(jobStore)
	if !ok {
		return errors.New("the store cannot hold the index of a job queue")
	}
	rows := &indexReader{store: store, stream: r.ID, prefix: binary.BigEndian.AppendUint32(nil, uint32(id))}
	in, err := jobs.PeekInfo(rows)
	describePosition(out, &in, r.State.FirstSeq)
	return cmp.Or(rows.err, err)
}

type jobStore interface {
	JobRow(stream record.StreamID, key []byte) (value []byte, ok bool, err error)
	JobRows(stream record.StreamID, from, to []byte, rows int, f func(key, value []byte) bool) (resume []byte, err error)
}

// indexReader implements writeback.Reader for the index of one consumer, and keeps the first error.
type indexReader struct {
	store  jobStore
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
