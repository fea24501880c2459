package jobqueue

import (
	"math"
	"math/rand/v2"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/stats"
	"github.com/holdfast-mq/holdfast/ingress/jobs/tenants"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/consumer"
	"github.com/holdfast-mq/holdfast/ingress/stream/deliver"
)

// jobConsumer runs the scheduler of one consumer of the queue. It implements consumer.Jobs, deliver.JobSource and
// jobs.Owner.
type jobConsumer struct {
	handle    consumer.Handle   // its configuration and its place in the engine
	delivery  *deliver.Consumer // keeps the waiting pulls, and sends the deliveries
	pulls     jobs.Pulls
	queue     *Queue
	rows      *plan.JobRows
	scheduler *jobs.Scheduler
	tenants   tenants.View

	workflowPulls jobs.WorkflowPulls
	repair        indexRepair
	handover      taskHandover

	changedInEnvelope uint64 // the number of the last envelope that changes the scheduler
	unflushed         bool   // it is in Queue.unflushed
	// Each is set while an operation of its kind waits for the planner, so that no second one is submitted.
	dispatchOpPending, expireOpPending, indexOpPending, reviewOpPending bool

	censusStepPending bool // a step of continueCensus is scheduled

	readyAt            int64           // when the waiting pulls may get a job, or jobs.Never
	timer              int64           // as set in the group's timers
	peeked             jobs.Job        // the job that Peek has returned, for Take
	lastRead           uint64          // the last argument of readMessage
	lastSeqAtIndexStep uint64          // the stream's last sequence at the last step through the backlog
	sampleCredit       int             // in percent; see countAckForSampling
	unsent             []jobs.Delivery // wait for submitReturns
	requeued           []uint64        // jobs whose leases have ended, and wait for transferRequeued
	lateAcks           lateAcks
	nonASCII           nonASCIIJobs
	failureJobBytes    int // the size of the failure jobs that the current expireLeasesOp will store

	asciiHeaders    bool // the setting, as of the last dispatch
	readsDefaultIDs bool // a pull has asked for default IDs
	warnedOfReply   bool // see ackOp.rejectReply
}

func newJobConsumer(q *Queue, c consumer.Handle) *jobConsumer {
	j := &jobConsumer{handle: c, delivery: c.Delivery(), queue: q, rows: q.planned.JobRows(c.ID()), readyAt: jobs.Never}
	j.repair.consumer, j.handover.consumer = j, j
	j.delivery.ServeJobs(j)
	return j
}

func (j *jobConsumer) schedulerEnv() jobs.Env {
	j.tenants = tenants.View{Store: j.queue.tenants, Service: serviceOf(j.handle.Config())}
	return jobs.Env{
		Rows: j.rows, Pool: j.queue.group.indexPool(), Unique: j.queue.unique, Owner: j, Rand: rand.Int64N,
		Expired: j.noteExpiry, Stopped: j.noteStopped, MustStopAfterDeath: j.chargeFailureJob, Requeued: j.noteRequeued,
		Job: j.queue.readJob, Pulls: j.pulls, WorkflowPulls: j.workflowPulls, Tenants: &j.tenants,
		Processes: j.queue.group.Processes.forAccount(j.queue.stream.Row.Account),
		Timeline:  j.queue.group.Clock.Timeline, Values: consumerValues{j.queue.limits.store, j},
	}
}

func (j *jobConsumer) schedulerConfig() jobs.Config {
	cfg := j.delivery.Config()
	settings := j.handle.Config().JobConsumer()
	burst, tenantBurst := j.handle.Config().JobBursts()
	window := cfg.MaxAckPending
	if window < 1 {
		window = deliver.DefaultMaxUnacked
	}
	return jobs.Config{
		AckWait: cfg.AckWait, MaxDeliver: cfg.MaxDeliver, MaxAckPending: window,
		RetryBase: settings.RetryBase, RetryMax: settings.RetryMax, TenantMaxRunning: settings.TenantMaxRunning,
		RateCount: settings.RateCount, RatePeriod: settings.RatePeriod, DeadLetter: j.queue.hasDeadLetterStream,
		KeyPriority:     j.queue.keyPriority,
		TenantRateCount: settings.TenantRateCount, TenantRatePeriod: settings.TenantRatePeriod,
		Burst: burst, TenantBurst: tenantBurst,
		SkipConsumerSeqs: max(j.queue.planned.Skipped.Last, j.queue.steps.ConsumerSeqFloor()),
	}
}

