package holdfast

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/clients/go/loop"
)

var briefTask = NewTask[int, int]("Q", "brief", Timeout(2*time.Second))

// wantProbes checks that each probe is "ok", or fails with a text.
func wantProbes(t *testing.T, c *Client, ready, live string) {
	t.Helper()
	synctest.Wait()
	for path, want := range map[string]string{"/readyz": ready, "/health/livez": live} {
		got, code := httptest.NewRecorder(), http.StatusServiceUnavailable
		if want == "ok" {
			code = http.StatusOK
		}
		c.HealthHandler().ServeHTTP(got, httptest.NewRequest(http.MethodGet, path, http.NoBody))
		if got.Code != code || !strings.Contains(got.Body.String(), want) {
			t.Fatalf("%s: %d %s, want %q", path, got.Code, got.Body, want)
		}
	}
}

func hangUntil(release <-chan struct{}) func(context.Context, *Job, int) (int, error) {
	return func(context.Context, *Job, int) (int, error) {
		<-release
		return 0, nil
	}
}

func TestAbandonedHandlersFreeTheirSlotsUpToALimit(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		release, stopped := make(chan struct{}), make(chan error)
		defer close(release)
		go func() { stopped <- c.Work(t.Context(), Worker{Concurrency: 1}, briefTask.Handle(hangUntil(release))) }()
		hang := func() {
			wantProbes(t, c, "ok", "ok")
			s.deliver("brief", 1)
			pass(2*time.Second + abandonAfter)
			s.wantReplies()
			pass(time.Second)
			s.wantReplies("1 -NAK context.deadlineExceededError: the job timed out, and its handler did not stop")
		}
		for range minAbandoned {
			hang()
		}
		wantProbes(t, c, "abandoned", "abandoned")
		equal(t, len(locked(s, &s.pulls)), minAbandoned)
		equal(t, s.logged("task=brief seq=1"), minAbandoned)

		release <- struct{}{}
		hang()
		equal(t, s.logged("ready again"), 1)
		start := time.Now()
		equal(t, strings.Contains((<-stopped).Error(), "10 abandoned handlers"), true)
		equal(t, time.Since(start).Round(5*time.Second), giveUpAfter)
		wantProbes(t, c, "abandoned", "abandoned")

		defer startWorker(t, c, Worker{}, untilStopped)()
		wantProbes(t, c, "ok", "ok")
	})
}

func TestTimeoutEndsTheContext(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		stopped := make(chan error)
		defer startWorker(t, c, Worker{Concurrency: 1}, func(ctx context.Context, _ *Job, _ int) (int, error) {
			<-ctx.Done()
			stopped <- ctx.Err()
			return 0, ctx.Err()
		})()
		start := time.Now()
		s.deliver("number", 1)
		equal(t, <-stopped, context.DeadlineExceeded)
		equal(t, time.Since(start).Round(time.Second), time.Hour)
		s.wantReplies("1 -NAK context.deadlineExceededError: holdfast: the job exceeded its timeout")
		wantProbes(t, c, "ok", "ok")
	})
}

func TestHandlerThatIgnoresACancelOrALostLeaseIsAbandonedAndMayStillSucceed(t *testing.T) {
	for answer, kept := range map[string]time.Duration{loop.AnswerCancelled: keepFor, loop.AnswerLeaseLost: 0} {
		withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
			s.answers["+WPI"] = answer
			release := make(chan struct{})
			defer startWorker(t, c, Worker{Concurrency: 1}, hangUntil(release))()
			s.deliver("number", 1)
			pass(maxRenewEvery + abandonAfter + time.Second)
			equal(t, len(locked(s, &s.pulls)), 2)
			pass(kept)
			s.wantReplies("1 -NAK error: the job was stopped, and its handler did not stop")
			close(release)
			s.wantReplies("1 +ACK 0")
		})
	}
}

