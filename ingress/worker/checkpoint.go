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

	"github.com/holdfast-mq/holdfast/clients/go/loop"
	"github.com/holdfast-mq/holdfast/clients/go/wire"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Checkpoint returns what this run of the job or an earlier one has saved last, or nil.
func (j *Job) Checkpoint() []byte {
	if data := j.checkpoint.Load(); data != nil {
		return bytes.Clone(*data)
	}
	return nil
}

// SaveCheckpoint stores up to 256 KiB for the job's later runs, also those after a redrive, and returns when the server has
// confirmed that. The queue needs history. The error is [ErrLeaseLost] or [ErrCancelled] if this run should stop.
func (j *Job) SaveCheckpoint(ctx context.Context, data []byte) error {
	if j.worker != nil {
		if _, _, err := j.ask(ctx, jsapi.ReplyProgress, checkpointLine(data)); err != nil {
			return fmt.Errorf("cannot save the checkpoint: %w", err)
		}
	}
	j.checkpoint.Store(new(bytes.Clone(data)))
	return nil
}

// Signal returns the value of a signal, or false if the job does not have it. It does not wait; see [WaitForSignal].
func (j *Job) Signal(ctx context.Context, name string) (value []byte, ok bool, err error) {
	if j.worker == nil {
		return nil, false, nil
	}
	value, ok, err = j.ask(ctx, signalRequest(name, "0s"), "")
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

func signalRequest(name, timeout string) string {
	if strings.ContainsFunc(name, unicode.IsSpace) {
		name = "" // the server would trim it, but must reject it
	}
	return jsapi.ReplySignal + " " + name + " " + timeout
}

func checkpointLine(data []byte) string {
	return wire.HeaderLine(jsapi.HdrJobCheckpoint, base64.StdEncoding.EncodeToString(data))
}

// ask sends a checkpoint or a signalRequest, and waits until the server answers or ctx ends. It first waits for the answer
// to the previous one, so that the repeat of an older checkpoint cannot follow a newer one.
func (j *Job) ask(ctx context.Context, body, headers string) (value []byte, ok bool, err error) {
	if ctx.Err() != nil {
		return nil, false, context.Cause(ctx)
	}
	answered := make(chan string, 1)
	for turn := j.asking; ; {
		select {
		case <-ctx.Done():
			return nil, false, context.Cause(ctx)
		case turn <- struct{}{}:
			turn = nil
			j.lease.Send(body, headers, func(reply *loop.Reply) {
				answered <- reply.Answer
				<-j.asking
			})
		case answer := <-answered:
			if text, found := strings.CutPrefix(answer, jsapi.ReplyValue+" "); found {
				return []byte(text), true, nil
			}
			return nil, false, stepError(answer)
		}
	}
}

// stepError explains why the server has rejected a checkpoint or a request for a signal, if it has.
func stepError(reply string) error {
	switch answer, _, _ := strings.Cut(reply, ":"); answer {
	case "", jsapi.ReplyErrNoSignal:
		return nil
	case jsapi.ReplyErrLeaseLost, loop.AnswerStopped:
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

// checkpointHeader returns the handler's WithCheckpoint, if there is one, for the reply that suspends the job.
func (r *run) checkpointHeader() string {
	if with, ok := errors.AsType[checkpointError](r.err); ok {
		return checkpointLine(with.data)
	}
	return ""
}

// suspend sends a wait for a signal, or a snooze with a checkpoint. If the server rejects it, the attempt fails.
func (r *run) suspend(body string) error {
	answer := r.lease.Await(body, r.checkpointHeader()).Answer
	if err := rejection(answer); err == nil || errors.Is(err, errUnconfirmed) {
		return err
	}
	if strings.HasPrefix(answer, jsapi.ReplyValue) || answer == jsapi.ReplyErrNoSignal { // the wait is over already
		return r.snooze(0)
	}
	failure := fmt.Errorf("cannot suspend the job: %w", stepError(answer))
	return errors.Join(failure, r.fail(failure))
}
