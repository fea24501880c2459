package holdfast

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/clients/go/wire"
)

var numberTask = NewTask[int, int]("Q", "number")

func wantError(t *testing.T, err, kind error, part string) {
	t.Helper()
	if !errors.Is(err, kind) || !strings.Contains(err.Error(), part) {
		t.Fatalf("got %v, want %v with %q", err, kind, part)
	}
}

// enqueueLater returns a function that waits for the call.
func enqueueLater(ctx context.Context, c *Client, n int) func() (*Ref[int, int], error) {
	var job *Ref[int, int]
	done := make(chan error, 1)
	go func() {
		var err error
		job, err = numberTask.Enqueue(ctx, c, n)
		done <- err
	}()
	synctest.Wait()
	return func() (*Ref[int, int], error) {
		err := <-done
		return job, err
	}
}

func TestWaitingEnqueuesShareAMessage(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		s.latency = time.Millisecond
		var calls []func() (*Ref[int, int], error)
		for n := 1; n <= 6; n++ {
			calls = append(calls, enqueueLater(t.Context(), c, n))
		}
		for i, call := range calls {
			equal(t, must(call()).Seq, i+1)
		}
		equal(t, s.enqueues(), "[1 2 3 4,5,6]")
	})
}

func TestRepeatKeepsItsIDAndWithdrawsCancelledJobs(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		s.latency = time.Millisecond
		for n := range transport.MaxInFlight {
			enqueueLater(t.Context(), c, n)
		}
		s.set(func() { s.intercept = func(*nats.Msg) (*nats.Msg, error) { return nil, nats.ErrTimeout } })
		ctx, cancel := context.WithCancel(t.Context())
		cancelled, neighbour := enqueueLater(ctx, c, 8), enqueueLater(t.Context(), c, 9)
		pass(time.Second)
		cancel()
		_, err := cancelled()
		wantError(t, err, context.Canceled, "may be stored")
		s.set(func() { s.intercept = nil })

		equal(t, must(neighbour()).Seq, 5)
		equal(t, s.enqueues()[transport.MaxInFlight:], "[8,9 ,9]")
		equal(t, s.requests[4].Header, s.requests[3].Header)
	})
}

func TestNothingIsSentWhileDisconnectedOrAfterTheCall(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		s.status = nats.RECONNECTING
		start, early := time.Now(), enqueueLater(t.Context(), c, 1)
		pass(10 * time.Second)
		late := enqueueLater(t.Context(), c, 2)
		_, err := early()
		wantError(t, err, ErrUnconfirmed, "connection is down")
		equal(t, time.Since(start), defaultRequestTimeout)
		s.set(func() { s.status = nats.CONNECTED })
		must(late())
		equal(t, s.enqueues(), "[2]")
	})
}

func TestJobsWithKeysStayInOrderThroughRetries(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		s.intercept = func(m *nats.Msg) (*nats.Msg, error) {
			s.intercept = nil
			return text(`{"seqs":[` + strings.Repeat("1,", wire.MaxEntries-1) + `0],"errors":[{"index":999,"err_code":10167}]}`), nil
		}
		items := make([]Item[int], wire.MaxEntries+1)
		for i := range items {
			items[i].Args = i
		}
		must(numberTask.EnqueueMany(t.Context(), c, items, Key("k")))
		equal(t, s.enqueues()[1:], "[999 1000]")
	})
}

func TestLargeCallsAreSplitToFit(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		items := slices.Repeat([]Item[string]{{Args: strings.Repeat("x", 400_000)}}, 6)
		items[2].Args = strings.Repeat("x", 1<<20)
		outcomes, err := NewTask[string, any]("Q", "text").EnqueueMany(t.Context(), c, items)
		wantError(t, err, ErrInvalid, "1 of 6 jobs failed; item 2")
		equal(t, outcomes[5].Err, nil)
		equal(t, s.lastSeq, 5)
		for _, m := range s.requests {
			equal(t, m.Size() <= 1<<20, true)
		}
	})
}

func TestErrorsNameTheRemedy(t *testing.T) {
	const noResponders, denied = "no responders", "denied"
	for _, test := range []struct {
		enqueue, declare string
		kind             error
		part             string
	}{
		{`{"error":{"err_code":10077,"description":"maximum messages"}}`, "", ErrRejected, "maximum messages"},
		{`{"error":{"err_code":10008,"description":"no leader"}}`, "", ErrUnconfirmed, "no leader"},
		{`{"error":{"err_code":10003,"description":"unknown","reason":"unsupported"}}`, "", ErrTooOld, "upgrade every node"},
		{`{"stream":"PLAIN","seq":1}`, "", ErrNoQueue, "PLAIN"},
		{denied, "", ErrPermission, "publish to q.number"},
		{noResponders, `{"subjects":["other.>"]}`, ErrNoQueue, "holdfast queue edit Q"},
		{noResponders, denied, ErrNoQueue, "holdfast queue add Q"},
		{noResponders, denied, ErrNoQueue, "missing or unavailable; check /readyz"},
		{noResponders, `{"error":{"err_code":10003,"description":"level 16","reason":"feature_level"}}`, ErrTooOld, "level 16"},
	} {
		withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
			s.intercept = func(m *nats.Msg) (*nats.Msg, error) {
				answer := test.enqueue
				if strings.Contains(m.Subject, "DECLARE") {
					answer = test.declare
				}
				switch answer {
				case noResponders:
					return nil, nats.ErrNoResponders
				case denied:
					s.lastErr = fmt.Errorf("%w: Permissions Violation for Publish to %q", nats.ErrPermissionViolation, m.Subject)
					return nil, nats.ErrTimeout
				}
				return text(answer), nil
			}
			start := time.Now()
			_, err := numberTask.Enqueue(t.Context(), c, 1)
			wantError(t, err, test.kind, test.part)
			equal(t, time.Since(start) > time.Second, errors.Is(err, ErrUnconfirmed) || test.declare == denied)
		})
	}
}

