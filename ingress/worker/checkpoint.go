package worker

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Checkpoint returns what this run of the job or an earlier one has saved last, or nil.
func (j *Job) Checkpoint() []byte {
	j.mu.Lock()
	defer j.mu.Unlock()
	return bytes.Clone(j.checkpoint)
}

// SaveCheckpoint stores up to 256 KiB for the job's later runs, also those after a redrive, and returns when the server has
// confirmed that. The queue needs history. The error is [ErrLeaseLost] or [ErrCancelled] if this run should stop.
func (j *Job) SaveCheckpoint(ctx context.Context, data []byte) error {
	j.saving.Lock() // so that the repeat of an older checkpoint cannot follow a newer one
	defer j.saving.Unlock()
	if l := j.lease; l != nil {
		m := l.message(jsapi.ReplyProgress)
		setCheckpoint(m, data)
		if _, _, err := l.ask(ctx, m); err != nil {
			return fmt.Errorf("cannot save the checkpoint: %w", err)
		}
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.checkpoint = bytes.Clone(data)
	return nil
}

// Signal returns the value of a signal, or false if the job does not have it. It does not wait; see [WaitForSignal].
func (j *Job) Signal(ctx context.Context, name string) (value []byte, ok bool, err error) {
	if j.lease == nil {
		return nil, false, nil
	}
	value, ok, err = j.lease.ask(ctx, j.lease.signalRequest(name))
	if err != nil {
		err = fmt.Errorf("cannot read the signal %.80q: %w", name, err)
	}
	return value, ok, err
}

type signalError struct{ name, timeout string }

func (e signalError) Error() string { return "waiting for the signal " + e.name }

// WaitForSignal returns the error with which a handler suspends its job until it has a signal, or the timeout is over. Zero
// means no timeout. The job frees its slot and uses no attempt. The handler then starts from the top, and calls
// [Job.Signal].
func WaitForSignal(name string, timeout time.Duration) error {
	if timeout == 0 {
		return signalError{name, jsapi.DelayForever}
	}
	return signalError{name, min(max(timeout, 0), jsapi.MaxJobDelay).String()}
}

type checkpointError struct {
	error

	data []byte
}

func (e checkpointError) Unwrap() error { return e.error }

// WithCheckpoint adds a checkpoint to the result of [Snooze], [Wait] or [WaitForSignal]. Both are saved together, so no run
// sees the checkpoint without having waited.
func WithCheckpoint(suspension error, data []byte) error {
	if suspension == nil {
		return nil
	}
	return checkpointError{suspension, data}
}

func (l *lease) signalRequest(name string) *nats.Msg { return l.signalMessage(name, "0s") }

func (l *lease) signalMessage(name, timeout string) *nats.Msg {
	if strings.ContainsFunc(name, unicode.IsSpace) {
		name = "" // the server would trim it, but must reject it
	}
	return l.message(jsapi.ReplySignal + " " + name + " " + timeout)
}

func setCheckpoint(m *nats.Msg, data []byte) {
	m.Header.Set(jsapi.HdrJobCheckpoint, base64.StdEncoding.EncodeToString(data))
}

// ask sends a checkpoint or a signalRequest until the server answers or ctx ends.
func (l *lease) ask(ctx context.Context, m *nats.Msg) (value []byte, ok bool, err error) {
	for ; ctx.Err() == nil; sleep(ctx, retryPause) {
		if l.w.nc.IsReconnecting() { // nats.go would buffer every try
			continue
		}
		reply, err := l.request(ctx, m, confirmTimeout)
		switch text, found := strings.CutPrefix(reply, jsapi.ReplyValue+" "); {
		case found:
			return []byte(text), true, nil
		case err == nil && (reply == "" || reply == jsapi.ReplyErrNoSignal):
			return nil, false, nil
		case err == nil:
			return nil, false, stepError(reply)
		case isClosed(err), errors.Is(err, nats.ErrMaxPayload):
			return nil, false, err
		}
	}
	return nil, false, context.Cause(ctx)
}

// stepError explains why the server has rejected a checkpoint or a request for a signal.
func stepError(reply string) error {
	switch answer, _, _ := strings.Cut(reply, ":"); answer {
	case jsapi.ReplyErrLeaseLost:
		return ErrLeaseLost
	case jsapi.ReplyErrCancelled:
		return ErrCancelled
	case jsapi.ReplyErrNoHistory:
		return errors.New(`the queue needs history; add it with "holdfast queue edit --history"`)
	case jsapi.ReplyErrTooLarge:
		return fmt.Errorf("the checkpoint exceeds %d bytes, or max_payload together with its job", jsapi.MaxJobCheckpoint)
	case jsapi.ReplyErrBadSignal:
		return errors.New("the name of a signal has 1 to 255 bytes without spaces or control characters")
	}
	return fmt.Errorf("the server replied %q", reply)
}

// addCheckpoint adds the handler's WithCheckpoint, if there is one, to the reply that suspends the job.
func (l *lease) addCheckpoint(m *nats.Msg) {
	if with, ok := errors.AsType[checkpointError](l.err); ok {
		setCheckpoint(m, with.data)
	}
}

// suspend sends a wait for a signal, or a snooze with a checkpoint. If the server rejects it, the attempt fails.
func (l *lease) suspend(jobs context.Context, m *nats.Msg) error {
	l.addCheckpoint(m)
	var failure error
	switch reply, err := l.confirm(jobs, m); {
	case errors.Is(err, nats.ErrMaxPayload):
		failure = stepError(jsapi.ReplyErrTooLarge)
	case err != nil || rejection(reply, nil) == nil:
		return err
	case strings.HasPrefix(reply, jsapi.ReplyValue), reply == jsapi.ReplyErrNoSignal: // the wait is over already
		return l.snooze(jobs, 0)
	default:
		failure = stepError(reply)
	}
	failure = fmt.Errorf("cannot suspend the job: %w", failure)
	return errors.Join(failure, l.fail(jobs, failure))
}
