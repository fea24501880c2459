package work

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/worker"
)

// The defaults of "holdfast queue add".
const (
	maxAttempts = 10
	retryBase   = time.Second
)

// A simulation runs a webhook in virtual time, between an HTTP server on pipes and a model of a default queue.
type simulation struct {
	runner  *runner
	hook    *webhook
	refused atomic.Bool
	dials   atomic.Int64

	mu       sync.Mutex
	waiting  []*queued
	running  int
	done     int
	dead     []uint64
	failures int                      // attempts that were used
	requests []time.Time              // that reached the server
	delays   map[uint64]time.Duration // the latest Retry-After, by job
}

type queued struct {
	seq                uint64
	priority, failures int
	held               int
	due                time.Time
}

type pipeListener chan net.Conn

func (l pipeListener) Accept() (net.Conn, error) {
	if c, open := <-l; open {
		return c, nil
	}
	return nil, net.ErrClosed
}
func (l pipeListener) Close() error   { close(l); return nil }
func (l pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

func testWebhook(t *testing.T, url string) (*runner, *webhook) {
	t.Helper()
	r := &runner{stderr: io.Discard}
	hook, err := (&Command{Queue: "Q", Concurrency: 8}).newWebhook(r)
	if err != nil {
		t.Fatal(err)
	}
	hook.url, r.attempt = url, hook.post
	t.Cleanup(hook.close)
	return r, hook
}

func simulate(t *testing.T, jobs int, serve func(w http.ResponseWriter, r *http.Request, seq int)) *simulation {
	t.Helper()
	s := &simulation{delays: map[uint64]time.Duration{}}
	s.runner, s.hook = testWebhook(t, "http://127.0.0.1/jobs")
	listener := make(pipeListener, 64)
	s.hook.transport.Load().DialContext = func(context.Context, string, string) (net.Conn, error) {
		if s.dials.Add(1); s.refused.Load() {
			return nil, syscall.ECONNREFUSED
		}
		client, server := net.Pipe()
		listener <- server
		return client, nil
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		s.requests = append(s.requests, time.Now())
		s.mu.Unlock()
		seq, _ := strconv.Atoi(r.Header.Get("Holdfast-Seq"))
		serve(w, r, seq)
		s.mu.Lock()
		s.delays[uint64(seq)] = retryAfter(w.Header().Get("Retry-After"), time.Now())
		s.mu.Unlock()
	})}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { _ = server.Close() })
	for seq := range uint64(jobs) {
		s.waiting = append(s.waiting, &queued{seq: seq + 1, due: time.Now()})
	}
	return s
}

// run delivers jobs for a time, as worker.Run does. It returns with the simulation at rest.
func (s *simulation) run(t *testing.T, concurrency int, d time.Duration) {
	t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); {
		for s.pull(t.Context(), concurrency) {
			synctest.Wait()
		}
		<-time.After(250 * time.Millisecond)
		synctest.Wait()
	}
}

// pull starts a job for each free slot, by priority and then by due time. It reports whether there was one.
func (s *simulation) pull(ctx context.Context, concurrency int) (started bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	free := min(concurrency, s.hook.endpoint.limit()) - s.running
	if free <= 0 {
		return false
	}
	slices.SortFunc(s.waiting, func(a, b *queued) int {
		return cmp.Or(b.priority-a.priority, a.due.Compare(b.due), cmp.Compare(a.seq, b.seq))
	})
	s.waiting = slices.DeleteFunc(s.waiting, func(j *queued) bool {
		if free == 0 || j.due.After(time.Now()) {
			return false
		}
		free, started = free-1, true
		s.running++
		go func() {
			_, err := s.runner.handle(ctx, &worker.Job{Seq: j.seq})
			s.end(j, err)
		}()
		return true
	})
	return started
}

func (s *simulation) end(j *queued, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running--
	if err == nil {
		s.done++
		return
	}
	delay, notSnoozed := time.ParseDuration(strings.TrimPrefix(err.Error(), "snoozed for "))
	if strings.HasPrefix(err.Error(), "HTTP 429") { // a held run
		delay = max(s.delays[j.seq], min(s.delays[j.seq]<<min(j.held, 10), 5*time.Minute))
		j.held++
	} else if notSnoozed != nil {
		delay = retryBase << j.failures / 2
		j.failures++
		s.failures++
		if j.failures == maxAttempts {
			s.dead = append(s.dead, j.seq)
			return
		}
	}
	j.due = time.Now().Add(delay)
	s.waiting = append(s.waiting, j)
}

func TestAnOutageOf15MinutesUsesNoAttempt(t *testing.T) {
	t.Parallel()
	status := func(code int) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) }
	}
	for name, fail := range map[string]http.HandlerFunc{
		"refused": nil, "502": status(502), "503": status(503), "504": status(504),
		"reset":  func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"silent": func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
	} {
		for _, c := range []struct{ jobs, concurrency int }{{2, 1}, {5, 8}, {200, 1}, {200, 8}} {
			t.Run(fmt.Sprint(name, c), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					var back atomic.Bool
					s := simulate(t, c.jobs, func(w http.ResponseWriter, r *http.Request, _ int) {
						if !back.Load() {
							fail(w, r)
						}
					})
					s.refused.Store(fail == nil)
					s.run(t, c.concurrency, 15*time.Minute)
					if tries := max(int(s.dials.Load()), len(s.requests)); s.failures > 0 || tries > 110 {
						t.Errorf("%d requests used %d attempts", tries, s.failures)
					}
					back.Store(true)
					s.refused.Store(false)
					if s.run(t, c.concurrency, time.Minute); s.done != c.jobs || s.failures > 0 {
						t.Errorf("a minute later, %d jobs are done, %d dead, and %d attempts used", s.done, len(s.dead), s.failures)
					}
				})
			})
		}
	}
}

