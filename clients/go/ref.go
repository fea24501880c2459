package holdfast

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// resultWait is how long one request waits for a job to end. A request that a leader change loses costs that much time.
const resultWait = 5 * time.Second

// hdrCaller lets the server reject a handler's wait for a job that needs the handler's slot.
const hdrCaller = "X-Holdfast-Caller"

// A Ref refers to an enqueued job, also after a redrive. Its requests can reach the jobs of all tenants of the queue, so
// permit them only to trusted applications.
type Ref[A, R any] struct {
	// Seq is the job's sequence in its queue. It is 0 in the Ref of [Task.ByID].
	Seq uint64
	// Duplicate is true if nothing was stored, because this existing job already had the ID or unique name.
	Duplicate bool

	client *Client
	task   *Task[A, R]
	byID   *Request // with the ID and tenant
	tenant *string  // that the job with Seq must have, or nil for any tenant
	bound  origin
}

// ByID refers to the job with an [ID]. If the job has a [Tenant], pass that option.
func (t *Task[A, R]) ByID(c *Client, id string, tenant ...Option) *Ref[A, R] {
	name := t.templateWith(tenant)
	name.SetHeader(hdrID, id)
	if id == "" || slices.ContainsFunc(tenant, func(option Option) bool {
		h, ok := option.(header)
		return !ok || h.name != hdrTenant
	}) {
		name.err = invalidf("ByID needs an ID, and takes no option but Tenant")
	}
	return &Ref[A, R]{client: c, task: t, byID: name}
}

// ByUnique finds the waiting or running job that has a [Unique] name or [Debounce], or returns [ErrUnknownJob]. If the job
// has a [Tenant], pass that option.
func (t *Task[A, R]) ByUnique(ctx context.Context, c *Client, name string, tenant ...Option) (*Ref[A, R], error) {
	named := t.ByID(c, name, tenant...).byID
	if named.err != nil {
		return nil, cmp.Or(t.template.err, invalidf("ByUnique needs a name, and takes no option but Tenant"))
	}
	var info jobInfo
	request := apiRequest{Unique: name, Task: t.template.Task, Tenant: named.Header(hdrTenant)}
	if err := c.callAPI(ctx, "INFO", t.template.Queue, &request, &info); err != nil {
		return nil, err
	}
	return t.byOrigin(c, info.origin()), nil
}

// BySeq refers to the job with the sequence that [Ref.Seq] or [Job.Seq] had. If the task has a default [Tenant], BySeq is
// [Task.BySeqInTenant] with that tenant.
func (t *Task[A, R]) BySeq(c *Client, seq uint64) *Ref[A, R] {
	if tenant := t.template.Header(hdrTenant); tenant != "" {
		return t.BySeqInTenant(c, seq, tenant)
	}
	return &Ref[A, R]{Seq: seq, client: c, task: t}
}

// call sends a request about this job. It names the job by its ID, or else by its sequence, following any redrives.
func (r *Ref[A, R]) call(ctx context.Context, verb string, request apiRequest, reply any) error {
	switch {
	case r.task.template.err != nil:
		return r.task.template.err
	case r.tenant != nil:
		checked, err := r.checkTenant(ctx)
		if err != nil {
			return err
		}
		return checked.call(ctx, verb, request, reply)
	case r.byID == nil:
		request.Seq, request.Follow = r.Seq, true
		request.origin = r.origin()
	case r.byID.err != nil:
		return r.byID.err
	default:
		request.ID = r.byID.Header(hdrID)
		request.Tenant = r.byID.Header(hdrTenant)
	}
	return r.client.callAPI(ctx, verb, r.task.template.Queue, &request, reply)
}

// Result waits until the job has ended, or ctx has, and returns the result. It waits through retries and outages. If the
// job is dead or cancelled, the error is a [*JobError]. If ctx ends first, the error wraps that of ctx, and says what the
// job was waiting for. A queue without a worker is also logged, once. If the job is done, but its result was too large or
// not JSON, the error matches [ErrResultLost]. With the context of a handler, it is [ErrRejected] if the job needs the slot
// that the handler holds under a [Queue.Limit].
func (r *Ref[A, R]) Result(ctx context.Context) (R, error) {
	var none R
	info, err := r.awaitEnd(ctx)
	for err == nil && info.ResultSize > 0 {
		err = r.addResult(ctx, info)
		if errors.Is(err, ErrUnconfirmed) {
			err = ctx.Err()
		}
	}
	switch {
	case errors.Is(err, ErrUnknownJob), err == nil && info.State == stateDone && len(info.Result) == 0:
		return none, r.explainNoResult(ctx, err)
	case err != nil:
		return none, err
	}
	return resultOf[R](info.outcome())
}