// Configure implements consumer.Jobs.
func (j *jobConsumer) Configure() {
	j.scheduler.Configure(j.schedulerConfig())
	if j.scheduler.Reviewing() && j.queue.group.Planner.Planning() && j.canChange() {
		j.recordChanges() // the review is stored with the settings that started it
	}
	j.continueReview()
	j.continueCensus()
	j.UpdateTimer()
}

// Create implements consumer.Jobs. It also takes the first step through the backlog.
func (j *jobConsumer) Create() {
	var first uint64
	if state := j.queue.planned.State(); state.Messages > 0 {
		first = state.FirstSeq
	}
	j.scheduler = jobs.Create(j.schedulerEnv(), j.schedulerConfig(), first)
	j.recordAndRequestDispatch()
	j.indexStep()
}

// Load implements consumer.Jobs. It reads the applied rows.
func (j *jobConsumer) Load() {
	if j.scheduler != nil {
		j.scheduler.Close()
	}
	j.scheduler, _ = jobs.Load(j.schedulerEnv(), j.schedulerConfig()) // repair.afterLoad reads the error from the scheduler
	if j.scheduler.Info().Dead > 0 {
		j.queue.withDead[j] = struct{}{}
	}
	j.handover.afterLoad()
	j.repair.afterLoad()
	j.continueBackgroundWork()
}

// continueBackgroundWork schedules the unfinished work that the scheduler's rows record, and sets the timer.
func (j *jobConsumer) continueBackgroundWork() {
	j.continueIndexing()
	j.continueCensus()
	j.continueReview()
	j.UpdateTimer()
}

// Drop implements consumer.Jobs. It plans the deletion of the consumer's index. The jobs stay in the queue.
func (j *jobConsumer) Drop() {
	j.reserveConsumerSeqs() // so that a successor's leases cannot be mistaken for this consumer's

	// Settle the running jobs that a successor must not run again: those that were replaced, or have left the stream.
	j.scheduler.QueueReplacedForRemoval()
	j.removeReplaced()
	j.scheduler.ReportGoneJobs()

	// Delete the index, and keep Queue.Seal from writing the scheduler's rows again.
	j.changedInEnvelope = j.queue.group.openEnvelope()
	j.unflushed = false
	j.rows.DeleteRange(nil, []byte{math.MaxUint8})
	j.queue.stats.scheduleSave()

	// Let the remaining consumers index this consumer's jobs, and start the failure jobs and parked jobs that waited for it.
	j.reassignJobs()
	j.queue.releaseUnblocked()
	j.reviewPeers()
	if j.queue.limits.store.Any() { // its leases no longer count
		j.queue.limits.notify((*jobs.Scheduler).LimitsChanged)
	}
}

// Close implements consumer.Jobs.
func (j *jobConsumer) Close() {
	j.scheduler.Close()
	j.repair.close()
	delete(j.queue.handingOver, j)
	j.UpdateTimer()
}

// canChange reports whether operations may change the scheduler.
func (j *jobConsumer) canChange() bool {
	return !j.handle.Gone() && j.queue.canChange()
}

// repairIfInconsistent starts a repair if the scheduler has found an inconsistent row. It must follow every call that has
// read the scheduler's rows.
func (j *jobConsumer) repairIfInconsistent() {
	if err := j.scheduler.Err(); err != nil {
		j.repair.reportFault(err)
	}
}

// recordChanges registers the scheduler with the open envelope, so that Queue.Seal writes its changed rows. It must
// follow every call that may have changed the scheduler.
func (j *jobConsumer) recordChanges() {
	j.repairIfInconsistent()
	if j.unflushed || !j.scheduler.Dirty() {
		return
	}
	j.queue.planned.Touch()
	j.changedInEnvelope = j.queue.group.openEnvelope()
	j.unflushed = true
	j.queue.unflushed = append(j.queue.unflushed, j)
	j.queue.stats.scheduleSave()
}

