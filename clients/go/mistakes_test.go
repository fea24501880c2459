package holdfast

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
)

func TestResultSaysWhatTheJobWaitsFor(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		var logged strings.Builder
		c.logger = slog.New(slog.NewTextHandler(&logged, nil))
		s.intercept = func(m *nats.Msg) (*nats.Msg, error) {
			var request apiRequest
			err := json.Unmarshal(m.Data, &request)
			s.latency = parseDuration(request.Wait)
			return text(`{"seq":1,"state":"ready","held_by":"no_worker","errors":[{"text":"busy\nstack"}]}`), err
		}
		for _, timeout := range []time.Duration{time.Second, time.Minute} {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			start := time.Now()
			_, err := numberTask.BySeq(c, 1).Result(ctx)
			cancel()
			wantError(t, err, context.DeadlineExceeded, `Q was last seen ready, without a worker, after the failure "busy"`)
			equal(t, time.Since(start), timeout)
		}
		equal(t, strings.Count(logged.String(), "has no worker"), 1)
	})
}

func TestStructWithoutExportedFieldsIsRejected(t *testing.T) {
	type hidden struct{ id int }
	ctx, c := t.Context(), NewTestClient()
	_, err := NewTask[hidden, any]("Q", "args").Enqueue(ctx, c.Client, hidden{id: 1})
	wantError(t, err, ErrInvalid, "hidden has no exported field")
	_, err = NewTask[int, *hidden]("Q", "result").Enqueue(ctx, c.Client, 1)
	wantError(t, err, ErrInvalid, "hidden has no exported field")
	must(NewTask[time.Time, struct{}]("Q", "valid").Enqueue(ctx, c.Client, time.Now()))

	job := must(flowTask.Enqueue(ctx, c.Client, 1))
	equal(t, c.Drain(ctx, flowTask.Handle(func(ctx context.Context, job *Job, _ int) (any, error) {
		payment, err := Step(ctx, job, "charge", func() (hidden, error) { panic("the step has run") })
		return payment.id, err
	})) != nil, true)
	_, err = job.Result(ctx)
	wantError(t, err, ErrDead, `step "charge": holdfast.hidden has no exported field`)
}

func TestJobErrorExplainsItsReason(t *testing.T) {
	for reason, want := range map[string]string{"nak": "no attempts left", "term": "permanent failure", "timeout": "timeout"} {
		equal(t, &JobError{Seq: 1, State: stateDead, Reason: reason}, "holdfast: job 1 is dead ("+want+")")
	}
}

func TestWorkerReportsAnOutageOnce(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		reported := make(chan error, 100)
		defer startWorker(t, c, Worker{OnError: func(_ *Job, err error) { reported <- err }}, untilStopped)()
		s.set(func() { s.status = nats.RECONNECTING })
		pass(5 * time.Second)
		equal(t, len(reported), 1)
		equal(t, <-reported, "the NATS connection is down; the worker continues when it is back")
	})
}

func TestNewNamesAMissingConnection(t *testing.T) {
	defer func() { equal(t, strings.Contains(fmt.Sprint(recover()), "nats.Connect"), true) }()
	New(nil)
}

func TestLongTaskNameFailsOnlyEnqueues(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		name := strings.Repeat("é", 128)
		task := NewTask[int, int]("Q", name)
		_, err := task.Enqueue(t.Context(), c, 1)
		wantError(t, err, ErrInvalid, "256 bytes; the limit is 255")
		must(NewTask[int, int]("Q", strings.Repeat("x", 255)).Enqueue(t.Context(), c, 1))
		defer startHandler(t, c, Worker{}, task.Handle(func(context.Context, *Job, int) (int, error) { return 7, nil }))()
		s.deliver(name, 1)
		s.wantReplies("1 +ACK 7")
	})
}

func TestForgottenTenantIsLeftToTheServer(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		task := NewTask[int, int]("Q", "billing.run")
		equal(t, must(task.OutboxRow(t.Context(), c, 1)).Headers, `{"X-Holdfast-No-Tenant":"true"}`)
		s.intercept = func(*nats.Msg) (*nats.Msg, error) {
			s.intercept = nil
			return text(`{"seqs":[0],"errors":[{"index":0,"err_code":10003,"description":"so each job needs a tenant","reason":"tenant_required"}]}`), nil
		}
		_, err := task.Enqueue(t.Context(), c, 1)
		wantError(t, err, ErrInvalid, "needs a tenant")
		must(task.Enqueue(t.Context(), c, 2))
		must(task.Enqueue(t.Context(), c, 3))
		for i := range 3 { // also after a success, because the queue may be created again with a tenant token
			equal(t, s.requests[i].Header.Get(hdrNoTenant), "true")
		}
	})
}

func TestQueueNameInAnotherCase(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		for range 2 {
			must(must(NewTask[int, int]("q", "number").Enqueue(t.Context(), c, 1)).Info(t.Context()))
		}
		equal(t, s.requests[1].Subject, "$JS.API.JOB.INFO.Q")
		equal(t, s.logged("differs only in case"), 1)
	})
}

func TestLogEscapesControlCharacters(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		defer startWorker(t, c, Worker{}, func(context.Context, *Job, int) (int, error) { panic("a\x1b[2J\r\u009bb") })()
		s.deliver("number", 1)
		equal(t, s.logged(`a\x1b[2J\r\u009bb`), 1)
		equal(t, s.logged("\n"), 1)
	})
}

func TestPanicAtALargeIntegerIsExplained(t *testing.T) {
	task := NewTask[any, float64]("Q", "half")
	half := task.Handle(func(_ context.Context, _ *Job, n any) (float64, error) {
		return n.(float64) / 2, nil //nolint:errcheck,forcetypeassert // the mistake under test
	})
	run := func(n any) error {
		c := NewTestClient()
		must(task.Enqueue(t.Context(), c.Client, n))
		return c.Drain(t.Context(), half)
	}
	equal(t, strings.Contains(run(1<<53+1).Error(), "keeps its value"), true)
	equal(t, strings.Contains(run("text").Error(), "keeps its value"), false)
}

func TestPurgeNeedsATenantOrAllTenants(t *testing.T) {
	c := NewTestClient()
	for _, tenant := range []string{"acme", "bolt", "bolt"} {
		must(numberTask.Enqueue(t.Context(), c.Client, 1, Tenant(tenant)))
	}
	for _, filter := range []Filter{{}, {Task: "number"}, {State: "ready"}, {Tenant: "acme", AllTenants: true}} {
		_, err := c.Queue("Q").Purge(t.Context(), filter)
		wantError(t, err, ErrInvalid, "AllTenants")
	}
	equal(t, must(c.Queue("Q").Purge(t.Context(), Filter{Tenant: "acme"})), 1)
	equal(t, must(c.Queue("Q").Purge(t.Context(), Filter{AllTenants: true})), 2)
}

func TestErrorsAreRecognizedByReason(t *testing.T) {
	for _, c := range []struct {
		code   int
		reason string
		want   error
	}{
		{10003, "tenant_required", ErrInvalid},
		{codeNoStream, "queue_case", ErrNoQueue},
		{10003, "lease_lost", ErrRejected},
		{10003, "feature_level", ErrTooOld},
		{10003, "unsupported", ErrTooOld},
		{10003, "a later one", ErrRejected},
		{10003, "", ErrRejected},
	} {
		err := (&apiError{Code: c.code, Description: "the description", Reason: c.reason}).classify("Q")
		wantError(t, err, c.want, "the description")
		equal(t, errors.As(err, new(parentEndedError)), c.reason == "lease_lost")
	}
}