// awaitShared waits for the job's end in a request that it shares with other jobs. It returns nil if the caller must send
// its own request. It stops before the deadline of ctx, so that the caller can still fetch the job's state for its error.
func (r *Ref[A, R]) awaitShared(ctx context.Context, waits *resultWaits) *jobInfo {
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline.Add(-min(time.Second, time.Until(deadline)/2)))
		defer cancel()
	}
	job, caller := r.origin(), seqOfCaller(ctx, r.task.template.Queue)
	// A shared request needs a valid task and the job's sequence, and checks neither a tenant nor a caller.
	if r.byID != nil || r.tenant != nil || r.task.template.err != nil || caller != 0 {
		var info jobInfo
		if err := r.call(ctx, "INFO", apiRequest{caller: caller}, &info); err != nil {
			return nil
		}
		job = info.origin()
	}
	return waits.await(ctx, job)
}

// awaitEnd returns the job's info once it has ended. While many calls wait for the same queue, they share requests.
func (r *Ref[A, R]) awaitEnd(ctx context.Context) (*jobInfo, error) {
	waits := r.client.waitsOf(r.task.template.Queue)
	if waits.shouldShare() {
		if info := r.awaitShared(ctx, waits); info != nil {
			return info, nil
		}
	}
	waits.unshared.Add(1)
	defer waits.unshared.Add(-1)
	return r.awaitUnshared(ctx)
}

// awaitUnshared repeats a long-polling INFO request for this job until the job or ctx has ended.
func (r *Ref[A, R]) awaitUnshared(ctx context.Context) (*jobInfo, error) {
	var last jobInfo
	for wait := firstWait(ctx); ; wait = resultWait {
		var info jobInfo
		err := r.call(ctx, "INFO", apiRequest{Wait: wait.String(), caller: seqOfCaller(ctx, r.task.template.Queue)}, &info)
		switch {
		case err != nil && ctx.Err() != nil && last.State == "":
			return nil, ctx.Err()
		case err != nil && ctx.Err() != nil:
			return nil, fmt.Errorf("holdfast: job %d of queue %s was last seen %s: %w",
				last.Seq, r.task.template.Queue, last.summary(), ctx.Err())
		case errors.Is(err, ErrUnconfirmed):
		case err != nil, info.State == stateDone, info.State == stateDead, info.State == stateCancelled:
			return &info, err
		default:
			last = info
			if info.lacksWorker() && wait == resultWait {
				r.client.warnNoWorker(ctx, r.task.template.Queue)
			}
		}
	}
}

// firstWait returns the duration of the first long poll, which is short enough to end before the deadline of ctx.
func firstWait(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(resultWait, max(time.Until(deadline)/2, time.Millisecond))
	}
	return resultWait
}

func (c *Client) warnNoWorker(ctx context.Context, queue string) {
	if _, repeated := c.noWorker.LoadOrStore(queue, true); !repeated {
		c.log().WarnContext(ctx, "holdfast: Result is waiting, but the queue has no worker; "+
			"run Client.Work, or check the queue's name", "queue", queue)
	}
}

// explainNoResult returns an error that names the remedy if the queue has no history, and otherwise err.
func (r *Ref[A, R]) explainNoResult(ctx context.Context, err error) error {
	queue := r.task.template.Queue
	if info, _ := r.client.describeQueue(ctx, queue); info != nil && !info.History {
		return fmt.Errorf(`%w: queue %s has no history, so it keeps no results; run "holdfast queue edit %[2]s --history"`,
			ErrUnknownJob, queue)
	}
	return err
}

// Cancel removes the job and the children of its [Map] steps, to any depth. The context of a running handler ends within
// about 5 seconds.
func (r *Ref[A, R]) Cancel(ctx context.Context) error {
	return r.call(ctx, "CANCEL", apiRequest{Children: true}, nil)
}

