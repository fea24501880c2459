package loop

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/wire"
)

// The causes with which the context of a [Lease] ends. The packages that use this one document the first three.
var (
	ErrCancelled  = errors.New("holdfast: the job was cancelled")
	ErrLeaseLost  = errors.New("holdfast: the job's lease was lost")
	ErrShutdown   = errors.New("holdfast: the worker is shutting down")
	ErrTimeout    = fmt.Errorf("holdfast: the job exceeded its timeout: %w", context.DeadlineExceeded)
	ErrNotRenewed = fmt.Errorf("%w, because the server has confirmed no renewal", ErrLeaseLost)
	ErrReturned   = errors.New("holdfast: the job's handler has returned")
)

// A Job is the owner's side of a [Lease].
type Job interface {
	// Run calls the handler, sets [Lease.Ended], sends the outcome, and calls [Lease.Finish]. The job has its slot until
	// Run returns.
	Run()
	// ErrorText returns the text that the server stores for an error.
	ErrorText(err error) string
	// Report reports a failure of the job.
	Report(err error)
}

// A Lease is one run of a job, from its delivery until its outcome is answered. It is safe for concurrent use, once
// [Lease.Attach] and [Lease.Begin] have returned. It is meant to be a field of its Job, which saves an allocation.
type Lease struct {
	Job Job
	// Sender is the worker, unless a test client takes its place.
	Sender     Sender
	AckSubject string
	// Plain is that of the [Consumer].
	Plain bool
	// Ended is set once the outcome or suspension is on its way. A run has only one, so whoever sets it sends that.
	Ended atomic.Bool
	// Suspending is set while a reply is on its way that may end the lease, so that losing it is no failure.
	Suspending atomic.Bool

	headers  string
	ctx      runContext
	stop     context.CancelCauseFunc
	progress atomic.Pointer[string] // nil until this run sets it
	output   atomic.Pointer[Output] // nil until the run emits or logs
	replies  *replyLane
	// hasSlot is set if the job got its slot when it arrived, and isAhead if its pull has leased ahead.
	hasSlot, isAhead bool
	// saving is set while the handler waits for the answer to a reply.
	saving atomic.Bool
	// revoked is set once an answer of the server has shown that the run is over.
	revoked atomic.Bool
	// awaitsSuccess is set if an abandoned handler may still finish its job.
	awaitsSuccess atomic.Bool
	// stopped is when keepLeases saw that the handler must stop.
	stopped time.Time
	// nak is set while an abandoned handler keeps the lease.
	nak atomic.Pointer[pendingNak]

	// The worker's mutex guards the rest.
	abandoned     bool
	renewing      bool
	sent, renewed time.Time // of the last renewal, and of the last confirmed one
	sentProgress  *string
}

// runContext reports the deadline of a run. The worker's timer enforces it, so that a run needs no timer of its own.
type runContext struct {
	context.Context //nolint:containedctx // it is a context

	deadline time.Time // zero if there is none
}

func (c *runContext) Deadline() (time.Time, bool) { return c.deadline, !c.deadline.IsZero() }

func (c *runContext) Err() error {
	err := c.Context.Err()
	if err != nil && errors.Is(context.Cause(c.Context), ErrTimeout) {
		return context.DeadlineExceeded
	}
	return err
}

func (c *runContext) isOverdue(now time.Time) bool {
	return !c.deadline.IsZero() && now.After(c.deadline)
}

// Attach makes l the lease of a delivery, so that it can send replies.
func (l *Lease) Attach(delivery Delivery, job Job) {
	l.Job, l.Sender, l.AckSubject, l.Plain = job, delivery.worker, delivery.AckSubject, delivery.plain
	l.headers, l.replies = delivery.Headers, delivery.replies
	l.sent, l.renewed = delivery.Arrived, delivery.Arrived
}

// Begin creates the handler's context, which has the values of ctx. A zero deadline means that the run has no timeout.
func (l *Lease) Begin(ctx context.Context, deadline time.Time) {
	l.ctx.deadline = deadline
	l.ctx.Context, l.stop = context.WithCancelCause(ctx) //nolint:fatcontext // each job has its own
}

// Context returns the handler's context.
func (l *Lease) Context() context.Context { return &l.ctx }

