package jobqueue

import (
	"math"
	"math/rand/v2"

	"github.com/holdfast-mq/holdfast/ingress/deliver"
	"github.com/holdfast-mq/holdfast/ingress/internal/consumer"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/jobs"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/stats"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/timeline"
)

// jobConsumer runs the scheduler of one consumer of the queue. It implements consumer.Jobs, deliver.JobSource and
// jobs.Owner.
type jobConsumer struct {
	c     consumer.Handle   // its configuration and its place in the engine
	m     *deliver.Consumer // keeps the waiting pulls, and sends the deliveries
	pulls jobs.Pulls
	q     *Queue
	rows  *plan.JobRows
	sched *jobs.Scheduler

	workflowPulls jobs.WorkflowPulls
	repair        indexRepair
	release       taskRelease

	changedAt uint64 // the number of the last envelope that changes the scheduler
	unflushed bool   // it is in Queue.unflushed
	// Each is set while an operation of its kind waits for the planner.
	dispatching, ticking, indexing, reviewing bool

	counting bool // a step of continueCensus is scheduled

	readyAt  int64           // when the waiting pulls may get a job, or jobs.Never
	timer    int64           // as set in the group's timers
	peeked   jobs.Job        // the job that Peek has returned, for Take
	lastRead uint64          // the last argument of readMessage
	scanned  uint64          // the stream's last sequence at the last step through the backlog
	sampled  int             // in percent; see shouldSampleAck
	unsent   []jobs.Delivery // wait for submitReturns
	requeued []uint64        // jobs whose leases have ended, and wait for transferRequeued
	late     lateAcks
	nonASCII nonASCIIJobs
	dying    int // the size of the failure jobs that the current expireLeasesOp will store

	asciiHeaders  bool // the setting, as of the last dispatch
	warnedOfReply bool // see ackOp.rejectReply
}

func newJobConsumer(q *Queue, c consumer.Handle) *jobConsumer {
	j := &jobConsumer{c: c, m: c.Machine(), q: q, rows: q.s.JobRows(c.ID()), readyAt: jobs.Never}
	j.repair.j, j.release.j = j, j
	j.m.ServeJobs(j)
	return j
}

func (j *jobConsumer) env() jobs.Env {
	return jobs.Env{
		Rows: j.rows, Pool: j.q.g.indexPool(), Unique: j.q.unique, Owner: j, Rand: rand.Int64N, Expired: j.noteExpiry,
		Stopped: j.noteStopped, Spent: j.countDeath, Requeued: j.noteRequeued, Job: j.q.readJob,
		Pulls: j.pulls, WorkflowPulls: j.workflowPulls, Processes: j.q.g.Processes.of(j.q.st.Row.Account),
		Timeline: j.q.g.Clock.Timeline, Level13: func() bool { return j.q.g.hasLevel(timeline.Level) },
	}
}

func (j *jobConsumer) config() jobs.Config {
	cfg := j.m.Config()
	settings := j.c.Config().JobConsumer()
	window := cfg.MaxAckPending
	if window < 1 {
		window = deliver.DefaultMaxUnacked
	}
	return jobs.Config{
		AckWait: cfg.AckWait, MaxDeliver: cfg.MaxDeliver, MaxAckPending: window,
		RetryBase: settings.RetryBase, RetryMax: settings.RetryMax, TenantMaxRunning: settings.TenantMaxRunning,
		RateCount: settings.RateCount, RatePeriod: settings.RatePeriod, DeadLetter: j.q.deadLetter,
		KeyPriority:     j.q.keyPriority,
		TenantRateCount: settings.TenantRateCount, TenantRatePeriod: settings.TenantRatePeriod,
		SkipConsumerSeqs: max(j.q.s.Skipped.Last, j.q.steps.Fence()),
	}
}

// Configure implements consumer.Jobs.
func (j *jobConsumer) Configure() {
	j.sched.Configure(j.config())
	if j.sched.Reviewing() && j.q.g.Planner.Planning() && j.live() {
		j.written() // the review is stored with the settings that started it
	}
	j.continueReview()
	j.continueCensus()
	j.UpdateTimer()
}

// Create implements consumer.Jobs. It also takes the first step through the backlog.
func (j *jobConsumer) Create() {
	var first uint64
	if state := j.q.s.State(); state.Messages > 0 {
		first = state.FirstSeq
	}
	j.sched = jobs.Create(j.env(), j.config(), first)
	j.changed()
	j.indexStep()
}

// Load implements consumer.Jobs. It reads the applied rows.
func (j *jobConsumer) Load() {
	if j.sched != nil {
		j.sched.Close()
	}
	j.sched, _ = jobs.Load(j.env(), j.config()) // repair.afterLoad reads the error from the scheduler
	if j.sched.Info().Dead > 0 {
		j.q.withDead[j] = struct{}{}
	}
	j.release.loaded()
	j.repair.loaded()
	j.resume()
}

