package holdfast

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/clients/go/wire"
)

const fiveMbit = 5_000_000 / 8

var textTask = NewTask[string, any]("Q", "text")

func texts(count, bytes int) []Item[string] {
	return slices.Repeat([]Item[string]{{Args: strings.Repeat("x", bytes)}}, count)
}

func concurrently(count int, call func(int) error) error {
	var calls sync.WaitGroup
	failures := make([]error, count)
	for i := range count {
		calls.Go(func() { failures[i] = call(i) })
	}
	calls.Wait()
	return errors.Join(failures...)
}

func TestSlowLinkCarriesEachJobOnce(t *testing.T) {
	const total = 10_000_000
	for name, test := range map[string]struct{ calls, bytes, tenants int }{
		"one call": {1, 2000, 1}, "single calls": {5000, 2000, 1}, "many subjects": {1000, 2000, 1000}, "large jobs": {1, 1_000_000, 1},
	} {
		t.Run(name, func(t *testing.T) {
			withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
				s.rate, c.requestTimeout, c.tenantTokens["Q"] = fiveMbit, 5*time.Second, 2
				start, items := time.Now(), texts(total/test.bytes/test.calls, test.bytes)
				equal(t, concurrently(test.calls, func(i int) error {
					_, err := textTask.EnqueueMany(t.Context(), c, items, Tenant(strconv.Itoa(i%test.tenants)))
					return err
				}), nil)
				equal(t, s.lastSeq, total/test.bytes)
				if written, took := locked(s, &s.written), time.Since(start); written > total*1.05 || took > 17*time.Second {
					t.Errorf("wrote %d bytes in %v", written, took)
				}
			})
		})
	}
}

func TestUploadMayOutlastTheRequestTimeout(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		s.rate = 50_000
		job := must(textTask.Enqueue(t.Context(), c, strings.Repeat("x", 1_000_000)))
		equal(t, concurrently(100, func(int) error { return job.Signal(t.Context(), "a", strings.Repeat("x", 10_000)) }), nil)
		equal(t, len(s.requests), 101)
		equal(t, s.Stats().Reconnects, 0)
	})
}

func TestFastLinkSoonGetsFullMessages(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		s.latency = time.Second // a slow commit is no slow link
		must(textTask.EnqueueMany(t.Context(), c, texts(2000, 2000)))
		equal(t, c.conn.PackLimit(), c.conn.MessageLimit())
	})
}

func TestRenewalsPassLargeResults(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		const jobs = 100
		s.rate = fiveMbit
		start, heard, longest, done := time.Now(), map[string]time.Duration{}, time.Duration(0), 0
		s.intercept = func(m *nats.Msg) (*nats.Msg, error) {
			for _, reply := range entries(m, 3) {
				longest, heard[string(reply[0])] = max(longest, time.Since(start)-heard[string(reply[0])]), time.Since(start)
				done += strings.Count(string(reply[2]), "+ACK")
			}
			return nil, nil
		}
		stop := startHandler(t, c, Worker{Concurrency: jobs, Grace: time.Minute}, NewTask[int, string]("Q", "large").Handle(
			func(context.Context, *Job, int) (string, error) { return strings.Repeat("x", 120_000), nil }))
		pass(tick)
		s.deliver("large", sequences(jobs)...)
		stop()
		equal(t, locked(s, &done), jobs)
		if gap, written := locked(s, &longest), locked(s, &s.written); gap > maxRenewEvery+2*time.Second || written > 12_200_000 {
			t.Errorf("a lease was not renewed for %v, and %d bytes were written", gap, written)
		}
	})
}

func TestFrozenConnectionIsReplaced(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		s.freeze()
		start := time.Now()
		must(numberTask.Enqueue(t.Context(), c, 1))
		equal(t, time.Since(start).Round(time.Second), transport.AnswerTimeout)

		defer startWorker(t, c, Worker{}, untilStopped)()
		s.freeze()
		pass(transport.PingEvery + transport.WorkerSilence + time.Second)
		equal(t, s.Stats().Reconnects, 2)
		equal(t, len(locked(s, &s.pulls)), 2)
	})
}

func TestSlowDownloadIsNoFailure(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		defer startWorker(t, c, Worker{}, untilStopped)()
		s.freeze()
		defer s.thaw()
		for range 60 {
			pass(time.Second)
			s.set(func() { s.stats.InBytes++ })
			equal(t, c.Health(), nil)
		}
		equal(t, s.Stats().Reconnects, 0)
		equal(t, len(locked(s, &s.pulls)), 1)
	})
}

func TestMessagesAreSplitForTheNodesLimit(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		s.maxPayload = 8 << 20
		s.intercept = func(m *nats.Msg) (*nats.Msg, error) {
			if m.Size() > 100_000 {
				return text(`{"error":{"err_code":10054,"description":"the uplink carries less"}}`), nil
			}
			return nil, nil
		}
		items := texts(1000, 4000)
		items[500].Args = strings.Repeat("x", 100_000)
		outcomes, err := textTask.EnqueueMany(t.Context(), c, items, Key("k"))
		wantError(t, err, ErrRejected, "1 of 1000 jobs failed; item 500")
		for i, outcome := range slices.Delete(outcomes, 500, 501) {
			equal(t, outcome.Job.Seq, i+1)
		}
	})
}

