package work

import (
	"context"
	"slices"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/worker"
)

// timeoutOnWrite ends a job's time as soon as the job has written something.
type timeoutOnWrite context.CancelCauseFunc

func (stop timeoutOnWrite) Write(p []byte) (int, error) {
	stop(context.DeadlineExceeded)
	return len(p), nil
}

func TestTheErrorOfATimeoutHasTheLastOutput(t *testing.T) {
	t.Parallel()
	ctx, stop := context.WithCancelCause(t.Context())
	defer stop(nil)
	r := &runner{argv: []string{"sh", "-c", "echo page 7 >&2; exec sleep 3600"}, stderr: timeoutOnWrite(stop)}
	r.attempt = r.run
	defer r.supervisors.Close()
	_, err := r.handle(ctx, &worker.Job{})
	if want := "the job exceeded its Holdfast-Timeout: page 7"; err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

func TestProgramsAndEndpointsGetTheTimeOfAFiring(t *testing.T) {
	t.Parallel()
	const at = "2030-01-01T08:00:00Z"
	job := &worker.Job{Header: nats.Header{jsapi.HdrJobScheduledAt: {at}}}
	if !slices.Contains(environment(job), "JOB_SCHEDULED_AT="+at) {
		t.Error("the environment lacks the time")
	}
	if got := new(webhook).headers(job).Get("Holdfast-Scheduled-At"); got != at {
		t.Errorf("the request has the time %q", got)
	}
}
