package holdfast

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/clients/go/loop"
	"github.com/holdfast-mq/holdfast/clients/go/wire"
)

// The times and limits of package loop.
const (
	tick          = 200 * time.Millisecond
	pullExpiry    = 10 * time.Second
	pullMargin    = 2 * time.Second
	maxRenewEvery = 5 * time.Second
	stopWait      = 2 * time.Second
	abandonAfter  = 15 * time.Second
	keepFor       = time.Minute
	giveUpAfter   = time.Minute
	minAbandoned  = 10
	aheadFactor   = 8
	holdTrips     = 4
	manyReplies   = 16
)

type pullRequest struct {
	Batch int
	Ahead bool `json:"holdfast_ahead"`
}

// startWorker runs the jobs of numberTask. The function that it returns stops the worker, and waits for it.
func startWorker(t *testing.T, c *Client, w Worker, run func(context.Context, *Job, int) (int, error)) func() {
	return startHandler(t, c, w, numberTask.Handle(run))
}

func startHandler(t *testing.T, c *Client, w Worker, handler Handler) func() {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- c.Work(ctx, w, handler) }()
	synctest.Wait()
	return func() {
		cancel()
		equal(t, <-done, nil)
	}
}

func untilStopped(ctx context.Context, _ *Job, _ int) (int, error) {
	<-ctx.Done()
	return 0, context.Cause(ctx)
}

func TestJobTimeoutInAnUnknownSpellingIsLeftToTheServer(t *testing.T) {
	for header, want := range map[string]time.Duration{
		"": defaultTimeout, "90s": 90 * time.Second, "1d12h": 36 * time.Hour, "2 hours": 2 * time.Hour, "1 week": wire.MaxDelay,
	} {
		now, job := time.Now(), &Job{headers: hdrTimeout + ": " + header + "\r\n"}
		job.prepareRun(t.Context(), &Handler{}, now)
		deadline, _ := job.lease.Context().Deadline()
		equal(t, deadline.Sub(now), want)
	}
}

func TestOutcomes(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		s.answers["+ACK 7"], s.answers["+ACK 8"] = answerNoHistory, loop.AnswerTooLarge
		reported := make(chan error, 100)
		settings := Worker{Concurrency: 1, OnError: func(_ *Job, err error) { reported <- err }}
		defer startWorker(t, c, settings, func(_ context.Context, _ *Job, n int) (int, error) {
			switch n {
			case 2:
				return 0, fmt.Errorf("reading: %w", &fs.PathError{Op: "open", Path: "a", Err: fs.ErrNotExist})
			case 3:
				return 0, fmt.Errorf("paying: %w", Permanent(errors.New("declined")))
			case 4:
				return 0, Snooze(time.Minute)
			case 5:
				panic("boom")
			case 6:
				runtime.Goexit()
			}
			return n, nil
		})()
		for seq := 1; seq <= 8; seq++ {
			s.deliver("number", seq)
		}
		s.wantReplies("1 +ACK 1", "2 -NAK fs.PathError: reading: open a", "3 +TERM error: paying: declined", "4 +SNOOZE 1m0s",
			"5 -NAK panic: boom\ngoroutine", "6 -NAK error: the handler called runtime.Goexit", "7 +ACK 7", "7 +ACK",
			"8 +ACK 8", "8 +ACK not stored: its 1 bytes are too large")
		equal(t, len(reported), 6)
	})
}

func TestStoredErrorsDoNotNameTheTypesOfThisModule(t *testing.T) {
	err := NewTestClient().errUnconfirmed(t.Context(), "it may be stored", nats.ErrTimeout)
	equal(t, errorText(err, nil), "error: "+err.Error())
}

func TestPullsCoverOnlyFreeSlots(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		finish := make(chan struct{})
		defer startWorker(t, c, Worker{Concurrency: 4, Name: "w"}, func(context.Context, *Job, int) (int, error) {
			<-finish
			return 0, nil
		})()
		defer close(finish)
		batches := func() (sizes []int) {
			for _, m := range locked(s, &s.pulls) {
				sizes = append(sizes, must(decode[pullRequest](m.Data)).Batch)
			}
			return sizes
		}
		s.deliver("number", 1, 2, 3, 4, 5)
		s.wantReplies("5 +SNOOZE 0s (unstarted)")
		for range 4 {
			finish <- struct{}{}
			synctest.Wait()
		}
		equal(t, batches(), "[4 1 1 2]")
		pass(pullExpiry + pullMargin + time.Second)
		equal(t, batches()[4:], "[4]")
	})
}

