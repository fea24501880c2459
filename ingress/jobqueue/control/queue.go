package control

import (
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jobqueue/deadletter"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/batches"
	"github.com/holdfast-mq/holdfast/ingress/jobs/defaultid"
	"github.com/holdfast-mq/holdfast/ingress/jobs/erasure"
	"github.com/holdfast-mq/holdfast/ingress/jobs/journal"
	"github.com/holdfast-mq/holdfast/ingress/jobs/mailbox"
	"github.com/holdfast-mq/holdfast/ingress/jobs/output"
	"github.com/holdfast-mq/holdfast/ingress/jobs/steps"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Index reads and changes the planned state of a queue's stored jobs, across all of its consumers.
type Index interface {
	// Describe adds the state of a job to an info that History.Describe has filled in.
	Describe(info *jsapi.JobInfo, job *jobs.Job)
	// Find returns the jobs in a state in no order, or false if the stream must be read for that.
	Find(state jsapi.JobState) (seqs []uint64, ok bool)
	// Counts returns the number of jobs in each state, or false if some are not indexed.
	Counts() (counts map[jsapi.JobState]uint64, ok bool)
	// Paused reports whether the queue has consumers, and all are paused.
	Paused() bool
	// HasLetters reports whether the queue names a dead-letter stream.
	HasLetters() bool
	// MovesDead reports whether a job that has died is about to move to the dead-letter stream.
	MovesDead() bool
	// Upcoming returns up to limit ready jobs in their probable order: those of a tenant, or of all if it is empty.
	Upcoming(tenant string, limit int) []uint64
	// NextRetry, NextTenant and ActiveTenants combine the methods of jobs.Scheduler for all consumers.
	NextRetry(from uint64) (seq uint64, retry bool)
	NextTenant(after jobs.Name) (tenant jobs.Name, ok bool)
	ActiveTenants() (tenants []jobs.Name, complete bool)
	// Move changes the due time of a waiting job. It returns false while the job's consumer has not indexed it. at is
	// the wall-clock time that the request named, or 0 if it named a delay. wait is the one of a suspended workflow's
	// waits that moves, and nil for any other job.
	Move(subject string, job *jobs.Job, wait *jsapi.JobWait, due, at int64) bool
	// PostponeIfEarly delays a job that a correction of the clock has made due too early, and reports whether it did.
	PostponeIfEarly(m *record.Message) bool
	// LeaseEnd returns when the lease of a job expires, or 0 if it has none. A removed job has one until its worker stops.
	LeaseEnd(seq uint64) int64
	// Stopping returns the removed jobs from a sequence on that still have a lease.
	Stopping(from uint64) []uint64
	// Cancel removes a job, and notifies its worker.
	Cancel(subject string, seq uint64)
	// Finish removes a job that is not running as done.
	Finish(seq uint64, result []byte, byHand string)
	// ReplaceResult stores the result in the info of a done job in the job's record and in its batch.
	ReplaceResult(info *jsapi.JobInfo)
	// Admit returns an error if a quota keeps a job from receiving a signal or message now.
	Admit(seq uint64, req *jsapi.JobSignalRequest) *jsapi.Error
	// Signal stores a signal that a job does not have, and ends the job's wait for it. The error names a limit.
	Signal(m *record.Message, signal steps.Signal) error
	// Send is Signal for a message whose ID the job has not seen.
	Send(m *record.Message, topic, id string, value []byte) error
	// Answer is Signal for the answer to an open ask.
	Answer(m *record.Message, id string, value []byte) error
	// Remember adds the ID of a request to a job's mailbox, if the queue can keep it. It checks no quota, but
	// HasSpaceToRemember does.
	Remember(seq uint64, id string)
	HasSpaceToRemember(seq uint64) bool
	// Forget makes a workflow that is not running repeat a step.
	Forget(m *record.Message, step string)
	// CancelBatch starts to cancel the members of a batch.
	CancelBatch(name jobs.Name)
	// CancelTree is CancelBatch for their descendants too, and CancelChildren for the descendants of one job.
	CancelTree(name jobs.Name)
	CancelChildren(seq uint64)
	// CancelKept keeps a redrive or an undo from resuming a job that has left the queue.
	CancelKept(seq uint64)
	// DescribeRelatives completes the info of a job. m is nil if the job has ended.
	DescribeRelatives(info *jsapi.JobInfo, m *record.Message)
	// Skip counts a dead job that has left the queue as done, and starts to redrive the jobs that died because of it.
	Skip(seq uint64, id jobs.Name, links jobs.Links, result []byte)
	// ListTenants lists the tenants above a name. DescribeTenant returns one, and TenantDefaults what it inherits.
	ListTenants(after jobs.Name) TenantList
	DescribeTenant(tenant string) jsapi.TenantInfo
	TenantDefaults() *jsapi.TenantSettings
	// CountBlocked takes a step of counting the blocked jobs of the tenants, and reports whether it was the last.
	CountBlocked() bool
	// Discard is Cancel without a failure job.
	Discard(subject string, seq uint64)
	// EraseRemains removes what the queue keeps of a job that has left it, and returns about how many bytes that took.
	EraseRemains(job *jsapi.JobInfo) (bytes uint64)
	// EraseMessageIDs frees the IDs of the messages to a tenant's digests.
	EraseMessageIDs(tenant string)
}

// History holds the planned records, errors and progress of a queue's jobs. See history.Queue for the methods.
type History interface {
	On() bool
	Plan() *plan.Stream
	Describe(info *jsapi.JobInfo, m *record.Message)
	Record(seq uint64) *jsapi.JobInfo
	Receipts(seq uint64) mailbox.Receipts
	RecordIf(seq uint64, state jsapi.JobState) *jsapi.JobInfo
	Tenants() (tenants []string, complete bool)
	SeqOfID(id jobs.Name) uint64
	Outcome(seq uint64, id jobs.Name) *jsapi.JobInfo
	Latest(seq uint64) uint64
	Stream() *leader.Stream
	Message(seq uint64) *record.Message
	CheckErasable() *jsapi.Error
	Erase(m *record.Message) (ownJob bool)
	EraseID(seq uint64, id jobs.Name)
	EraseIDsOf(tenant string)
	DependsOn() uint64
}

// Env connects a Queue to its stream and its group.
type Env struct {
	Stream   *leader.Stream
	Rules    jobs.Rules
	Index    Index
	History  History
	Removals Removals
	Limits   Limits
	Letters  *deadletter.Queue
	// Batches is only read.
	Batches *batches.Set
	// Steps and Output are only read, and so is Journals, except for the entries that replace a result.
	Steps    *steps.Store
	Journals *journal.Store
	Output   *output.Store
	IDs      *defaultid.Rule
	// MaxPayload returns the account's largest message in bytes.
	MaxPayload func() int
	Waits      *Waits
	// MarkErased stores the marks of an erasure, and calls then in a later turn. If it fails, it rejects the call instead.
	MarkErased func(queue *leader.Stream, keys []erasure.Key, call *api.Call, then func())
}

// Queue serves the requests about one loaded job queue for one leadership term.
type Queue struct {
	env    Env
	stream *leader.Stream

	waits     map[watched]map[*infoOp]struct{}
	waiting   int       // the number of requests in waits
	epoch     int       // see jobKey
	woken     []*infoOp // to be planned again in the next turn
	ending    *jobOp    // the operation that is removing its job right now; Ended gives it the final info
	schedules unlistedSchedules
	rebuilds  int // counts the calls of Rebuilt

	outputChanges outputChanges
	secondPasses  map[*secondPassOp]struct{} // from their first step until their reply
}

// New returns the Queue of a stream.
func New(env Env) *Queue {
	return &Queue{
		env: env, stream: env.Stream, waits: make(map[watched]map[*infoOp]struct{}), epoch: env.Waits.newEpoch(),
		secondPasses: make(map[*secondPassOp]struct{}),
	}
}

// Rebuilt is called when the planned state has been discarded.
func (q *Queue) Rebuilt() {
	q.rebuilds++
	q.outputChanges = outputChanges{}
	q.epoch = q.env.Waits.newEpoch()
}

func (q *Queue) keyOf(seq uint64) jobKey { return jobKey{q.epoch, seq} }

// ErrNotAQueue is the reply to a JOB request about any other stream.
func ErrNotAQueue(stream string) *jsapi.Error {
	return badRequest("stream %q is not a job queue, which is created with the metadata %s=true", stream, jsapi.MetaJobs)
}

// Call serves a JOB request. age is the time since the request arrived.
func (q *Queue) Call(call *api.Call, age time.Duration) {
	var err *jsapi.Error
	switch call.Req.Verb {
	case jsapi.VerbJobInfo:
		err = q.getInfo(call, age)
	case jsapi.VerbJobSchedule:
		err = q.changeSchedule(call)
	case jsapi.VerbJobList:
		err = q.listJobs(call)
	case jsapi.VerbJobSearch:
		err = q.searchJobs(call)
	case jsapi.VerbJobBulk:
		err = q.changeInBulk(call)
	case jsapi.VerbJobCancel:
		err = q.cancelJob(call)
	case jsapi.VerbJobSignal:
		err = q.signalJob(call)
	case jsapi.VerbJobForget:
		err = q.forgetStep(call)
	case jsapi.VerbJobResults:
		err = q.getResults(call)
	case jsapi.VerbJobErase:
		err = q.eraseJob(call)
	case jsapi.VerbJobUndo:
		err = q.undoRemovals(call)
	case jsapi.VerbJobSkip:
		err = q.skipJob(call)
	case jsapi.VerbJobFinish:
		err = q.finishJob(call)
	default:
		err = q.runJob(call)
	}
	if err != nil {
		call.Error(err)
	}
}

func badRequest(format string, args ...any) *jsapi.Error {
	return jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf(format, args...))
}