// Erase removes the job in any state, with its dead letter, its records and its output, and runs no failure task. Its
// children and a failure job that it already has are jobs of their own. It also succeeds if the job is unknown. It needs
// the permission for JOB.ERASE.
func (r *Ref[A, R]) Erase(ctx context.Context) error {
	if err := r.call(ctx, "ERASE", apiRequest{}, nil); !errors.Is(err, ErrUnknownJob) {
		return err
	}
	return nil
}

// RunNow ends the job's delay, its pause before a retry, or its earliest [Sleep]. It never times out a [WaitFor] or an
// [Ask], and fails with [ErrRejected] if the job has only those deadlines.
func (r *Ref[A, R]) RunNow(ctx context.Context) error { return r.EndWait(ctx, "") }

// EndWait ends the workflow's sleep or the backoff of its step with this name, or times out its wait or ask with this
// name. A wait without a deadline cannot time out, so its job only runs and waits again. It fails with [ErrRejected] if
// the wait is over.
func (r *Ref[A, R]) EndWait(ctx context.Context, name string) error {
	return r.call(ctx, "RUN", apiRequest{WaitName: name, requestID: rand.Text()}, nil)
}

// Signal stores a named value with the job, before or during its [WaitFor]. The first value of a name wins; a later one
// is no error. A job takes up to 5,000 signals, with 4 MiB in all. For an approval, use [Ask].
func (r *Ref[A, R]) Signal(ctx context.Context, name string, value any) error {
	_, err := r.SendSignal(ctx, name, value)
	return err
}

// SendSignal is like [Ref.Signal], and reports whether the value was ignored because the job had that signal already.
func (r *Ref[A, R]) SendSignal(ctx context.Context, name string, value any) (duplicate bool, err error) {
	if err := checkSignalName(name); err != nil {
		return false, err
	}
	return r.sendValue(ctx, apiRequest{Name: name}, value)
}

// Send adds a message to a topic of a workflow's mailbox, for [Receive] or [WaitForAny]. A mailbox holds 1,000 unread
// messages of up to 4 MiB, and 17 MiB in all. With the option [ID], a message is ignored as a duplicate if the job has had
// that ID before.
func (r *Ref[A, R]) Send(ctx context.Context, topic string, value any, id ...Option) (duplicate bool, err error) {
	request := apiRequest{Topic: topic, MessageID: rand.Text()}
	for _, option := range id {
		h, _ := option.(header)
		request.MessageID = h.value
		if h.name != hdrID || h.value == "" {
			return false, invalidf("Send takes no option but an ID that is not empty")
		}
	}
	if !isWord(topic, "") {
		return false, invalidf("the topic %.100q is empty, or has a space or a control character", topic)
	}
	duplicate, err = r.sendValue(ctx, request, value)
	return duplicate && len(id) > 0, err // only the client's own retry repeats a random ID
}

func (r *Ref[A, R]) sendValue(ctx context.Context, request apiRequest, value any) (duplicate bool, err error) {
	name := request.Name + request.Topic
	request.Value, err = r.client.encodeInput(&r.task.template, "the value for "+name, value)
	if err != nil {
		return false, invalidf("the value for %q: %w", name, err)
	}
	request.requestID = rand.Text()
	var reply signalReply
	err = r.call(ctx, "SIGNAL", request, &reply)
	return reply.Duplicate, err
}

type signalReply struct{ Duplicate bool }

func checkSignalName(name string) error {
	if !isWord(name, "") {
		return invalidf("the signal name %.100q is empty, or has a space or a control character", name)
	}
	return nil
}

// Info describes a job. Fields that do not apply are zero.
type Info[A, R any] struct {
	Seq             uint64
	ID, Tenant, Key string
	Priority        Priority
	// State is "blocked" (by its key), "waiting" (for other jobs), "delayed", "ready", "running", "done", "dead" or
	// "cancelled".
	State string
	// HeldBy is the reason why the job is not running, such as "time", "key", "signal", "hold", "limit" or "no_worker".
	HeldBy string
	// Limit is set if HeldBy is "limit".
	Limit  LimitWait
	Labels Labels
	// Attempts includes a running attempt, but no run that was suspended or snoozed.
	Attempts, MaxAttempts int
	// Due is when a delayed or held job may run.
	Enqueued, Due, Started, Ended time.Time
	Worker, Progress              string
	// Errors has the errors of the last ten failed attempts, oldest first.
	Errors []string
	Steps  []StepInfo
	// StepsTruncated is true if the record of a job that has ended lacks some of its steps.
	StepsTruncated bool
	// Unread counts the messages in a workflow's mailbox by topic, also after its end.
	Unread map[string]int
	// Args and Result are zero if they do not decode.
	Args   A
	Result R
	// ArgsOmitted is true if Args is zero because the arguments are too large to report. Lists, and jobs that are done or
	// cancelled, have only up to 4 KiB.
	ArgsOmitted bool
	// ResultError says why the result of a job that is done was not stored.
	ResultError string
	// Task is set by [Queue.Jobs].
	Task string
	// ScheduledAt is the time of the schedule's firing that has enqueued the job.
	ScheduledAt time.Time
}

