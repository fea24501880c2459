package holdfast

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"runtime/debug"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/holdfast-mq/holdfast/clients/go/loop"
	"github.com/holdfast-mq/holdfast/clients/go/wire"
)

const (
	defaultTimeout = time.Hour
	maxProgress    = 512
	maxErrorText   = 8 << 10
)

// A Job is one run of a job, as its handler sees it. Its methods and the step functions are safe for concurrent use.
type Job struct {
	Queue, Task string
	// Seq is the job's sequence in its queue.
	Seq uint64
	// ID is the one that the job was enqueued with, or else one that the server has given it. It stays through a redrive.
	ID string
	// Tenant and Key are empty unless the job has them.
	Tenant, Key string
	// Attempt counts from 1. Runs that were suspended or snoozed do not count.
	Attempt  int
	Enqueued time.Time
	// Args is the JSON from which the handler's arguments are decoded.
	Args json.RawMessage
	// Failure is nil unless the job runs as another's failure task; see [OnFailure].
	Failure *Failure
	// Version is that of the code with which a workflow's job began; see [Version]. It is 0 for a task.
	Version int

	client   *Client
	owner    jobOwner
	handler  *Handler
	headers  string                             // lines of the form "Name: value\r\n"
	refusal  atomic.Pointer[needsWorkflowError] // nil unless a plain task has made a durable call
	engine   *engine                            // nil unless the task is a workflow
	lease    loop.Lease
	tries    runningTries
	onceKeys onceKeys

	queueAttempts int // see [Job.MaxAttempts]
	// lacksHistory is true if the queue had no history, and so stored no output, when the worker last declared it.
	lacksHistory bool
}

// A jobOwner runs jobs: it is a worker, or a [TestClient].
type jobOwner interface {
	// report logs a failure of the job.
	report(job *Job, err error)
	// warn logs a problem after which the job continues.
	warn(job *Job, err error)
	// draining reports whether the owner is shutting down.
	draining() bool
}

// A leasedJob is the [loop.Job] of a Job, which keeps these methods out of the API.
type leasedJob struct{ *Job }

func (j leasedJob) Run()                       { j.run() }
func (j leasedJob) ErrorText(err error) string { return errorText(err, j.secrets()) }
func (j leasedJob) Report(err error)           { j.owner.report(j.Job, err) }

func jobOf(r *loop.Reply) *Job {
	job, _ := r.Lease.Job.(leasedJob)
	return job.Job
}

// Header returns the value of a header of the job, or "".
func (j *Job) Header(name string) string { return wire.FindHeader(j.headers, name) }

// MaxAttempts returns the job's limit of attempts, or else its queue's. It is 0 without a limit.
func (j *Job) MaxAttempts() int {
	given, _ := strconv.Atoi(cmp.Or(j.Header(hdrMaxAttempts), j.Header("X-Holdfast-Queue-Attempts")))
	return max(cmp.Or(given, j.queueAttempts), 0)
}

// LastAttempt reports whether the job is dead if this attempt fails. A workflow's attempts start again with each saved step.
func (j *Job) LastAttempt() bool { return j.MaxAttempts() > 0 && j.Attempt >= j.MaxAttempts() }

// ScheduledAt returns the time of the schedule's firing that has enqueued the job, in UTC, or the zero time for any other
// job. Retries and redrives keep it, so it can name a billing period or be an idempotency key.
func (j *Job) ScheduledAt() time.Time {
	at, _ := time.Parse(time.RFC3339, j.Header(hdrScheduledAt)) // only the server sets it
	return at
}

// Progress returns the text last given to [Job.SetProgress], in this run or an earlier one.
func (j *Job) Progress() string { return j.lease.Progress() }

// SetProgress reports how far the job is. The text is cut to one line of 512 bytes. It does not block: the latest text is
// sent in the background, and with the job's outcome. The error is always nil.
func (j *Job) SetProgress(text string) error {
	line := strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, cutText(text, maxProgress))
	j.lease.SetProgress(line)
	return nil
}

// findHandler returns the handler for a job whose headers are set, or nil if none can run it.
func (j *Job) findHandler(handlers map[string]*Handler) *Handler {
	handler := handlers[j.Task]
	if handler == nil || j.headers == "" {
		return handler
	}
	j.readFailure()
	if j.Failure != nil && j.Failure.Task == j.Task {
		// The job failed before any worker had declared its failure task.
		if handler.task.onFailure == nil {
			return nil
		}
		j.Task = handler.task.onFailure.Task
		handler = handlers[j.Task]
	}
	if handler != nil && !handler.workflow && j.Header(hdrJournal) != "" {
		return nil
	}
	return handler
}

