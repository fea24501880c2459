package consumer

import (
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/deliver"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobs"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// jobConsumer runs the scheduler of one consumer of a job queue. The scheduler follows the planned state, so it is
// changed only while an operation is planned, and is loaded again after a rebuild. The consumer's deliver.Consumer
// keeps the pull requests.
type jobConsumer struct {
	c     *consumer
	q     *queue
	rows  *plan.JobRows
	sched *jobs.Scheduler

	changedAt uint64 // tick of the last envelope that changes the scheduler
	unflushed bool   // in queue.unflushed
	// An operation of each kind waits for the planner.
	dispatching, ticking, indexing, reviewing bool

	readyAt  int64           // when the waiting pulls may get a job, or jobs.Never
	timer    int64           // as set in the group's timers
	lastRead uint64          // see message
	scanned  uint64          // the stream's last sequence at the last step through the backlog
	sampled  int             // see sample
	unsent   []jobs.Delivery // see Return
	late     lateAcks

	warnedOfReply bool // see ackOp.reject
}

func newJobConsumer(c *consumer) *jobConsumer {
	q := c.st.queue
	j := &jobConsumer{c: c, q: q, rows: q.s.JobRows(c.id), readyAt: jobs.Never}
	c.m.ServeJobs(j)
	return j
}

func (j *jobConsumer) env() jobs.Env {
	return jobs.Env{
		Rows: j.rows, Pool: j.q.st.e.indexPool(), Unique: j.q.unique, Owner: j, Rand: rand.Int64N, Expired: j.noteExpiry,
	}
}

func (j *jobConsumer) config() jobs.Config {
	cfg, settings := j.c.m.Config(), j.c.cfg.JobConsumer()
	window := cfg.MaxAckPending
	if window < 1 {
		window = deliver.DefaultMaxUnacked
	}
	return jobs.Config{
		AckWait: cfg.AckWait, MaxDeliver: cfg.MaxDeliver, MaxAckPending: window,
		RetryBase: settings.RetryBase, RetryMax: settings.RetryMax, TenantMaxRunning: settings.TenantMaxRunning,
		RateCount: settings.RateCount, RatePeriod: settings.RatePeriod, DeadLetter: j.q.deadLetter,
		TenantRateCount: settings.TenantRateCount, TenantRatePeriod: settings.TenantRatePeriod,
		SkipConsumerSeqs: j.q.s.Skipped.Last,
	}
}

func (j *jobConsumer) configure() {
	if j.sched.Configure(j.config()); j.sched.Reviewing() && j.q.st.e.Planner.Planning() && j.live() {
		j.written() // the review is stored with the settings that started it
	}
	j.continueReview()
	j.arm()
}

// create plans the scheduler of a new consumer, and the first step through its backlog.
func (j *jobConsumer) create() {
	var first uint64
	if state := j.q.s.State(); state.Messages > 0 {
		first = state.FirstSeq
	}
	j.sched = jobs.Create(j.env(), j.config(), first)
	j.changed()
	j.indexStep()
}

// load reads the scheduler from the applied rows.
func (j *jobConsumer) load() {
	if j.sched != nil {
		j.sched.Close()
	}
	sched, err := jobs.Load(j.env(), j.config())
	if err != nil {
		j.fail(err)
		sched = jobs.Create(j.env(), j.config(), 0) // until the term has ended; nothing is planned any more
	}
	if j.sched = sched; sched.Info().Dead > 0 {
		j.q.withDead[j] = struct{}{}
	}
	j.resume()
}

// resume starts the work that the rows call for.
func (j *jobConsumer) resume() {
	j.continueIndexing()
	j.continueReview()
	j.arm()
}

// drop plans the removal of the consumer's rows.
func (j *jobConsumer) drop() {
	j.sched.EndReplaced()
	j.removeReplaced()
	j.changedAt, j.unflushed = j.q.st.e.Planner.Tick(), false
	j.rows.DeleteRange(nil, []byte{math.MaxUint8})
	j.reviewPeers()
}

// live reports whether operations may change the scheduler.
func (j *jobConsumer) live() bool {
	return !j.c.gone && !j.q.loading && !j.q.st.Gone && j.q.st.Plan() != nil
}

func (j *jobConsumer) fail(err error) {
	j.q.st.e.Planner.Fatal(fmt.Errorf("consumer %s of job queue %s: %w", j.c.cfg.Name, j.q.st.Row.Name, err))
}

func (j *jobConsumer) check() {
	if err := j.sched.Err(); err != nil {
		j.fail(err)
	}
}

// written follows every call that may have changed the scheduler.
func (j *jobConsumer) written() {
	if j.check(); j.unflushed || !j.sched.Dirty() {
		return
	}
	j.q.s.Touch()
	j.changedAt, j.unflushed = j.q.st.e.Planner.Tick(), true
	j.q.unflushed = append(j.q.unflushed, j)
}

// changed is written for a change that may have made a job ready, or ended a lease.
func (j *jobConsumer) changed() {
	j.removeReplaced()
	j.written()
	j.c.m.JobsChanged()
	j.c.enqueue(j.q.st.e)
}

// arm sets the timer for leases, counts and waiting pulls.
func (j *jobConsumer) arm() {
	at := j.readyAt
	if !j.ticking {
		at = min(at, j.sched.Deadline())
	}
	if at == jobs.Never || j.c.gone {
		at = 0
	}
	if at != j.timer {
		j.timer = at
		j.q.st.e.Timers.Set(j, at)
	}
}

// Due implements leader.Timer.
func (j *jobConsumer) Due(now int64) {
	if j.timer = 0; !j.live() {
		return
	}
	if j.readyAt <= now {
		j.readyAt = jobs.Never
		j.c.m.JobsChanged()
		j.c.enqueue(j.q.st.e)
	}
	if j.sched.Deadline() <= now && !j.ticking {
		j.ticking = true
		j.q.submitTask(&tickOp{j: j})
	}
	j.arm()
}

// tickOp ends the leases that have expired.
type tickOp struct {
	plan.OpBase
	j    *jobConsumer
	died []jobs.DeadJob
}

// Plan implements plan.Op.
func (o *tickOp) Plan(p *plan.Planner) uint64 {
	j := o.j
	if j.ticking, o.died = false, nil; j.live() {
		if o.died = j.sched.Tick(nil, p.Now()); len(o.died) > 0 {
			j.q.withDead[j] = struct{}{}
		}
		for _, d := range o.died {
			j.q.control.Changed(d.Seq)
		}
		j.changed()
		j.arm()
	}
	return j.q.st.DependsOn()
}

// Done implements plan.Op.
func (o *tickOp) Done(*plan.Planner) {
	for _, d := range o.died {
		o.j.c.advise(&deliver.Action{Kind: deliver.ActMaxDeliver, Seq: d.Seq, Delivered: d.Deliveries})
	}
	if len(o.died) > 0 {
		o.j.q.st.notifyDead()
	}
}

// Fail implements plan.Op.
func (o *tickOp) Fail(bool) {}

// wake gives the consumer a turn.
func (j *jobConsumer) wake() {
	j.dispatching = true
	j.q.submit(&dispatchOp{j: j})
}

// dispatchOp leases jobs to the waiting pulls, and sends them once that is applied.
type dispatchOp struct {
	plan.OpBase
	j    *jobConsumer
	last uint64 // the consumer sequence after Plan
}

// Plan implements plan.Op.
func (o *dispatchOp) Plan(p *plan.Planner) uint64 {
	j, c, e := o.j, o.j.c, o.j.q.st.e
	if j.dispatching, j.readyAt = false, jobs.Never; j.live() {
		actions := c.m.Dispatch(e.actions[:0], p.Tick(), p.Now())
		o.last = j.sched.Info().DeliveredConsumer
		j.written()
		j.arm()
		c.pauseIfFull()
		c.after(e, actions)
	}
	return c.st.DependsOn()
}

// Done implements plan.Op.
func (o *dispatchOp) Done(p *plan.Planner) {
	c, e := o.j.c, o.j.q.st.e
	c.after(e, c.m.ReleaseJobs(nil, p.AppliedTick(), p.Now()))
	o.j.sched.Sent(o.last, p.Now())
	o.j.submitReturns()
}

// Fail implements plan.Op.
func (o *dispatchOp) Fail(bool) {}

// Peek implements deliver.JobSource.
func (j *jobConsumer) Peek(now int64) (a deliver.Action, searching bool) {
	d, m, status := j.next(now)
	switch status {
	case jobs.Found:
		if m != nil {
			m = j.q.forWorker(m)
		}
		a = deliver.Action{Message: m, Seq: d.Seq, ConsumerSeq: d.ConsumerSeq, Delivered: d.Deliveries, Pending: d.Pending}
		return a, false
	case jobs.Unfinished:
		j.c.m.JobsChanged()
		return a, true
	case jobs.Indexing: // its last step wakes the consumer
		return a, true
	default:
	}
	if j.readyAt = j.sched.ReadyAt(); j.readyAt <= now {
		j.readyAt = now + int64(time.Millisecond)
	}
	return a, false
}

// next returns the next delivery and its job. It parks the jobs whose keys another consumer holds.
func (j *jobConsumer) next(now int64) (jobs.Delivery, *record.Message, jobs.Status) {
	for range jobs.MaxStep {
		d, status := j.sched.Peek(now)
		if status != jobs.Found {
			return d, nil, status
		}
		m := j.message(d.Seq)
		if m == nil {
			j.fail(fmt.Errorf("%w: job %d is not in the stream", jobs.ErrCorrupt, d.Seq))
		}
		if m == nil || !j.q.sharesKeys() {
			return d, m, status
		}
		if job, _ := j.q.rules.Read(m); !j.sched.Park(&job) {
			return d, m, status
		}
	}
	return jobs.Delivery{}, nil, jobs.Unfinished
}

// nearby is up to how many sequences after the last delivered one a job counts as next in the stream.
const nearby = 16

// message returns a planned job. While jobs run in the order of the stream, a scan reads ahead of them.
func (j *jobConsumer) message(seq uint64) *record.Message {
	from := j.lastRead + 1
	if j.lastRead = seq; seq < from || seq-from > nearby {
		return j.q.s.Planned(seq)
	}
	for m := j.q.s.Next(from); m != nil && m.Seq <= seq; m = j.q.s.Next(m.Seq + 1) {
		if m.Seq == seq {
			return m
		}
	}
	return nil
}

// Take implements deliver.JobSource.
func (j *jobConsumer) Take(a *deliver.Action, now int64) {
	job, _ := j.q.rules.Read(a.Message)
	a.Pending = j.sched.Take(&job, now).Pending
}

// Return implements deliver.JobSource.
func (j *jobConsumer) Return(seq, consumerSeq uint64) {
	j.unsent = append(j.unsent, jobs.Delivery{Seq: seq, ConsumerSeq: consumerSeq})
}

func (j *jobConsumer) submitReturns() {
	if unsent := j.unsent; len(unsent) > 0 {
		j.unsent = nil
		j.q.submit(&returnOp{j: j, unsent: unsent})
	}
}

// returnOp takes back deliveries that were recorded and could not be sent.
type returnOp struct {
	plan.OpBase
	j      *jobConsumer
	unsent []jobs.Delivery
}

// Plan implements plan.Op.
func (o *returnOp) Plan(p *plan.Planner) uint64 {
	if j := o.j; j.live() {
		for _, d := range o.unsent {
			j.sched.Return(d.Seq, d.ConsumerSeq, p.Now())
		}
		j.changed()
	}
	return o.j.q.st.DependsOn()
}

// Done implements plan.Op.
func (o *returnOp) Done(*plan.Planner) {}

// Fail implements plan.Op.
func (o *returnOp) Fail(bool) {}