func TestLimitThatFallsBetweenTriesStoresNoJobTwice(t *testing.T) {
	for repeat, resent := range map[string]int{
		`{"seqs":[1,2]}`: 0, `{"seqs":[0,0],"errors":[{"index":0},{"index":1}]}`: 2,
	} {
		withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
			s.intercept = func(*nats.Msg) (*nats.Msg, error) {
				s.maxPayload = 5000
				if len(s.requests) == 1 {
					return nil, nats.ErrConnectionClosed
				}
				s.intercept = nil
				return text(repeat), nil
			}
			must(textTask.EnqueueMany(t.Context(), c, texts(2, 4000)))
			equal(t, s.requests[1].Header, s.requests[0].Header)
			equal(t, s.lastSeq, resent)
		})
	}
}

func TestRepliesAreSplitWhenTheLimitFalls(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		defer startWorker(t, c, Worker{Concurrency: 100}, func(context.Context, *Job, int) (int, error) { return 1, nil })()
		s.set(func() { s.maxPayload = 1000 })
		s.deliver("number", sequences(100)...)
		equal(t, len(locked(s, &s.replies)), 100)
		for _, m := range locked(s, &s.requests) {
			equal(t, m.Size() <= 1000, true)
		}
	})
}

func TestErrorSaysWhetherAJobMayBeStored(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		WithRequestTimeout(time.Second)(c)
		s.status, s.lastErr = nats.RECONNECTING, nats.ErrMaxConnectionsExceeded
		for _, option := range []Option{PriorityLow, Tenant("acme")} {
			start := time.Now()
			_, err := textTask.EnqueueMany(t.Context(), c, texts(100, 4000), option)
			wantError(t, err, ErrNotStored, "maximum connections")
			wantError(t, err, ErrUnconfirmed, "not stored")
			equal(t, time.Since(start), time.Second)
		}
		pass(time.Second)

		s.set(func() {
			s.status, s.intercept = nats.CONNECTED, func(*nats.Msg) (*nats.Msg, error) { return nil, nats.ErrTimeout }
		})
		outcomes, err := textTask.EnqueueMany(t.Context(), c, texts(100, 4000))
		wantError(t, err, ErrUnconfirmed, "may be stored")
		equal(t, errors.Is(err, ErrNotStored), false)
		wantError(t, outcomes[99].Err, ErrNotStored, "not stored")
		pass(time.Minute)

		s.set(func() {
			s.intercept = func(*nats.Msg) (*nats.Msg, error) {
				s.status = nats.RECONNECTING
				return nil, nil
			}
		})
		_, err = textTask.EnqueueMany(t.Context(), c, texts(2*wire.MaxEntries, 1), Key("k"))
		wantError(t, err, ErrUnconfirmed, "others may be")
		equal(t, errors.Is(err, ErrNotStored), false)
	})
}

func TestProgressOfAnotherQueueDoesNotProlongACall(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		s.intercept = func(m *nats.Msg) (*nats.Msg, error) {
			if m.Subject == "q.text" {
				return nil, nats.ErrTimeout
			}
			return nil, nil
		}
		go func() {
			for range 60 {
				must(NewTask[int, int]("OTHER", "n").Enqueue(t.Context(), c, 1))
				<-time.After(time.Second)
			}
		}()
		start := time.Now()
		wantError(t, concurrently(50, func(int) error {
			_, err := textTask.Enqueue(t.Context(), c, strings.Repeat("x", 100_000))
			return err
		}), ErrUnconfirmed, "timeout")
		equal(t, time.Since(start) < defaultRequestTimeout+2*transport.AnswerTimeout, true)
	})
}

func TestDeletedQueueIsCreatedBesideASubscriber(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		must(numberTask.Enqueue(t.Context(), c, 1))
		s.intercept = func(m *nats.Msg) (*nats.Msg, error) {
			if m.Subject == "q.number" {
				return nil, nats.ErrTimeout
			}
			s.intercept = nil
			return nil, nil
		}
		equal(t, must(numberTask.Enqueue(t.Context(), c, 2)).Seq, 2)
	})
}

func TestRepeatsEndBeforeTheServerForgetsTheMessage(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		WithRequestTimeout(time.Hour)(c)
		s.status, s.intercept = nats.RECONNECTING, func(*nats.Msg) (*nats.Msg, error) { return nil, nats.ErrTimeout }
		call := enqueueLater(t.Context(), c, 1)
		pass(10 * time.Minute)
		s.set(func() { s.status = nats.CONNECTED })
		start := time.Now()
		_, err := call()
		wantError(t, err, ErrUnconfirmed, "for 100 s, so the job may be stored")
		equal(t, time.Since(start).Round(20*time.Second), 100*time.Second)
	})
}

func TestWindowGrowsOnADistantLink(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		s.rate, s.roundTrip = 10_000_000, 600*time.Millisecond
		must(textTask.EnqueueMany(t.Context(), c, texts(200, 20_000)))
		equal(t, c.conn.WindowSize() > 1<<20, true)
	})
}