// prepareRun prepares the run of a job whose headers are set. ctx supplies the values of the handler's context.
func (j *Job) prepareRun(ctx context.Context, handler *Handler, now time.Time) {
	timeout := handler.timeout
	if j.headers != "" {
		j.ID = cmp.Or(j.Header(hdrID), j.Header(hdrAlias))
		j.Tenant = j.Header(hdrTenant)
		j.Key = j.Header(hdrKey)
		if own := j.Header(hdrTimeout); own != "" {
			timeout = cmp.Or(parseDuration(own), wire.MaxDelay) // a newer server may accept more spellings
		}
	}
	if timeout <= 0 {
		timeout = defaultTimeout
	}
	if handler.workflow {
		j.Version = j.savedVersion(handler.options.version)
	}
	j.handler = handler
	j.lease.Begin(context.WithValue(ctx, callerKey{}, j), now.Add(timeout))
}

// run calls the handler inside the middleware, and sends the outcome.
func (j *Job) run() {
	var result []byte
	err := errGoexit
	defer func() {
		if value := recover(); value != nil { // in middleware
			err = panicError{value, debug.Stack()}
		}
		j.sendHold(err)
		j.sendOutcome(result, err)
		j.lease.Finish()
	}()
	if len(j.client.middleware) == 0 {
		result, err = j.callHandler(j.lease.Context())
		return
	}
	result, err = j.callMiddleware()
}

var errGoexit = errors.New("the handler called runtime.Goexit")

func (j *Job) callMiddleware() (result []byte, err error) {
	err = runMiddleware(j.lease.Context(), j.client.middleware, runHook, j, func(ctx context.Context) (err error) {
		result, err = j.callHandler(ctx)
		return err
	})
	return result, err
}

func (j *Job) callHandler(ctx context.Context) (result []byte, err error) {
	defer func() {
		value := recover()
		if refusal := j.refusal.Load(); refusal != nil { // the job is put off, whatever the handler has done since
			result, err = nil, *refusal
		} else if value != nil {
			err = panicError{value, debug.Stack()}
		}
	}()
	if j.Failure != nil {
		if err := j.Failure.readSteps(jobHost{j}); err != nil {
			return nil, err
		}
	}
	if j.handler.workflow {
		return jobHost{j}.runWorkflow(ctx)
	}
	return j.handler.run(ctx, j)
}

func catchPanic(work func() error) (err error) {
	defer func() {
		if value := recover(); value != nil {
			err = panicError{value, debug.Stack()}
		}
	}()
	return work()
}

type panicError struct {
	value any
	stack []byte
}

func (e panicError) Error() string {
	return fmt.Sprintf("panic: %v%s\n%s", e.value, largeIntegerHint(e.value), e.stack)
}

// sendOutcome ends the run with the reply that fits the handler's result or error, and the cause with which its context has
// ended. If the run already has an outcome, it sends only the success of an abandoned handler.
func (j *Job) sendOutcome(result []byte, err error) {
	if j.lease.Ended.Swap(true) {
		if err == nil {
			j.lease.SendLateSuccess(func() { j.sendAck(result) })
		} else if errors.As(err, new(panicError)) {
			j.owner.report(j, err)
		}
		return
	}
	if err == nil {
		j.sendAck(result)
		return
	}
	var snooze snoozeError
	snoozed := errors.As(err, &snooze)
	var unreadable unreadableError
	switch cause := j.lease.Cause(); {
	case cause == nil && errors.As(err, &unreadable):
		j.putOffUnreadable(unreadable)
	case errors.Is(cause, ErrShutdown), cause == nil && snoozed:
		j.sendReply("+SNOOZE "+formatDelay(snooze.delay), nil, loop.CheckOutcome)
	case errors.Is(cause, loop.ErrNotRenewed): // after an outage of the cluster, the lease is still valid
		j.owner.report(j, cause)
		j.sendReply("+SNOOZE 0s", nil, loop.CheckOutcome)
	case errors.Is(cause, ErrCancelled): // the reply frees the job's key
		j.sendReply("-NAK "+errorText(cause, j.secrets()), nil, loop.CheckOutcome)
	case cause != nil && !errors.Is(err, cause):
		j.sendFailure(fmt.Errorf("%w; the handler returned: %s", cause, fmt.Sprint(err)))
	default:
		j.sendFailure(err)
	}
}

var errNoHistory = errors.New(`the queue has no history; add one with "holdfast queue edit --history"`)