// StepInfo is a saved step of a job.
type StepInfo struct {
	Name string
	// Kind is "step", "sleep", "signal", "map", "receive", "any" or "ask".
	Kind string
	// State is "starting", "waiting", "retrying", "done", "failed" or "timeout". If a plain task has saved the step,
	// it is "waiting", "received" or "timeout" for a signal, and "starting" or "waiting" for a map.
	State string
	// Value is the error of a step that has failed.
	Value json.RawMessage
	// Omitted is true if Value is missing because it was too large for the record of a job that has ended.
	Omitted bool
}

// Info returns the job's current state, or its record after it has ended.
func (r *Ref[A, R]) Info(ctx context.Context) (*Info[A, R], error) {
	var info jobInfo
	if err := r.call(ctx, "INFO", apiRequest{}, &info); err != nil {
		return nil, err
	}
	if len(info.Data) < info.Size && info.State != stateDone && info.State != stateCancelled {
		var whole jobInfo
		if err := r.call(ctx, "INFO", apiRequest{withData: true}, &whole); err != nil {
			return nil, err
		}
		info = whole
	}
	for from := new(int); from != nil && info.Journal.Entries > 0; {
		var page jobInfo
		if err := r.call(ctx, "INFO", apiRequest{JournalFrom: from}, &page); err != nil {
			return nil, err
		}
		info.Journal.Lines += page.Journal.Lines
		info.Journal.Omitted = page.Journal.Omitted
		from = page.Journal.Next
	}
	if err := r.addResult(ctx, &info); err != nil {
		return nil, err
	}
	return typedInfo[A, R](&info), nil
}

// jobInfo is the server's description of a job.
type jobInfo struct {
	Seq             uint64
	ID, Tenant, Key string
	Priority        Priority
	State, Reason   string
	HeldBy          string `json:"held_by"`
	Attempts        int
	MaxAttempts     int `json:"max_attempts"`

	Published, Due, Started, Ended time.Time
	Worker, Progress               string
	Errors                         []attemptError
	Data, Result, Checkpoint       []byte
	Size                           int
	ResultSize                     int  `json:"result_size"` // in place of a large result
	ResultTruncated                bool `json:"result_truncated"`
	CheckpointTruncated            bool `json:"checkpoint_truncated"`

	ScheduledAt time.Time `json:"scheduled_at"`
	HeldUntil   time.Time `json:"held_until"`
	Quota       string
	PutOff      string `json:"put_off"`
	QueueID     string `json:"queue_id"`
	Limit       LimitWait
	Labels      Labels

	Unread  map[string]int
	Journal journalPage
	DeadSeq uint64 `json:"dead_seq"` // the sequence of its dead letter, or 0
	// RedrivenWith is the job whose redrive has brought this one back, or 0.
	RedrivenWith uint64 `json:"redriven_with"`
	For          uint64 // the sequence by which a shared request has named the job
}

type journalPage struct {
	Entries int
	Lines   string
	Next    *int
	Omitted int // the entries that a record lacks
}

func (j *jobInfo) lacksWorker() bool { return j.HeldBy == "no_worker" || j.HeldBy == "no_consumer" }

// summary describes a job that has not ended.
func (j *jobInfo) summary() string {
	text := j.State
	switch {
	case j.lacksWorker():
		text += ", without a worker"
	case j.Quota != "":
		text += ", waiting for a full quota (" + j.Quota + ")"
	case j.Limit.Name != "":
		text += ", waiting for the limit " + j.Limit.Name + " (" + j.Limit.Bound + ")"
	case j.PutOff != "":
		text += ", put off (" + j.PutOff + ")"
	case j.HeldBy != "":
		text += ", held by " + j.HeldBy
	}
	if line, _, _ := strings.Cut(j.outcome().Error, "\n"); line != "" {
		text += fmt.Sprintf(", after the failure %q", line)
	}
	return text
}