// recordAndRequestDispatch is recordChanges for a change that may have made a job ready, or ended a lease. It also does the
// work that the scheduler's callbacks have left for later, and calls requestDispatch.
func (j *jobConsumer) recordAndRequestDispatch() {
	j.removeReplaced()
	j.transferRequeued()
	j.queue.releaseUnblocked()
	j.recordChanges()
	j.requestDispatch()
}

// requestDispatch puts the consumer in line for consumer.Scheduler.WakeReady, which calls Dispatch later if pulls wait.
func (j *jobConsumer) requestDispatch() {
	j.delivery.JobsChanged()
	j.handle.QueueForTurn()
}

// noTimer is the time that cancels a timer of the group.
const noTimer = 0

// UpdateTimer implements consumer.Jobs. The timer fires at the scheduler's deadline, such as the expiry of a lease, or when
// a waiting pull may get a job.
func (j *jobConsumer) UpdateTimer() {
	at := j.readyAt
	if !j.expireOpPending {
		at = min(at, j.scheduler.Deadline())
	}
	if at == jobs.Never || j.handle.Gone() {
		at = noTimer
	}
	if at != j.timer {
		j.timer = at
		j.queue.group.Timers.Set(j, at)
	}
}

// Due implements leader.Timer.
func (j *jobConsumer) Due(now int64) {
	j.timer = noTimer
	if !j.canChange() {
		return
	}
	if j.readyAt <= now {
		j.readyAt = jobs.Never
		j.requestDispatch()
	}
	if j.scheduler.Deadline() <= now && !j.expireOpPending {
		j.expireOpPending = true
		j.queue.submitBackgroundOp(&expireLeasesOp{consumer: j})
	}
	j.UpdateTimer()
}

// expireLeasesOp ends the leases that have expired.
type expireLeasesOp struct {
	plan.OpBase
	consumer *jobConsumer
	died     []jobs.DeadJob
}

// Plan implements plan.Op.
func (o *expireLeasesOp) Plan(p *plan.Planner) uint64 {
	j := o.consumer
	j.expireOpPending = false
	j.failureJobBytes = 0
	o.died = nil
	if j.canChange() {
		o.died = j.scheduler.ProcessDue(nil, p.Now())
		for _, d := range o.died {
			j.noteDeath(d.Seq)
			j.queue.processDeath(d.Seq, deathMarks{})
		}
		j.recordAndRequestDispatch()
		j.handle.ExecuteActions(nil) // updates the timers, also those of the pulls that ProcessDue has ended
	}
	return j.queue.stream.DependsOn()
}

// Done implements plan.Op.
func (o *expireLeasesOp) Done(*plan.Planner) {
	for _, d := range o.died {
		o.consumer.handle.Advise(&deliver.Action{Kind: deliver.ActMaxDeliver, Seq: d.Seq, Delivered: d.Deliveries})
	}
	if len(o.died) > 0 {
		o.consumer.queue.startMovingDead()
	}
}

// Fail implements plan.Op.
func (o *expireLeasesOp) Fail(bool) {}

// noteExpiry implements jobs.Env.Expired.
func (j *jobConsumer) noteExpiry(seq uint64, reason jobs.Reason, text string) {
	j.queue.stats.countJob(seq, stats.Failed, 0)
	text = j.explainExpiry(seq, text)
	if j.queue.history.On() {
		j.queue.history.AddError(seq, reason.String(), text)
	}
}

// noteStopped implements jobs.Env.Stopped.
func (j *jobConsumer) noteStopped(seq uint64) {
	j.queue.batches.noteStopped(seq)
	j.queue.failures.noteStopped(seq)
	j.queue.kept.noteStopped(seq)
}

// chargeFailureJob implements jobs.Env.MustStopAfterDeath. It adds up the failure jobs of the jobs that die in one
// expireLeasesOp, and reports whether they have used up its budget.
func (j *jobConsumer) chargeFailureJob(seq uint64) bool {
	j.failureJobBytes += j.queue.failures.failureJobSize(seq)
	return j.failureJobBytes >= plan.StepBytes
}