// Cause returns why the handler's context has ended, or nil.
func (l *Lease) Cause() error { return context.Cause(&l.ctx) }

// Stop ends the handler's context.
func (l *Lease) Stop(cause error) { l.stop(cause) }

// StopIfRunOver ends the handler's context if an answer shows that the run is over, and reports whether it does.
func (l *Lease) StopIfRunOver(answer string) bool {
	switch {
	case answer == AnswerCancelled:
		l.stop(ErrCancelled)
	case answer != AnswerLeaseLost && answer != AnswerStopped:
		return false
	case l.ctx.isOverdue(time.Now().Add(tick)): // the server's timeout starts a little earlier
		l.stop(ErrTimeout)
	default:
		l.stop(ErrLeaseLost)
	}
	l.revoked.Store(true)
	return true
}

// Finish ends the handler's context, and waits until the outcome is on its way behind the run's output.
func (l *Lease) Finish() {
	l.stop(ErrReturned)
	if output := l.output.Load(); output != nil {
		output.close()
	}
}

// SetProgress sets the line that the next renewal and all later replies carry.
func (l *Lease) SetProgress(line string) { l.progress.Store(&line) }

// Progress returns the line that this run or an earlier one has set last.
func (l *Lease) Progress() string {
	if line := l.progress.Load(); line != nil {
		return *line
	}
	return wire.FindHeader(l.headers, HeaderProgress)
}

// Send sends a reply until it is answered, and then calls done. It does not block. headers are lines of [wire.HeaderLine],
// and keep names the steps that the reply saves as done.
func (l *Lease) Send(body, headers string, done func(*Reply), keep ...string) {
	if line := l.progress.Load(); line != nil && !hasHeader(headers, HeaderProgress) {
		headers += wire.HeaderLine(HeaderProgress, *line)
	}
	r := &Reply{Lease: l, Headers: headers, Body: body, Done: done, keep: keep}
	if output := l.output.Load(); output != nil && r.carriesOutput() {
		output.send(r)
	} else {
		l.Sender.Send(r)
	}
}

// Await sends a reply, and returns it with its answer.
func (l *Lease) Await(body, headers string, keep ...string) *Reply {
	l.saving.Store(true)
	defer l.saving.Store(false)
	answered := make(chan *Reply, 1)
	l.Send(body, headers, func(r *Reply) { answered <- r }, keep...)
	return <-answered
}

// SendHold stores a hold, such as "tenant 30s". A hold has a reply of its own, because the pull for the job's slot could
// overtake the outcome.
func (l *Lease) SendHold(hold string) error {
	answered := make(chan *Reply, 1)
	l.Send("+WPI", wire.HeaderLine(HeaderHold, hold), func(r *Reply) { answered <- r })
	if r := <-answered; r.isRejected() {
		return errors.New("a hold was not stored: " + r.Answer)
	}
	return nil
}

// SnoozeBody returns the reply after which the job runs again after a delay. Only in a job queue does that use no attempt.
func (l *Lease) SnoozeBody(delay time.Duration) string {
	if l.Plain {
		return "-NAK " + delay.String()
	}
	return "+SNOOZE " + delay.String()
}

// ReturnUnstarted snoozes a job whose handler was never called, so that it does not count towards the rate limit.
func (l *Lease) ReturnUnstarted(delay time.Duration) {
	l.Ended.Store(true)
	l.Send(l.SnoozeBody(delay), wire.HeaderLine(HeaderUnstarted, "true"), CheckOutcome)
}

// interrupt sends the outcome of a job whose handler has not returned at the end of a shutdown.
func (l *Lease) interrupt() {
	switch cause := l.Cause(); {
	case l.Ended.Swap(true):
	case errors.Is(cause, ErrShutdown), errors.Is(cause, ErrNotRenewed):
		l.Send(l.SnoozeBody(0), "", CheckOutcome)
	default:
		l.Job.Report(cause)
		l.Send("-NAK "+l.Job.ErrorText(cause), "", CheckOutcome)
	}
}

// CheckOutcome reports an outcome that had no effect.
func CheckOutcome(r *Reply) {
	if r.isRejected() {
		r.Lease.Job.Report(fmt.Errorf("the outcome was not stored, so the job may run again: %s", r.Answer))
	}
}