func TestOutcomeIsRepeatedUntilAnswered(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		defer startWorker(t, c, Worker{}, func(context.Context, *Job, int) (int, error) { return 1, nil })()
		s.set(func() { s.intercept = func(*nats.Msg) (*nats.Msg, error) { return nil, nats.ErrTimeout } })
		s.deliver("number", 1)
		pass(time.Hour)
		equal(t, c.Health() != nil, true)
		s.set(func() { s.intercept = nil })
		pass(5 * time.Second)
		s.wantReplies("1 +ACK 1")
		s.endLastPull("408", "Request Timeout")
		equal(t, c.Health(), nil)
	})
}

func TestLeaseThatCannotBeRenewed(t *testing.T) {
	for _, outlast := range []bool{false, true} {
		withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
			defer startWorker(t, c, Worker{OutlastOutages: outlast}, untilStopped)()
			s.deliver("number", 1)
			s.set(func() { s.status = nats.RECONNECTING })
			pass(21 * time.Second)
			s.set(func() { s.status = nats.CONNECTED })
			if pass(time.Second); outlast {
				s.wantReplies()
			} else {
				s.wantReplies("1 +SNOOZE 0s")
			}
		})
	}
}

func TestRenewalStopsTheHandler(t *testing.T) {
	for answer, cause := range map[string]error{loop.AnswerCancelled: ErrCancelled, loop.AnswerLeaseLost: ErrLeaseLost} {
		withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
			s.answers["+WPI"] = answer
			defer startWorker(t, c, Worker{}, untilStopped)()
			s.deliver("number", 1)
			pass(maxRenewEvery)
			s.wantReplies("1 -NAK error: " + cause.Error())
		})
	}
}

func TestShutdownWaitsAndThenReturnsJobs(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		stop := startWorker(t, c, Worker{}, func(ctx context.Context, job *Job, n int) (int, error) {
			if n == 2 {
				return untilStopped(ctx, job, n)
			}
			<-time.After(time.Duration(n) * 15 * time.Second)
			return n, nil
		})
		s.deliver("number", 1, 2, 3)
		start := time.Now()
		stop()
		equal(t, time.Since(start), loop.DefaultGrace+stopWait)
		s.wantReplies("1 +ACK 1", "2 +SNOOZE 0s", "3 +SNOOZE 0s")
	})
}

func TestUnknownTaskFailsOnlyAfterAnHour(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		defer startWorker(t, c, Worker{}, untilStopped)()
		for seq := 1; seq <= 3; seq++ {
			s.deliver("new", seq)
			pass(40 * time.Minute)
		}
		s.wantReplies("1 +SNOOZE 15s", "2 +SNOOZE 15s", `3 -NAK error: unknown task "new"`)
	})
}

func TestDeletedQueueIsDeclaredAgain(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		defer startWorker(t, c, Worker{}, untilStopped)()
		s.receive(&nats.Msg{Subject: s.pulls[0].Reply, Header: nats.Header{"Status": {"409"}, "Description": {"Consumer Deleted"}}})
		pass(2 * time.Second)
		requests := locked(s, &s.requests)
		equal(t, len(requests), 2)
		equal(t, strings.Contains(requests[1].Subject, "DECLARE"), true)
		equal(t, len(locked(s, &s.pulls)), 2)
	})
}

func TestWorkReturnsWhatItCannotOutlast(t *testing.T) {
	for want, breakIt := range map[error]func(*fakeServer){
		nats.ErrConnectionClosed: func(s *fakeServer) { s.status = nats.CLOSED },
		ErrPermission: func(s *fakeServer) {
			s.lastErr = fmt.Errorf("%w: Permissions Violation for Publish to %q", nats.ErrPermissionViolation, s.pulls[0].Subject)
		},
	} {
		withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
			time.AfterFunc(time.Second, func() { s.set(func() { breakIt(s) }) })
			wantError(t, c.Work(t.Context(), Worker{}, numberTask.Handle(untilStopped)), want, "")
			wantProbes(t, c, "has stopped", "has stopped")
			equal(t, s.logged("the worker has stopped"), 1)
		})
	}
}
