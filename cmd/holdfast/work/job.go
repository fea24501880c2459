package work

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/work/supervisor"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/worker"
)

// exitPermanent is the exit code of a failure that no retry can fix: EX_DATAERR of sysexits.h.
const exitPermanent = 65

// A runner turns jobs into processes or requests, and their ends into outcomes.
type runner struct {
	// attempt runs a job. It returns the outcome as a text for the log, if it needs one, and as the handler's error.
	attempt func(context.Context, *worker.Job, *output) (summary string, err error)

	argv        []string
	supervisors supervisor.Pool
	resources   resources
	stderr      io.Writer
	logsStderr  bool
	secrets     secretPatterns
	fail        context.CancelCauseFunc // takes a fatalError
	abort       chan struct{}           // closed when the grace period is interrupted
}

// loggedError is the error of a job whose end is in the log already.
type loggedError struct{ error }

func (e loggedError) Unwrap() error { return e.error }

func (r *runner) log(format string, args ...any) { natsclient.Line(r.stderr, format, args...) }

func (r *runner) logError(err error) {
	// Only handle knows the whole size of a result that was not read to its end, so it reports that truncation.
	var truncated interface{ ResultSize() int }
	if errors.As(err, &truncated) && truncated.ResultSize() > jsapi.MaxJobValue {
		return
	}
	if _, logged := errors.AsType[loggedError](err); !logged {
		r.log("Warning: %s", err.Error())
	}
}

// handle is the worker.Handler.
func (r *runner) handle(ctx context.Context, job *worker.Job) ([]byte, error) {
	began := time.Now()
	out := &output{job: job, secrets: r.secrets, warn: func(text string) { r.log("Warning: job %d: %s", job.Seq, text) }}
	r.resources.begin()
	summary, err := r.attempt(ctx, job, out)
	r.resources.end(err)
	if short, ok := errors.AsType[shortageError](err); ok {
		summary, err = short.summary(), worker.Snooze(0)
	}
	if summary != "" {
		r.log("Job %d on %s, attempt %d, %s: %s", job.Seq, job.Subject, job.Attempt,
			time.Since(began).Round(time.Millisecond), summary)
	}
	const wasCut = "was cut to 4194304 bytes, or to 65536 if the queue has no large results"
	switch {
	case err != nil:
		return nil, loggedError{err}
	case out.resultSize > jsapi.MaxJobValue:
		out.warn(fmt.Sprintf("its result of %d bytes %s", out.resultSize, wasCut))
	case len(out.result) > jsapi.MaxJobValue:
		out.warn("its result " + wasCut)
	}
	return out.result, nil
}

// run runs the process of a job.
func (r *runner) run(ctx context.Context, job *worker.Job, out *output) (summary string, err error) {
	asking, stopAsking := context.WithCancel(ctx)
	defer stopAsking()
	readError := out.readError
	if r.logsStderr {
		readError = out.logError
	}
	readers := []func(io.Reader){
		out.readResult,
		func(stderr io.Reader) { readError(io.TeeReader(stderr, r.stderr)) },
		func(control io.Reader) { out.readControl(asking, control) },
	}
	p, err := startProcess(&r.supervisors, r.argv, environment(job), descriptors{job.Data, readers, &out.answers})
	if err != nil {
		return r.notStarted(err)
	}
	var stopped error
	select {
	case <-p.Exited():
		p.awaitOutput(outputWait)
	case <-ctx.Done():
		stopped = context.Cause(ctx)
	case <-r.abort:
		stopped = worker.ErrShutdown
		stopAsking()
	}
	if err := p.stop(); err != nil {
		out.warn(err.Error())
	}
	if stopped != nil {
		summary, err = interrupted(stopped)
		return summary, withCheckpoint(out.explain(err), out.unsaved)
	}
	return outcome(job, out, p.Err())
}

