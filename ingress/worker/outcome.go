package worker

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// confirmTimeout is how long an outcome waits for its confirmation before it is sent again.
	confirmTimeout = 2 * time.Second
	// lastTries is how long an outcome is still sent after the grace period, or once the lease is lost.
	lastTries = 5 * time.Second
)

func (l *lease) ack(jobs context.Context, result []byte) error {
	reply, err := l.sendResult(jobs, result)
	tooLarge := errors.Is(err, nats.ErrMaxPayload) || reply == jsapi.ReplyErrTooLarge
	if tooLarge {
		l.w.OnError(fmt.Errorf("job %d: its result of %d bytes is too large for the server", l.job.Seq, len(result)))
	}
	if tooLarge || reply == jsapi.ReplyErrNoHistory {
		reply, err = l.sendResult(jobs, nil)
	}
	if reply == jsapi.ReplyErrLeaseLost {
		return fmt.Errorf("the job finished too late: %w", ErrLeaseLost)
	}
	return rejection(reply, err)
}

// sendResult sends as much of a result as the queue accepts. Only a rejection tells the worker that the queue has no
// large results.
func (l *lease) sendResult(jobs context.Context, result []byte) (reply string, err error) {
	if len(result) == 0 || l.w.plainStream.Load() {
		return l.confirm(jobs, l.message(jsapi.ReplyAck))
	}
	m, kept := l.resultMessage(result, jsapi.MaxJobValue)
	reply, err = l.confirm(jobs, m)
	remedy := ""
	if reply == jsapi.ReplyErrTooLarge && kept > jsapi.MaxJobResult {
		remedy = `; "holdfast queue edit --large-results" raises the limit`
		m, kept = l.resultMessage(result, jsapi.MaxJobResult)
		reply, err = l.confirm(jobs, m)
	}
	if size := len(result); kept < size {
		cause := fmt.Errorf("job %d: its result of %d bytes was %w to %d%s",
			l.job.Seq, size, ErrResultTruncated, kept, remedy)
		l.w.OnError(truncationError{cause, size})
	}
	return reply, err
}

type truncationError struct {
	error
	size int
}

func (e truncationError) Unwrap() error { return e.error }

// ResultSize returns the size of the handler's result. The command "holdfast work" uses it.
func (e truncationError) ResultSize() int { return e.size }

// resultMessage returns an ack with as many bytes of the result as fit the limit and the server's max_payload.
func (l *lease) resultMessage(result []byte, limit int) (m *nats.Msg, kept int) {
	m = l.message(jsapi.ReplyAck + " ")
	if min(len(result), limit) > jsapi.MaxJobResult {
		m.Header.Set(jsapi.HdrJobCanTruncate, "true")
	}
	room := func() int { return max(min(limit, int(l.w.nc.MaxPayload())-m.Size()+len(m.Subject)), 0) }
	if len(result) > room() {
		m.Header.Set(jsapi.HdrJobResultTruncated, "true")
		result = result[:min(len(result), room())]
	}
	m.Data = append(m.Data, result...)
	return m, len(result)
}

func (l *lease) snooze(jobs context.Context, delay time.Duration) error {
	verb := jsapi.ReplySnooze
	if l.w.plainStream.Load() {
		verb = jsapi.ReplyNak
	}
	return rejection(l.confirm(jobs, l.message(verb+" "+delay.String())))
}

func (l *lease) fail(jobs context.Context, failure error) error {
	text := MaskSecrets(failure.Error())
	limit := max(min(jsapi.MaxJobErrorBytes, int(l.w.nc.MaxPayload())/2), jsapi.MaxJobErrorText)
	text = strings.TrimSpace(strings.ToValidUTF8(text[:min(len(text), limit)], ""))
	m := l.message(jsapi.ReplyNak + " " + text)
	if _, permanent := errors.AsType[permanentError](failure); permanent {
		m = l.message(jsapi.ReplyTerm + " " + text)
	} else if retry, delayed := errors.AsType[delayedError](failure); delayed {
		m = l.message(jsapi.ReplyNak + " " + retry.delay.String())
		m.Header.Set(jsapi.HdrJobError, text)
	} else if isDelay(text) {
		// Only here, because a header loses line breaks, and is ignored without history.
		m = l.message(jsapi.ReplyNak)
		m.Header.Set(jsapi.HdrJobError, text)
	}
	if isHeld(failure) {
		m.Header.Set(hdrHeld, "true")
	}
	return rejection(l.confirm(jobs, m))
}

// isDelay reports whether the server might read the text of a nak as its delay.
func isDelay(text string) bool {
	_, err := jsapi.ParseDuration(text)
	isNumber := strings.Trim(text, "+-.0123456789 ") == ""
	isDuration := err == nil && !isNumber
	return isDuration || jsapi.ParseAck([]byte(jsapi.ReplyNak+" "+text)).HasDelay
}

// rejection turns the results of confirm into an error. A lost lease is none: an earlier try may have ended it.
func rejection(reply string, err error) error {
	if err == nil && reply != "" && reply != jsapi.ReplyErrLeaseLost {
		return fmt.Errorf("the server rejected the outcome with %q", reply)
	}
	return err
}

// confirm sends an outcome until the server answers. It gives up only lastTries after the end of jobs or of the lease.
func (l *lease) confirm(jobs context.Context, m *nats.Msg) (string, error) {
	reply, err := l.repeat(jobs, m, l.lost.Load)
	if mayRepeat(err) {
		last, cancel := context.WithTimeout(context.WithoutCancel(jobs), lastTries)
		defer cancel()
		reply, err = l.repeat(last, m, func() bool { return false })
	}
	if err != nil {
		return "", fmt.Errorf("the outcome was not confirmed, so the job may run again: %w", err)
	}
	return reply, nil
}

// repeat sends a reply until the server answers, ctx ends or giveUp returns true.
func (l *lease) repeat(ctx context.Context, m *nats.Msg, giveUp func() bool) (reply string, err error) {
	for err = nats.ErrConnectionReconnecting; ctx.Err() == nil && !giveUp(); sleep(ctx, retryPause) {
		if l.w.nc.IsReconnecting() { // nats.go would buffer every try
			continue
		}
		reply, err = l.request(ctx, m, confirmTimeout)
		if !mayRepeat(err) {
			break
		}
	}
	return reply, err
}

func mayRepeat(err error) bool {
	return err != nil && !isClosed(err) && !errors.Is(err, nats.ErrMaxPayload)
}
