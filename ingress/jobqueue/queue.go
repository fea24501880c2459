package jobqueue

import (
	"github.com/holdfast-mq/holdfast/ingress/jobqueue/control"
	"github.com/holdfast-mq/holdfast/ingress/jobqueue/deadletter"
	"github.com/holdfast-mq/holdfast/ingress/jobqueue/history"
	"github.com/holdfast-mq/holdfast/ingress/jobqueue/saved"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/defaultid"
	"github.com/holdfast-mq/holdfast/ingress/jobs/journal"
	"github.com/holdfast-mq/holdfast/ingress/jobs/kept"
	"github.com/holdfast-mq/holdfast/ingress/jobs/labelindex"
	"github.com/holdfast-mq/holdfast/ingress/jobs/late"
	"github.com/holdfast-mq/holdfast/ingress/jobs/options"
	"github.com/holdfast-mq/holdfast/ingress/jobs/restored"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jobs/stats"
	"github.com/holdfast-mq/holdfast/ingress/jobs/steps"
	"github.com/holdfast-mq/holdfast/ingress/jobs/tasklimits"
	"github.com/holdfast-mq/holdfast/ingress/jobs/tenants"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/consumer"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Queue is one loaded job queue for one leadership term. It implements plan.Indexer. The engine has a nil Queue for a stream
// that is not a job queue: Call then rejects requests, and the lifecycle methods do nothing.
type Queue struct {
	group     *Group
	stream    *leader.Stream // the stream's configuration and its place in the engine
	planned   *plan.Stream   // its messages, including the changes that are not committed yet
	rows      *plan.JobRows  // the rows of the queue itself; each consumer has its own
	consumers *consumer.Set
	sender    consumer.Sender

	rules       jobs.Rules
	unique      jobs.Unique // unique names and IDs
	labels      labelindex.Index
	tenants     *tenants.Store
	limits      taskLimits
	options     *options.Store
	ids         *defaultid.Rule
	steps       *steps.Store
	journals    *journal.Store
	suspensions suspensions
	history     *history.Queue
	quota       *saved.Gate
	deadLetters *deadletter.Queue
	control     *control.Queue
	batches     *batchCoordinator
	failures    *failures
	kept        *keptJobs
	late        *lateFirings
	removals    *removals
	outputs     *outputs
	enqueues    Enqueues
	digests     *digests
	stats       recorder
	restore     restored.State

	hasDeadLetterStream bool   // a dead-letter stream is set
	keyPriority         bool   // see jobs.Config
	deadWaitingFor      string // why dead jobs are not being moved to that stream, or ""
	loading             bool   // no consumer may change: they share keys, and not all are loaded or caught up
	replacedSince       int64  // passes the start of a debounce series from replacer.Replace to Stored; otherwise 0
	tenantsChangedIn    uint64 // the number of the last envelope that changes the settings of a tenant

	unflushed     []*jobConsumer            // changed by the open envelope
	withDead      map[*jobConsumer]struct{} // may have dead jobs
	handingOver   map[*jobConsumer]struct{} // services with a taskHandover in progress
	unplannedAcks int                       // acks that wait for the planner
}

// Open returns the Queue of a stream whose description is loaded, or nil if it is not a job queue. The caller then calls
// Configure, and loads the consumers.
func (g *Group) Open(st *leader.Stream, consumers *consumer.Set, out consumer.Sender) *Queue {
	settings := st.Config().JobQueue()
	s := st.Plan()
	if settings == nil || s == nil {
		return nil
	}
	q := &Queue{
		group: g, stream: st, planned: s, consumers: consumers, sender: out, withDead: make(map[*jobConsumer]struct{}),
		handingOver: make(map[*jobConsumer]struct{}),
		rules:       jobs.Rules{KeyFromSubject: settings.KeyFromSubject, TenantToken: settings.TenantToken},
	}
	s.SetIndexer(q)
	q.stats.queue = q
	q.enqueues = Enqueues{queue: q, period: enqueuePeriod, listKind: rowkind.EnqueuePeriods, kind: rowkind.Enqueue}
	rows := s.JobRows(wholeQueue)
	rows.Filter(rowkind.Unique)
	rows.Filter(rowkind.Enqueue)
	rows.Filter(rowkind.JournalHead)
	q.rows = rows
	q.unique.Rows, q.labels.Rows = rows, rows
	q.tenants = tenants.Load(rows)
	q.limits = taskLimits{queue: q, store: tasklimits.Load(rows)}
	q.options = options.Load(rows, st.Config)
	q.ids = defaultid.Load(rows)
	q.loadRestore()
	q.journals = journal.Load(rows)
	q.suspensions.queue = q
	q.digests = newDigests(q)
	q.journals.UseTimeline(g.Clock.Timeline)
	q.steps = steps.Load(q.rows, g.Features.Current)
	q.history = history.New(g.cfg.History, st, q.rules, out.MaxPayload)
	q.failures = newFailures(q)
	q.late = &lateFirings{queue: q, store: late.Load(rows)}
	q.kept = &keptJobs{queue: q, store: kept.Load(rows)}
	stores := deadletter.Stores{Journals: q.journals, Failures: q.failures.links, Kept: q.kept.store, IDs: q.ids}
	q.deadLetters = deadletter.New(st, g.cfg.Streams, deadJobs{q}, stores, out.MaxPayload)
	q.batches = newBatchCoordinator(q)
	q.outputs = newOutputs(q)
	q.removals = newRemovals(q)
	q.control = control.New(control.Env{
		Stream: st, Rules: q.rules, Index: controlIndex{q}, History: q.history, Waits: g.waits, Batches: q.batches.set,
		Steps: q.steps, Journals: q.journals, MaxPayload: out.MaxPayload, Letters: q.deadLetters, Output: q.outputs.store,
		IDs: q.ids, Removals: q.removals, Limits: &q.limits, MarkErased: g.cfg.MarkErased,
	})
	st.ExpireJob, consumers.DeclareFailureTasks = q.expireJob, q.failures.declareTasks
	consumers.DeclareOptions, consumers.CheckFilters = q.declareOptions, q.limits.checkFilters
	consumers.NewJobs = func(c consumer.Handle) consumer.Jobs { return newJobConsumer(q, c) }
	return q
}

// Configure applies the stream's planned configuration, and adds the rules of jobs to its new publish.Target.
func (q *Queue) Configure() {
	if q == nil || q.stream.Plan() == nil {
		return
	}
	q.history.Configure()
	q.batches.applyConfig()
	q.stream.Target.UseJobs(&publishHook{replacer{q}, members{q.batches}})
	namer := stats.NewNamer(q.stream.Config().Subjects, q.stream.Config().JobQueue())
	q.stats.table.SetNamer(namer)
	q.limits.store.SetNamer(namer)
	deadLetter := q.deadLetters.TargetName() != ""
	keyPriority := q.stream.Config().JobQueue().KeyPriority
	if deadLetter != q.hasDeadLetterStream || keyPriority != q.keyPriority {
		q.hasDeadLetterStream, q.keyPriority = deadLetter, keyPriority
		for j := range q.allConsumers {
			j.Configure()
		}
	}
}

// SetUnloaded records how many consumers are not loaded yet. Once all are loaded, the queue's background work continues.
func (q *Queue) SetUnloaded(consumers int) {
	if q == nil {
		return
	}
	q.loading = consumers > 0 || q.MustCatchUp()
	if q.loading {
		return
	}
	for j := range q.allConsumers {
		j.continueBackgroundWork()
	}
	verifyCounts(q)
	q.removals.continueWork()
	q.batches.scheduleNextStep()
	q.kept.schedulePoll(0)
	q.outputs.sweeper.schedulePoll(0)
	q.enqueues.updateTimer()
	q.digests.ids.updateTimer()
	q.late.wake()
	q.stats.depth = q.sumJobCounts()
	q.group.Post(q.startMovingDead)
}

// Reload discards the planned state of the jobs, after the plan was rebuilt and the consumers were restored.
func (q *Queue) Reload() {
	if q == nil {
		return
	}
	q.unflushed = nil
	q.labels.Reload()
	q.tenants.Reload()
	q.limits.store.Reload()
	q.options.Reload()
	q.ids.Reload()
	q.loadRestore()
	q.steps.Reload()
	q.journals.Reload()
	q.history.Reload()
	q.failures.reload()
	q.kept.reload()
	q.outputs.reload()
	q.late.reload()
	q.deadLetters.Reload()
	q.control.Rebuilt()
	q.batches.reload()
	q.removals.reload()
	tenantsChangedIn := q.tenantsChangedIn // schedulers keep copies of the limits of their busy tenants
	q.tenantsChangedIn = 0
	for j := range q.allConsumers {
		if max(j.changedInEnvelope, tenantsChangedIn) > q.group.Planner.AppliedEnvelope() { // its last change has failed
			j.changedInEnvelope, j.unflushed = 0, false
			j.delivery.UndoJobs()
			j.Load()
			j.handle.ExecuteActions(nil)
		}
	}
}

// Leave ends the waiting requests when this node stops serving the queue.
func (q *Queue) Leave() {
	if q != nil {
		q.control.Leave()
	}
}

// Delete ends the waiting requests and the timers of a queue that is being deleted.
func (q *Queue) Delete() {
	if q != nil {
		q.control.Deleted()
		q.Detach()
	}
}

// Detach stops the timers of a queue that has moved to another group.
func (q *Queue) Detach() {
	if q != nil {
		q.group.Timers.Set(q.batches, noTimer)
		q.group.Timers.Set(&q.enqueues, noTimer)
		q.group.Timers.Set(&q.digests.ids, noTimer)
		q.group.Timers.Set(q.kept, noTimer)
		q.group.Timers.Set(&q.removals.sweeper, noTimer)
		q.group.Timers.Set(&q.outputs.sweeper, noTimer)
		q.group.Timers.Set(q.late, noTimer)
		q.stats.cancelSave()
		for j := range q.allConsumers {
			j.repair.close()
		}
	}
}

// allConsumers iterates over the queue's consumers, including those whose removal is planned.
func (q *Queue) allConsumers(yield func(*jobConsumer) bool) {
	q.consumers.EachJobs(func(j consumer.Jobs) bool { return yield(j.(*jobConsumer)) }) //nolint:errcheck // see Open
}

// consumerOf returns the consumer that takes new jobs of a subject, or nil. For a stored job, use consumerWithJob.
func (q *Queue) consumerOf(subject string) *jobConsumer {
	j, _ := q.consumers.JobsOf(subject).(*jobConsumer)
	return j
}

// canChange reports whether operations may change the queue.
func (q *Queue) canChange() bool { return !q.loading && !q.stream.Gone && q.stream.Plan() != nil }

// wholeQueue is the consumer ID under which plan.Stream.JobRows keeps the rows that belong to no consumer.
const wholeQueue = 0

// plannedMessage returns the message seq of the planned state, or nil if it is not in the queue.
func (q *Queue) plannedMessage(seq uint64) *record.Message { return q.planned.Planned(seq) }

// plannerLane returns the planner's lane for the operations on the jobs. Publishes use the stream's ID and these use its
// complement, so that workers do not wait behind a flood of publishes.
func (q *Queue) plannerLane() record.StreamID { return ^q.stream.Row.ID }

// submitOp passes an operation on the jobs to the planner.
func (q *Queue) submitOp(op plan.Op) {
	op.Base().Lane = q.plannerLane()
	q.group.Submit(op)
}

// submitBackgroundOp is submitOp for a step of the queue's background work, which waits while the stream is paused.
func (q *Queue) submitBackgroundOp(op plan.Op) {
	op.Base().Lane = q.plannerLane()
	if !q.stream.Postpone(op) {
		q.group.Submit(op)
	}
}

// now returns the cluster time, which stands still during a turn of the engine.
func (q *Queue) now() int64 { return q.group.Clock.Now() }

func (q *Queue) scheduleRows() jobs.Schedules { return jobs.Schedules{Rows: q.rows} }