func TestJobsThatAloneFailUseTheirAttempts(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ jobs, bad, concurrency, priority int }{
		{1, 1, 1, 0}, {50, 1, 8, 0}, {50, 5, 1, 0}, {50, 10, 8, 0}, {50, 10, 1, 9},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := simulate(t, c.jobs, func(w http.ResponseWriter, _ *http.Request, seq int) {
				if seq <= c.bad {
					w.WriteHeader(http.StatusBadGateway)
				}
			})
			for _, j := range s.waiting[:c.bad] {
				j.priority = c.priority
			}
			if s.run(t, c.concurrency, 10*time.Minute); len(s.dead) != c.bad || s.done != c.jobs-c.bad {
				t.Errorf("%+v: %d jobs are done, and %v are dead", c, s.done, s.dead)
			}
		})
	}
}

func TestRetryAfterPausesTheWorker(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ status, seconds, concurrency, first int }{
		{429, 60, 1, 1}, {429, 60, 8, 8}, {429, 1800, 1, 2}, {503, 1800, 1, 2}, {503, 1800, 8, 9},
	} {
		synctest.Test(t, func(t *testing.T) {
			var back atomic.Bool
			s := simulate(t, 100, func(w http.ResponseWriter, _ *http.Request, _ int) {
				if !back.Load() {
					w.Header().Set("Retry-After", strconv.Itoa(c.seconds))
					w.WriteHeader(c.status)
				}
			})
			pause := time.Duration(c.seconds) * time.Second
			s.run(t, c.concurrency, pause)
			first := len(s.requests)
			if s.run(t, c.concurrency, pause); first > c.first || len(s.requests) != first+1 {
				t.Errorf("%+v: %d requests in the first pause, and %d in the second", c, first, len(s.requests)-first)
			}
			back.Store(true)
			s.run(t, c.concurrency, time.Second)
			if s.done < 99 {
				t.Errorf("%+v: %d jobs are done after the pause", c, s.done)
			}
			s.run(t, c.concurrency, time.Minute)
			if s.done != 100 || s.failures > 0 { // one job has been held twice
				t.Errorf("%+v: %d jobs are done, and %d attempts used", c, s.done, s.failures)
			}
		})
	}
}

func TestOneThrottledJobDoesNotStarveTheOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 300, func(w http.ResponseWriter, _ *http.Request, seq int) {
			if <-time.After(time.Second); seq == 1 {
				w.WriteHeader(http.StatusTooManyRequests)
			}
		})
		if s.run(t, 1, 7*time.Minute); s.done != 299 || s.failures > 0 {
			t.Errorf("%d jobs are done, and %d attempts used", s.done, s.failures)
		}
		<-time.After(time.Minute) // for the last request
	})
}

func TestTheJobsTimeoutReplacesTheRequestTimeout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 0, func(http.ResponseWriter, *http.Request, int) { <-time.After(35 * time.Second) })
		if _, err := s.runner.handle(t.Context(), &worker.Job{Seq: 1}); err == nil {
			t.Error("a job without a timeout outlasted --request-timeout")
		}
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		if _, err := s.runner.handle(ctx, &worker.Job{Seq: 1}); err != nil {
			t.Errorf("a job with a timeout of 5m: %v", err)
		}
	})
}

// A silentConn calls lose in place of writing, once it is set.
type silentConn struct {
	net.Conn

	lose atomic.Pointer[context.CancelFunc]
}

func (c *silentConn) Write(p []byte) (int, error) {
	if lose := c.lose.Load(); lose != nil {
		(*lose)()
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func TestASilentHTTP2ConnectionFailsOnce(t *testing.T) {
	t.Parallel()
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, r.Proto)
	}))
	server.EnableHTTP2 = true
	server.StartTLS()
	defer server.Close()
	r, hook := testWebhook(t, server.URL)
	var last atomic.Pointer[silentConn]
	transport := hook.transport.Load()
	transport.TLSClientConfig, transport.IdleConnTimeout = &tls.Config{RootCAs: x509.NewCertPool()}, 0
	transport.TLSClientConfig.RootCAs.AddCert(server.Certificate())
	transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		last.Store(&silentConn{Conn: conn})
		return last.Load(), err
	}
	for range 2 {
		if result, err := r.handle(t.Context(), &worker.Job{Seq: 1}); err != nil || string(result) != "HTTP/2.0" {
			t.Fatalf("got %q, %v", result, err)
		}
		ctx, giveUp := context.WithCancel(t.Context())
		last.Load().lose.Store(&giveUp)
		if _, err := r.handle(ctx, &worker.Job{Seq: 2}); !errors.Is(err, context.Canceled) {
			t.Fatalf("on the silent connection: %v", err)
		}
	}
}