func TestAnEnqueueDeclaresAQueueThatHasJustBeenDeleted(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		declared := false
		s.intercept = func(m *nats.Msg) (*nats.Msg, error) {
			switch {
			case strings.Contains(m.Subject, "DECLARE"):
				declared = true
				return text(`{"subjects":["q.>"]}`), nil
			case !declared:
				return text(`{"error":{"err_code":10059,"description":"stream not found"}}`), nil
			}
			return text(`{"seqs":[7]}`), nil
		}
		equal(t, must(numberTask.Enqueue(t.Context(), c, 1)).Seq, 7)
	})
}

type positive int

func (p positive) Validate() error {
	if p <= 0 {
		return errors.New("not positive")
	}
	return nil
}

func TestInvalidJobsAreNotSent(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		for _, option := range []Option{
			Key("a\r\nHoldfast-Priority: 9"), ID(""), ID(" a"), Unique("\xff"), Batch("a,b"), Header("a:b", "c"), Priority(-1),
		} {
			_, err := numberTask.Enqueue(t.Context(), c, 1, option)
			wantError(t, err, ErrInvalid, "")
		}
		_, err := NewTask[positive, any]("Q", "n").Enqueue(t.Context(), c, 0)
		wantError(t, err, ErrInvalid, "not positive")
		_, err = NewTask[*positive, any]("Q", "n").Enqueue(t.Context(), c, new(positive))
		wantError(t, err, ErrInvalid, "not positive")
		_, err = NewTask[*positive, any]("Q", "n").Enqueue(t.Context(), c, nil)
		wantError(t, err, ErrInvalid, "null")
		_, err = numberTask.ByID(c, "a", Key("k")).Info(t.Context())
		wantError(t, err, ErrInvalid, "Tenant")
		equal(t, len(s.requests), 0)
	})
}

func TestTenantsInSubjects(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		WithTenantToken("Q", 2)(c)
		items := []Item[int]{{Options: []Option{Tenant("a")}}, {}, {Options: []Option{Tenant("b")}}}
		outcomes, _ := numberTask.EnqueueMany(t.Context(), c, items)
		wantError(t, outcomes[1].Err, ErrInvalid, "Tenant")
		equal(t, slices.Sorted(slices.Values([]string{s.requests[0].Subject, s.requests[1].Subject})), "[q.a.number q.b.number]")
		equal(t, string(entries(s.requests[0], 2)[0][0]), "")
		equal(t, taskOf("q.a.pdf.render", 2), "pdf.render")
	})
}

func TestResultSaysThatTheQueueHasNoHistory(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		s.intercept = func(*nats.Msg) (*nats.Msg, error) { return text(`{"state":"done"}`), nil }
		_, err := numberTask.BySeq(c, 1).Result(t.Context())
		wantError(t, err, ErrUnknownJob, "--history")
	})
}

func TestMalformedMessagesHaveNoFields(t *testing.T) {
	body := wire.AppendField(wire.AppendField(nil, "ab"), "")
	equal(t, len(wire.SplitFields(body, 2)), 2)
	for end := range body {
		equal(t, wire.SplitFields(body[:end], 2) == nil, true)
	}
	equal(t, wire.SplitFields([]byte{255, 255, 255, 255}, 1) == nil, true)
}

func TestALargeJobIsEncodedTheSameWithoutItsCopy(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		s.latency = time.Millisecond
		task, text := NewTask[string, int]("Q", "text"), strings.Repeat("x", 1<<10)
		var calls sync.WaitGroup
		for range transport.MaxInFlight + 2 { // the last two share a message
			calls.Go(func() { must(task.Enqueue(t.Context(), c, text)) })
			synctest.Wait()
		}
		calls.Wait()
		must(task.EnqueueMany(t.Context(), c, []Item[string]{{Args: text}, {Args: text}}))
		equal(t, len(s.requests), transport.MaxInFlight+2)
		copied := string(s.requests[transport.MaxInFlight+1].Data)
		equal(t, strings.Repeat(string(s.requests[0].Data), 2), copied)
		equal(t, string(s.requests[transport.MaxInFlight].Data), copied)
	})
}