type attemptError struct {
	Reason, Text string
	Fields       json.RawMessage `json:",omitempty"`
}

func (e attemptError) String() string {
	if e.Text == "" {
		return e.Reason
	}
	return e.Text
}

// typedInfo converts the server's description of a job into the public form.
func typedInfo[A, R any](job *jobInfo) *Info[A, R] {
	info := &Info[A, R]{
		Seq: job.Seq, ID: job.ID, Tenant: job.Tenant, Key: job.Key, Priority: job.Priority, State: job.State,
		HeldBy: job.HeldBy, Attempts: job.Attempts, MaxAttempts: job.MaxAttempts, Enqueued: job.Published, Due: job.Due,
		Started: job.Started, Ended: job.Ended, Worker: job.Worker, Progress: job.Progress, Unread: job.Unread,
		ScheduledAt: job.ScheduledAt, ArgsOmitted: len(job.Data) < job.Size, Limit: job.Limit, Labels: job.Labels,
		StepsTruncated: job.CheckpointTruncated || job.Journal.Omitted > 0,
	}
	if !job.HeldUntil.IsZero() {
		info.Due = job.HeldUntil
	}
	for _, failure := range job.Errors {
		info.Errors = append(info.Errors, failure.String())
	}
	if job.Journal.Lines != "" {
		saved := newJournal()
		saved.addCheckpoint(job.Checkpoint)
		saved.addLines(job.Journal.Lines)
		info.Steps = saved.listSteps()
	} else if saved, err := decode[checkpoint](job.Checkpoint); err == nil {
		for _, s := range saved.Steps {
			info.Steps = append(info.Steps, StepInfo{Name: s.Name, Kind: s.Kind, State: s.State, Value: s.Value})
		}
	}
	if args, err := decode[A](job.Data); err == nil && len(job.Data) == job.Size {
		info.Args = args
	}
	ended := job.outcome()
	info.ResultError = ended.lostResult()
	if result, err := resultOf[R](ended); err == nil {
		info.Result = result
	}
	return info
}

// An outcome is the final state of a job, with its result or error, as RESULTS lists it for the members of a batch.
type outcome struct {
	Position             int
	Seq                  uint64
	State, Reason, Error string
	Result               []byte
	Truncated            bool            `json:"result_truncated"`
	ErrorFields          json.RawMessage `json:"error_fields,omitempty"`
}

func (j *jobInfo) outcome() outcome {
	o := outcome{Seq: j.Seq, State: j.State, Reason: j.Reason, Result: j.Result, Truncated: j.ResultTruncated}
	if len(j.Errors) > 0 {
		last := j.Errors[len(j.Errors)-1]
		o.Error, o.ErrorFields = last.String(), last.Fields
	}
	return o
}

// lostResult returns why a job that is done has no result, or "".
func (o *outcome) lostResult() string {
	switch {
	case isLost(o.Result):
		return causeOfLoss(o.Result)
	case o.Truncated:
		return "its worker has truncated it"
	}
	return ""
}

// resultOf decodes the result of a job that is done, and returns a [*JobError] for any other outcome.
func resultOf[R any](o outcome) (R, error) {
	var none R
	if o.State != stateDone {
		return none, &JobError{
			Seq: o.Seq, State: o.State, Reason: o.Reason, LastError: o.Error, fields: string(o.ErrorFields),
		}
	}
	if cause := o.lostResult(); cause != "" {
		return none, permanentf("%w: job %d is done, but its result was not stored: %s", ErrResultLost, o.Seq, cause)
	}
	result, err := decode[R](o.Result)
	if err != nil {
		return none, fmt.Errorf("holdfast: %s is done, but its result does not decode: %w", o.describeJob(), err)
	}
	return result, nil
}

// describeJob names the job of an outcome. The results that a journal has saved have no sequences.
func (o *outcome) describeJob() string {
	if o.Seq == 0 {
		return "the job"
	}
	return fmt.Sprint("job ", o.Seq)
}