// sendAck finishes the job, also if its result cannot be stored.
func (j *Job) sendAck(result []byte) {
	var marks headers
	if string(result) == "null" {
		result = nil
	} else if len(result) > alwaysStoredResult {
		marks = headers{{hdrCanTruncate, "true"}}
	}
	if isLost(result) {
		marks = headers{{hdrTruncated, "true"}}
		cause := fmt.Errorf("job %d is done, but its result was %s; its readers get an error", j.Seq, result)
		jobHost{j}.warn(adviceError{cause, "result"})
	}
	switch {
	case j.engine != nil:
		j.sendReply("+DONE "+toJSON(j.engine.doneOptions())+"\n"+string(result), marks, checkAck)
	case len(result) == 0:
		j.sendReply("+ACK", nil, checkAck)
	default:
		j.sendReply("+ACK "+string(result), marks, checkAck)
	}
}

// ackedResult returns the result in the body of an +ACK or a +DONE.
func ackedResult(body string) string {
	if strings.HasPrefix(body, "+DONE ") {
		_, result, _ := strings.Cut(body, "\n")
		return result
	}
	_, result, _ := strings.Cut(body, " ")
	return result
}

// checkAck handles the answer to an +ACK or a +DONE.
func checkAck(r *loop.Reply) {
	switch j := jobOf(r); {
	case r.Answer == "":
	case r.Answer == answerNoHistory && r.Body != "+ACK":
		if ackedResult(r.Body) != "" {
			j.owner.report(j, fmt.Errorf("the job is done, but its result is dropped: %w", errNoHistory))
		}
		j.sendReply("+ACK", nil, checkAck)
	case strings.HasPrefix(r.Answer, loop.AnswerTooLarge) && r.Header(hdrTruncated) == "":
		j.sendAck(tooLargeToStore(len(ackedResult(r.Body))))
	case strings.HasPrefix(r.Answer, answerUnread):
		j.reportUnread(strings.TrimPrefix(r.Answer, answerUnread))
	case r.Answer == loop.AnswerLeaseLost && !r.Repeated:
		j.owner.report(j, fmt.Errorf("the handler succeeded too late: %w", ErrLeaseLost))
	default:
		loop.CheckOutcome(r)
	}
}

// sendFailure logs a failed attempt, and sends +TERM for a permanent error or else -NAK.
func (j *Job) sendFailure(err error) {
	j.owner.report(j, err)
	var details headers
	if fields := (jobHost{j}).jobErrorFields(err); fields != nil {
		details = details.with(hdrErrorFields, base64.StdEncoding.EncodeToString(fields))
	}
	text := errorText(err, j.secrets())
	permanent := errors.As(err, new(loop.PermanentError))
	if errors.Is(err, ErrResultLost) {
		permanent = true
		details = details.with(hdrNoFailureJob, "true")
	} else if isHeld(err) {
		details = details.with(hdrHeld, "true")
	}
	var retry loop.RetryError
	switch {
	case permanent:
		j.sendReply("+TERM "+text, details, loop.CheckOutcome)
	case errors.As(err, &retry):
		j.sendReply("-NAK "+text, details.with(hdrRetryAfter, retry.Delay.String()), loop.CheckOutcome)
	default:
		j.sendReply("-NAK "+text, details, loop.CheckOutcome)
	}
}

func (j *Job) sendReply(body string, h headers, done func(*loop.Reply)) {
	j.lease.Send(body, string(h.appendLines(nil)), done)
}

// endIfSuspended ends the run if the answer shows that the reply has suspended the job, and reports whether it has. If a
// repeated reply finds the lease lost, an earlier try is assumed to have suspended the job.
func (j *Job) endIfSuspended(r *loop.Reply) bool {
	if r.Answer != "" && (r.Answer != loop.AnswerLeaseLost || !r.Repeated) {
		return false
	}
	j.lease.Ended.Store(true)
	j.lease.Stop(ErrSuspended)
	return true
}

// errorText returns the text that is stored for an error: its type, its message, and a stack if it has one.
func errorText(err error, secrets secretPatterns) string {
	text := fmt.Sprintf("%+v", err)
	if _, panicked := err.(panicError); !panicked { //nolint:errorlint // a wrapped panic does not start the text
		name, _ := errorType(err)
		text = name + ": " + text
	}
	return cutText(secrets.mask(text), maxErrorText)
}

func cutText(text string, limit int) string {
	return strings.ToValidUTF8(text[:min(len(text), limit)], "")
}

// errorType returns the type name and the value of the first error in the chain that is more than a plain message or
// wrapper, which means that it is not from the packages errors and fmt, or from this module.
func errorType(err error) (name string, value any) {
	module := reflect.TypeFor[Job]().PkgPath() + "/"
	for ; err != nil; err = errors.Unwrap(err) {
		t := reflect.TypeOf(err)
		if t.Kind() == reflect.Pointer {
			t = t.Elem()
		}
		if pkg := t.PkgPath(); pkg != "errors" && pkg != "fmt" && !strings.HasPrefix(pkg+"/", module) {
			return t.String(), err
		}
	}
	return "error", nil
}
