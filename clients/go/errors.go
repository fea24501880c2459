package holdfast

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/loop"
	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/clients/go/wire"
)

// The errors of a client's calls. Test for them with [errors.Is]; the full error names the cause and the remedy.
var (
	// ErrInvalid means that a name, an option or the arguments are invalid. Nothing was stored.
	ErrInvalid = transport.ErrInvalid
	// ErrRejected means that the server rejected the job or the request.
	ErrRejected = errors.New("holdfast: the server rejected the request")
	// ErrTenantFull accompanies [ErrRejected] if a job was not stored because its tenant has as many stored jobs as it may.
	// The enqueue can succeed once some of those have ended.
	ErrTenantFull = errors.New("holdfast: the tenant is full")
	// ErrIDTaken accompanies [ErrRejected] if a job was not stored because its [ID] belongs to a job of another task. It is
	// [Permanent], so a handler or a step that returns it is not retried.
	ErrIDTaken = errors.New("holdfast: the ID belongs to another task")
	// ErrUnconfirmed means that there was no answer for the time of [WithRequestTimeout], or until the context ended. Unless
	// the error also matches [ErrNotStored], the job may be stored; with an [ID], it is safe to enqueue it again.
	ErrUnconfirmed = transport.ErrUnconfirmed
	// ErrNotStored accompanies [ErrUnconfirmed] if the job is certainly not stored, as when there was no connection.
	// [Task.EnqueueMany] and [Task.FanOut] return it only if that holds for all their jobs.
	ErrNotStored = transport.ErrNotStored
	// ErrNoQueue means that no job queue takes the task's jobs. If the user may not declare queues, the queue may only be
	// unavailable.
	ErrNoQueue = transport.ErrNoQueue
	// ErrPermission means that the NATS user lacks a permission.
	ErrPermission = transport.ErrPermission
	// ErrTooOld means that the cluster must be upgraded.
	ErrTooOld = errors.New("holdfast: the server is too old")
	// ErrUnknownJob means that there is no such job, or that its record has left the queue's history.
	ErrUnknownJob = errors.New("holdfast: unknown job")
	// ErrDead means that a job has failed and will not be retried. The error is a [*JobError].
	ErrDead = errors.New("holdfast: the job is dead")
	// ErrResultLost means that a job or a step has succeeded, but that its value was not stored, because that is too large
	// or not JSON. If a handler returns it, also wrapped, its job becomes a dead letter. The job's failure task does not
	// run, because it would undo finished work.
	ErrResultLost = errors.New("holdfast: a result is lost")
	// ErrCancelled means that a job was cancelled. From a call, the error is a [*JobError]. It is also the cause with
	// which the context of the job's handler ends.
	ErrCancelled = loop.ErrCancelled
)

// The context of a handler ends with one of these causes, with [ErrCancelled], or after the job's [Timeout] with
// [context.DeadlineExceeded]. [context.Cause] returns it.
var (
	// ErrSuspended means that the job continues in a later run, which is no failure. Once [Sleep], [WaitFor] or [Map]
	// has returned it, the job does so whatever the handler returns. A durable call's error also matches it if the run has
	// ended for another reason, such as a cancellation or a repeated name; it then wraps that cause too.
	ErrSuspended = errors.New("holdfast: the job is suspended")
	// ErrLeaseLost means that the job may be running elsewhere, or soon will be.
	ErrLeaseLost = loop.ErrLeaseLost
	// ErrShutdown means that the worker's grace period is over. Unless the handler succeeds, the job goes to another
	// worker without using an attempt.
	ErrShutdown = loop.ErrShutdown
)

// A JobError explains why a job has no result. It matches [ErrDead] or [ErrCancelled].
type JobError struct {
	Seq uint64
	// State is "dead" or "cancelled".
	State string
	// Reason is the server's name for the cause, such as "timeout", "dependency" or "replaced". It may be empty.
	Reason string
	// LastError is the error of the last attempt that failed, with its stack if it has one.
	LastError string

	fields string
}

