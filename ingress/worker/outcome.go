package worker

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/loop"
	"github.com/holdfast-mq/holdfast/clients/go/wire"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// ackOverhead is more than the size of an ack without its subject, its progress and its result.
const ackOverhead = 128

var (
	errGoexit      = errors.New("the handler ended its goroutine without returning")
	errUnconfirmed = errors.New("the outcome was not confirmed, so the job may run again")
)

// A run is the [loop.Job] of a Job. It calls the handler, and turns its return values into an outcome.
type run struct {
	Job

	err error // the handler's
}

func (r *run) Run() { r.worker.execute(r) }

func (r *run) Report(err error) { r.worker.report(r, err) }

func (*run) ErrorText(err error) string { return errorText(err, jsapi.MaxJobErrorText) }

func errorText(err error, limit int) string {
	text := MaskSecrets(err.Error())
	return strings.TrimSpace(strings.ToValidUTF8(text[:min(len(text), limit)], ""))
}

// call runs the handler, unless its context has ended, and sends the outcome. A panic or runtime.Goexit becomes an error.
func (r *run) call() {
	ctx := r.lease.Context()
	if deadline, ok := ctx.Deadline(); ok { // the loop's timer is coarse, and derived contexts would report a cancellation
		var stop context.CancelFunc
		ctx, stop = context.WithDeadline(ctx, deadline)
		defer stop()
	}
	var result []byte
	r.err = errGoexit
	defer func() {
		if value := recover(); value != nil {
			r.err = fmt.Errorf("panic: %v\n%s", value, debug.Stack())
		}
		r.finish(string(result), context.Cause(ctx))
	}()
	if ctx.Err() != nil {
		r.err = context.Cause(ctx)
		return
	}
	result, r.err = r.worker.handle(ctx, &r.Job)
}

// finish sends the outcome. cause is why the handler was told to stop, if it was. A job that is done frees its slot at once,
// so that its ack can share a message with others. Any other job keeps the slot until the server has answered.
func (r *run) finish(result string, cause error) {
	defer r.lease.Finish()
	switch abandoned := r.lease.Ended.Swap(true); {
	case abandoned && r.err == nil:
		r.lease.SendLateSuccess(func() { r.ack(result, jsapi.MaxJobValue) })
	case abandoned:
	case r.err == nil:
		r.ack(result, jsapi.MaxJobValue)
	default:
		if hold, ok := errors.AsType[loop.HoldError](r.err); ok && hold.Header != "" {
			if err := r.lease.SendHold(hold.Header); err != nil {
				r.warn(err)
			}
		}
		r.Report(r.sendError(cause))
	}
}

func (r *run) warn(err error) { r.worker.Warn(fmt.Errorf("job %d: %w", r.Seq, err)) }

// sendError sends the outcome for the handler's error. It returns an error if the job has failed, or its outcome was not
// confirmed.
func (r *run) sendError(cause error) error {
	snooze, snoozed := errors.AsType[snoozeError](r.err)
	wait, waits := errors.AsType[waitError](r.err)
	signal, awaits := errors.AsType[signalError](r.err)
	_, saves := errors.AsType[checkpointError](r.err)
	switch {
	case errors.Is(cause, loop.ErrNotRenewed): // after an outage of the cluster, the lease is still ours
		return errors.Join(withCause(cause, r.err), r.snooze(0))
	case errors.Is(cause, context.DeadlineExceeded), errors.Is(cause, ErrLeaseLost):
		// The attempt has failed already. The nak says that the job has stopped, so that its retry or its key can go on.
		_ = r.fail(errors.New(r.err.Error())) // without it, they wait until the lease ends
		return withCause(cause, r.err)
	case waits && !errors.Is(cause, ErrCancelled):
		return r.wait(wait)
	case awaits && !errors.Is(cause, ErrCancelled):
		return r.suspend(signalRequest(signal.name, signal.timeout))
	case snoozed && saves && !errors.Is(cause, ErrCancelled):
		return r.suspend(jsapi.ReplySnooze + " " + snooze.delay.String())
	case snoozed, errors.Is(cause, ErrShutdown):
		return r.snooze(snooze.delay)
	case errors.Is(cause, ErrCancelled):
		return r.fail(r.err)
	}
	if err := r.fail(r.err); err != nil {
		return fmt.Errorf("%w; the job had failed: %w", err, r.err)
	}
	return r.err
}