// notStarted returns the outcome of a job whose process could not be started.
func (r *runner) notStarted(cause error) (summary string, err error) {
	remedy := ""
	switch {
	case isShortage(cause):
		return "", shortageError{cause}
	case errors.Is(cause, syscall.E2BIG): // the job's headers are to blame
		return "failed: " + cause.Error(), cause
	case errors.Is(cause, syscall.ENOEXEC):
		remedy = "; a script needs a first line such as #!/bin/sh"
	case errors.Is(cause, syscall.ENOENT):
		remedy = "; check the program, and the interpreter in its first line"
	}
	// Every job would fail, and use up its attempts.
	r.fail(fatalError{fmt.Errorf("cannot run %q: %w%s", r.argv[0], cause, remedy)})
	return "returned to the queue", worker.Snooze(0)
}

// outcome returns the outcome of a job whose process has exited without being stopped, with the given error.
func outcome(job *worker.Job, out *output, exit error) (summary string, err error) {
	switch status, exited := errors.AsType[supervisor.ExitError](exit); {
	case exit != nil:
		err = out.explain(exit)
		permanent := exited && status.ExitStatus() == exitPermanent
		exitedWithOne := exited && status.ExitStatus() == 1
		// These two codes add nothing to the program's own words.
		if text := out.last(out.stderr, jsapi.MaxJobErrorText); text != "" && (permanent || exitedWithOne) {
			err = errors.New(text)
		}
		if permanent {
			return "failed permanently: " + exit.Error(), worker.Permanent(err)
		}
		return "failed: " + exit.Error(), err
	case out.badLine != nil: // it may have been meant as a snooze, so the job is not done
		return "failed: " + out.badLine.Error(), out.explain(out.badLine)
	case out.snooze != nil:
		return out.snooze.Error(), withCheckpoint(out.snooze, cmp.Or(out.next, out.unsaved))
	case out.await != nil:
		return out.await.Error(), withCheckpoint(out.await, cmp.Or(out.next, out.unsaved))
	case len(out.batches) > 0:
		err = worker.Wait(cmp.Or(out.step, job.Progress()), out.batches...)
		return err.Error(), withCheckpoint(err, cmp.Or(out.next, out.unsaved))
	}
	return "done", nil
}

// interrupted returns the outcome of a job that was stopped.
func interrupted(cause error) (summary string, err error) {
	switch {
	case errors.Is(cause, worker.ErrShutdown):
		return "stopped, and returned to the queue", worker.Snooze(0)
	case errors.Is(cause, context.DeadlineExceeded):
		cause = errors.New("the job exceeded its " + jsapi.HdrJobTimeout)
	}
	return "stopped: " + strings.TrimPrefix(cause.Error(), "holdfast: "), cause
}

// header returns the value of a job's header, whose name may have any case.
func header(job *worker.Job, name string) string {
	for key, values := range job.Header {
		if strings.EqualFold(key, name) && len(values) > 0 {
			return values[0]
		}
	}
	return ""
}

// environment returns the variables of a job's process. Those that the job lacks are empty, and never inherited.
func environment(job *worker.Job) []string {
	env := os.Environ()
	for _, variable := range []string{
		"JOB_SEQ=" + strconv.FormatUint(job.Seq, 10), "JOB_ID=" + job.ID, "JOB_SUBJECT=" + job.Subject,
		"JOB_ATTEMPT=" + strconv.Itoa(job.Attempt), "JOB_PROGRESS=" + job.Progress(),
		"JOB_CHECKPOINT=" + string(job.Checkpoint()),
		"JOB_TENANT=" + job.Tenant, "JOB_KEY=" + job.Key, "TRACEPARENT=" + job.Trace[jsapi.HdrTraceParent],
		"JOB_SCHEDULED_AT=" + header(job, jsapi.HdrJobScheduledAt), "JOB_LABELS=" + header(job, jsapi.HdrJobLabels),
	} {
		env = append(env, strings.ReplaceAll(variable, "\x00", "\uFFFD"))
	}
	return env
}