// Fields returns the JSON object of the job's last error, like [StepFailedError.Fields]. It is {} if there are none.
func (e *JobError) Fields() json.RawMessage { return json.RawMessage(cmp.Or(e.fields, noFields)) }

func (e *JobError) Error() string {
	text := fmt.Sprintf("holdfast: job %d is %s", e.Seq, e.State)
	switch e.Reason {
	case "":
	case "nak":
		text += " (no attempts left)"
	case "term":
		text += " (permanent failure)"
	default:
		text += " (" + e.Reason + ")"
	}
	if line, _, _ := strings.Cut(e.LastError, "\n"); line != "" {
		text += ": " + line
	}
	return text
}

// Unwrap returns [ErrDead] or [ErrCancelled].
func (e *JobError) Unwrap() error {
	if e.State == stateCancelled {
		return ErrCancelled
	}
	return ErrDead
}

// Permanent marks an error that no retry can fix. If a handler returns it, also wrapped, the job becomes a dead letter.
// Permanent(nil) is nil.
func Permanent(err error) error { return loop.Permanent(err) }

// RetryAfter marks an error whose retry waits for delay in place of the job's backoff. RetryAfter(nil, delay) is nil.
func RetryAfter(err error, delay time.Duration) error { return loop.RetryAfter(err, delay) }

// Snooze returns an error that a handler returns to run its job again after delay, without using an attempt. It
// matches [ErrSuspended].
func Snooze(delay time.Duration) error { return snoozeError{delay} }

func permanentf(format string, args ...any) error { return Permanent(fmt.Errorf(format, args...)) }

type snoozeError struct{ delay time.Duration }

func (e snoozeError) Error() string { return "holdfast: snoozed for " + e.delay.String() }

func (snoozeError) Unwrap() error { return ErrSuspended }

func invalidf(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrInvalid, fmt.Errorf(format, args...))
}

func rejectedf(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrRejected, fmt.Sprintf(format, args...))
}

// apiError is an error in a reply of the server.
type apiError wire.Error

// A parentEndedError means that the server has rejected the children of a run, because that run has lost its lease.
type parentEndedError string

func (e parentEndedError) Error() string { return string(e) }

// A reasonError has the server's description, and matches the error that stands for its reason.
type reasonError struct {
	description string
	reason      error
}

func (e reasonError) Error() string { return e.description }
func (e reasonError) Unwrap() error { return e.reason }

const (
	codeNotFound = 10037
	codeNoStream = wire.CodeNoStream
)

// classify returns the library's error for e.
func (e *apiError) classify(queue string) error {
	switch {
	case wire.IsTemporary(e.Code):
		return fmt.Errorf("%w: %s", transport.ErrTemporary, e.Description)
	case e.Code == codeNotFound:
		return fmt.Errorf("%w in queue %s: %s", ErrUnknownJob, queue, e.Description)
	case e.Reason == "closed":
		return errAskClosed
	case e.Reason == "tenant_required", e.Reason == "all_tenants_required":
		return invalidf("%s", e.Description)
	case e.Reason == "lease_lost":
		return fmt.Errorf("%w: %w", ErrRejected, parentEndedError(e.Description))
	case e.Reason == "tenant_full":
		return fmt.Errorf("%w: %w", ErrRejected, reasonError{e.Description, ErrTenantFull})
	case e.Reason == "id_taken":
		return permanentf("%w: %w", ErrRejected, reasonError{e.Description, ErrIDTaken})
	case e.Code == codeNoStream && e.Reason == "queue_case":
		return fmt.Errorf("%w: %s", ErrNoQueue, e.Description)
	case e.Code == codeNoStream:
		return fmt.Errorf(`%w is named %s (case matters); enqueue a job, or run "holdfast queue add %[2]s"`,
			ErrNoQueue, queue)
	case e.Reason == "feature_level": // the description has the remedy
		return fmt.Errorf("%w: %s", ErrTooOld, e.Description)
	case e.Reason == "unsupported":
		return fmt.Errorf("%w: %s; upgrade every node", ErrTooOld, e.Description)
	}
	return fmt.Errorf("%w: %s", ErrRejected, e.Description)
}