// withCause returns the error of a handler that was told to stop.
func withCause(cause, err error) error {
	switch {
	case errors.Is(cause, context.DeadlineExceeded):
		return fmt.Errorf("the job exceeded its %s: %w", jsapi.HdrJobTimeout, err)
	case errors.Is(err, cause):
		return err
	}
	return fmt.Errorf("%w: %w", cause, err)
}

// ack finishes the job with as many bytes of the result as fit a limit and the server's max_payload. It does not wait for
// the answer. Only a rejection tells the worker that the queue has no large results, or no history.
func (r *run) ack(result string, limit int) {
	if r.lease.Plain {
		result = ""
	}
	body, headers, kept := jsapi.ReplyAck, "", 0
	if result != "" {
		room := r.worker.conn.BodyLimit() - ackOverhead - len(r.lease.AckSubject) - len(r.Progress())
		kept = max(min(len(result), limit, room), 0)
		body += " " + result[:kept]
	}
	if kept > jsapi.MaxJobResult {
		headers += wire.HeaderLine(jsapi.HdrJobCanTruncate, "true")
	}
	if kept < len(result) {
		headers += wire.HeaderLine(jsapi.HdrJobResultTruncated, "true")
	}
	r.lease.Send(body, headers, func(reply *loop.Reply) {
		switch answer := reply.Answer; {
		case answer == jsapi.ReplyErrTooLarge && kept > jsapi.MaxJobResult:
			r.ack(result, jsapi.MaxJobResult)
		case answer == jsapi.ReplyErrTooLarge && result != "":
			r.warn(fmt.Errorf("its result of %d bytes is too large for the server", len(result)))
			r.ack("", 0)
		case answer == jsapi.ReplyErrNoHistory && result != "":
			r.ack("", 0)
		case answer == jsapi.ReplyErrLeaseLost:
			r.Report(fmt.Errorf("the job finished too late: %w", ErrLeaseLost))
		default:
			r.warnIfTruncated(len(result), kept, limit)
			r.Report(rejection(answer))
		}
	})
}

func (r *run) warnIfTruncated(size, kept, limit int) {
	remedy := ""
	if limit == jsapi.MaxJobResult {
		remedy = `; "holdfast queue edit --large-results" raises the limit`
	}
	if kept < size {
		cause := fmt.Errorf("its result of %d bytes was %w to %d%s", size, ErrResultTruncated, kept, remedy)
		r.warn(truncationError{cause, size})
	}
}

type truncationError struct {
	error
	size int
}

func (e truncationError) Unwrap() error { return e.error }

// ResultSize returns the size of the handler's result. The command "holdfast work" uses it.
func (e truncationError) ResultSize() int { return e.size }

func (r *run) snooze(delay time.Duration) error {
	return rejection(r.lease.Await(r.lease.SnoozeBody(delay), "").Answer)
}

func (r *run) fail(failure error) error {
	text := errorText(failure, max(min(jsapi.MaxJobErrorBytes, r.worker.conn.BodyLimit()/2), jsapi.MaxJobErrorText))
	// A header loses line breaks, and is ignored without history, so it has the text only if the body cannot.
	inHeader := wire.HeaderLine(jsapi.HdrJobError, strings.NewReplacer("\r", " ", "\n", " ").Replace(text))
	body, headers := jsapi.ReplyNak+" "+text, ""
	if _, permanent := errors.AsType[loop.PermanentError](failure); permanent {
		body = jsapi.ReplyTerm + " " + text
	} else if retry, delayed := errors.AsType[loop.RetryError](failure); delayed {
		body, headers = jsapi.ReplyNak+" "+retry.Delay.String(), inHeader
	} else if isDelay(text) {
		body, headers = jsapi.ReplyNak, inHeader
	}
	if errors.As(failure, new(loop.HoldError)) && loop.SparesAttempt(failure) {
		headers += wire.HeaderLine(hdrHeld, "true")
	}
	return rejection(r.lease.Await(body, headers).Answer)
}

// isDelay reports whether the server might read the text of a nak as its delay.
func isDelay(text string) bool {
	_, err := jsapi.ParseDuration(text)
	isNumber := strings.Trim(text, "+-.0123456789 ") == ""
	isDuration := err == nil && !isNumber
	return isDuration || jsapi.ParseAck([]byte(jsapi.ReplyNak+" "+text)).HasDelay
}

// rejection turns the answer to an outcome into an error. A lost lease is none: an earlier try may have ended it.
func rejection(answer string) error {
	switch answer {
	case "", jsapi.ReplyErrLeaseLost:
		return nil
	case loop.AnswerStopped:
		return errUnconfirmed
	}
	return fmt.Errorf("the server rejected the outcome with %q", answer)
}