// submitRead submits an operation that changes nothing. It uses the planner lane of the workers' replies, so that it
// does not queue behind publishes. Unlike leader.Stream.SubmitCall it keeps the call's check that this node still
// leads, because a deposed leader would read stale state.
func (q *Queue) submitRead(op plan.Op, call *api.Call) *jsapi.Error {
	b := op.Base()
	b.Lane = ^q.stream.Row.ID
	b.Size = len(call.Body) + plan.EventOverhead
	b.Query = true
	if !q.stream.Group.Planner.AdmitOp(b, jsapi.DefaultPrefix) {
		return jsapi.NewError(jsapi.CodeStreamTooManyRequests)
	}
	q.stream.Group.Submit(op)
	return nil
}

// planned returns the planned state of the queue, or nil if the queue is being deleted.
func (q *Queue) planned() *plan.Stream {
	if q.stream.Gone {
		return nil
	}
	return q.stream.Plan()
}

// describeJob returns the info of a stored job or schedule.
func (q *Queue) describeJob(s *plan.Stream, m *record.Message) *jsapi.JobInfo {
	info := new(jsapi.JobInfo)
	q.env.History.Describe(info, m)
	if job, ok := q.env.Rules.Read(m); ok {
		q.env.Index.Describe(info, &job)
		info.ClockOffset = time.Duration(s.Timeline().Ahead())
		if !info.Due.IsZero() {
			info.Due = info.Due.Add(-info.ClockOffset)
		}
	} else {
		publish.DescribeSchedule(info, s, m, q.stream.Group.Clock.Now())
	}
	return info
}

// describeInDetail is describeJob with the checkpoint, the signals and the open asks.
func (o *jobOp) describeInDetail(m *record.Message) *jsapi.JobInfo {
	q := o.queue
	info := q.describeJob(q.planned(), m)
	if o.shownSignal != nil {
		q.env.Steps.Details(info, q.env.Steps.Named(m.Seq, *o.shownSignal))
	} else {
		q.env.Steps.Details(info, q.env.Steps.Signals(m.Seq))
	}
	q.addAsks(info)
	return info
}

// addAsks adds the open asks to the info of a job, unless that has ended.
func (q *Queue) addAsks(info *jsapi.JobInfo) {
	if info.Journal != nil && !info.State.Final() {
		info.Asks = q.env.Journals.OpenAsks(info.Seq, q.stream.Group.Clock.Now(), info.ClockOffset)
	}
}