// continueBackgroundWork schedules the unfinished work that the scheduler's rows record, and sets the timer.
func (j *jobConsumer) resume() {
	j.continueIndexing()
	j.continueCensus()
	j.continueReview()
	j.UpdateTimer()
}

// Drop implements consumer.Jobs. It plans the deletion of the consumer's index. The jobs stay in the queue.
func (j *jobConsumer) Drop() {
	j.fenceRuns()
	j.sched.EndReplaced()
	j.removeReplaced()
	j.sched.ReportOrphans()
	j.changedAt = j.q.g.Planner.Tick()
	j.unflushed = false
	j.rows.DeleteRange(nil, []byte{math.MaxUint8})
	j.q.stats.changed()
	j.leaveJobs()
	j.q.failures.releaseWaiting()
	j.reviewPeers()
}

// Close implements consumer.Jobs.
func (j *jobConsumer) Close() {
	j.sched.Close()
	j.repair.close()
	delete(j.q.releasing, j)
	j.UpdateTimer()
}

// live reports whether operations may change the scheduler.
func (j *jobConsumer) live() bool {
	return !j.c.Gone() && j.q.live()
}

// checkScheduler starts a repair if the scheduler has found an inconsistent row. It must follow every call that has read
// the scheduler's rows.
func (j *jobConsumer) check() {
	if err := j.sched.Err(); err != nil {
		j.repair.fail(err)
	}
}

// recordChanges registers the scheduler with the forming envelope, so that Queue.Seal writes its changed rows. It must follow
// every call that may have changed the scheduler.
func (j *jobConsumer) written() {
	j.check()
	if j.unflushed || !j.sched.Dirty() {
		return
	}
	j.q.s.Touch()
	j.changedAt = j.q.g.Planner.Tick()
	j.unflushed = true
	j.q.unflushed = append(j.q.unflushed, j)
	j.q.stats.changed()
}

// recordAndDispatch is recordChanges for a change that may have made a job ready, or ended a lease. It also does the work
// that the scheduler's callbacks have left for later, and requests a dispatch.
func (j *jobConsumer) changed() {
	j.removeReplaced()
	j.passOnRequeued()
	j.q.failures.releaseWaiting()
	j.written()
	j.m.JobsChanged()
	j.c.Enqueue()
}

// UpdateTimer implements consumer.Jobs. The timer fires at the scheduler's deadline, such as the expiry of a lease, or when
// a waiting pull may get a job.
func (j *jobConsumer) UpdateTimer() {
	at := j.readyAt
	if !j.ticking {
		at = min(at, j.sched.Deadline())
	}
	if at == jobs.Never || j.c.Gone() {
		at = 0
	}
	if at != j.timer {
		j.timer = at
		j.q.g.Timers.Set(j, at)
	}
}

// Due implements leader.Timer.
func (j *jobConsumer) Due(now int64) {
	j.timer = 0
	if !j.live() {
		return
	}
	if j.readyAt <= now {
		j.readyAt = jobs.Never
		j.m.JobsChanged()
		j.c.Enqueue()
	}
	if j.sched.Deadline() <= now && !j.ticking {
		j.ticking = true
		j.q.submitTask(&tickOp{j: j})
	}
	j.UpdateTimer()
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
	j.ticking = false
	j.dying = 0
	o.died = nil
	if j.live() {
		o.died = j.sched.Tick(nil, p.Now())
		for _, d := range o.died {
			j.markDead(d.Seq)
			j.q.died(d.Seq, false)
		}
		j.changed()
		j.c.Run(nil) // updates the timers, also those of the pulls that Tick has ended
	}
	return j.q.st.DependsOn()
}

// Done implements plan.Op.
func (o *tickOp) Done(*plan.Planner) {
	for _, d := range o.died {
		o.j.c.Advise(&deliver.Action{Kind: deliver.ActMaxDeliver, Seq: d.Seq, Delivered: d.Deliveries})
	}
	if len(o.died) > 0 {
		o.j.q.notifyDead()
	}
}

// Fail implements plan.Op.
func (o *tickOp) Fail(bool) {}

// noteExpiry implements jobs.Env.Expired.
func (j *jobConsumer) noteExpiry(seq uint64, reason jobs.Reason, text string) {
	j.q.stats.countJob(seq, stats.Failed, 0)
	text = j.explainSilence(seq, text)
	if j.q.history.On() {
		j.q.history.AddError(seq, reason.String(), text)
	}
}

// noteStopped implements jobs.Env.Stopped.
func (j *jobConsumer) noteStopped(seq uint64) {
	j.q.workflows.stopped(seq)
	j.q.failures.noteStopped(seq)
}

// chargeFailureJob implements jobs.Env.Spent. It adds up the failure jobs of the jobs that die in one expireLeasesOp, and
// reports whether they have used up its budget.
func (j *jobConsumer) countDeath(seq uint64) bool {
	j.dying += j.q.failures.sizeFor(seq)
	return j.dying >= plan.StepBytes
}