func TestAnAbandonedHandlerKeepsAnAwaitedLeaseForUpToAMinute(t *testing.T) {
	for _, test := range []struct {
		header, task, answer, want string
		returns                    bool
	}{
		{header: "Holdfast-Key: k", task: "brief", want: "1 -NAK"},
		{header: "Holdfast-Key: k", task: "brief", returns: true, want: "1 -NAK"},
		{header: "Holdfast-Key: k", task: "number", answer: loop.AnswerCancelled, returns: true, want: "1 +ACK"},
		{header: "Holdfast-Priority: 1", task: "number", answer: loop.AnswerCancelled, returns: true, want: "1 +ACK"},
		{header: "Holdfast-Tenant: acme", task: "number", answer: loop.AnswerCancelled, want: "1 -NAK"},
	} {
		withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
			s.answers["+WPI"] = test.answer
			release := make(chan struct{})
			defer close(release)
			handler := map[string]*Task[int, int]{"brief": briefTask, "number": numberTask}[test.task].Handle(hangUntil(release))
			defer startHandler(t, c, Worker{Concurrency: 1}, handler)()
			s.deliverWith(test.header+"\r\n", test.task, 1)
			pass(maxRenewEvery + abandonAfter + time.Second)
			s.wantReplies()
			equal(t, s.logged("abandoned"), 1)
			pass(keepFor - maxRenewEvery)
			equal(t, len(locked(s, &s.replies)) >= 10, true)
			s.wantReplies()
			if test.returns {
				release <- struct{}{}
			} else {
				pass(maxRenewEvery)
			}
			s.wantReplies(test.want)
		})
	}
}

func TestOutageAbandonsNoHandler(t *testing.T) {
	release := func(context.Context, *Job, int) (int, error) {
		<-time.After(2 * time.Minute)
		return 0, nil
	}
	step := func(ctx context.Context, job *Job, n int) (int, error) {
		return Step(ctx, job, "step", func() (int, error) { return n, nil })
	}
	for _, handler := range []Handler{numberTask.Handle(release), briefTask.Handle(step)} {
		withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
			defer startHandler(t, c, Worker{}, handler)()
			s.set(func() { s.status, s.lastErr = nats.RECONNECTING, nats.ErrAuthorization })
			s.deliver(handler.task.Task, sequences(minAbandoned)...)
			pass(3 * time.Minute)
			wantProbes(t, c, "authorization", "ok")
			s.set(func() { s.status = nats.CONNECTED })
			pass(time.Second)
			wantProbes(t, c, "ok", "ok")
			equal(t, []int{s.logged("abandoned"), s.logged("authorization"), s.logged("ready again")}, "[0 1 1]")
		})
	}
}

func TestReadinessFollowsThePulls(t *testing.T) {
	for _, test := range []struct{ code, description, cause string }{
		{"", "", "no leader"}, {"503", "", "no leader"}, {"409", "Exceeded MaxWaiting", "MaxWaiting"},
	} {
		withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
			defer startWorker(t, c, Worker{}, untilStopped)()
			for second := range 60 {
				if test.code != "" {
					s.endLastPull(test.code, test.description)
				}
				if pass(time.Second); second >= 20 {
					wantProbes(t, c, test.cause, "ok")
				}
			}
			s.endLastPull("408", "Request Timeout")
			pass(time.Second)
			wantProbes(t, c, "ok", "ok")
			equal(t, []int{s.logged(test.cause), s.logged("ready again")}, "[1 1]")
		})
	}
}

func TestCancelledHandlersDoNotEndTheWorker(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		s.answers["+WPI"] = loop.AnswerCancelled
		release := make(chan struct{})
		defer startWorker(t, c, Worker{}, hangUntil(release))()
		s.deliver("number", sequences(minAbandoned)...)
		pass(3 * giveUpAfter)
		wantProbes(t, c, "abandoned", "abandoned")
		close(release)
		wantProbes(t, c, "ok", "ok")
	})
}

func TestFailedPullsAreForgottenWhileThereAreNoSlots(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		s.answers["+WPI"] = loop.AnswerCancelled
		release := make(chan struct{})
		defer startWorker(t, c, Worker{Concurrency: minAbandoned}, hangUntil(release))()
		s.deliver("number", 1)
		pass(5 * time.Second) // its slot is free first, and nobody answers that pull
		s.deliver("number", sequences(minAbandoned)[1:]...)
		pass(giveUpAfter)
		close(release)
		wantProbes(t, c, "ok", "ok")
	})
}

func TestWorkerWithItsOwnConnectionWaitsAtItsStart(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		s.status = nats.RECONNECTING
		wantError(t, c.Work(t.Context(), Worker{}, numberTask.Handle(untilStopped)), ErrUnconfirmed, "connection is down")
		c.ownsConn = true
		defer startWorker(t, c, Worker{}, untilStopped)()
		pass(time.Minute)
		wantProbes(t, c, "connection is down", "ok")
		s.set(func() { s.status = nats.CONNECTED })
		pass(time.Second)
		wantProbes(t, c, "ok", "ok")
	})
}
