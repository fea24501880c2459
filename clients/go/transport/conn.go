package transport

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	// AnswerTimeout is how long a request that has reached the server waits for its answer before it is sent again.
	AnswerTimeout = 2 * time.Second
	// timePerMiB lengthens that wait for each whole MiB of a request, and the pause after an overload by up to half as much.
	// Quick repeats of large requests would keep a busy server busy.
	timePerMiB = 4 * time.Second
	// watchAfter is how long a request waits for its answer before watchRequest starts to check why there is none.
	watchAfter = 50 * time.Millisecond
	// maxPacked is the maximum size of a coalesced message. It fits the default limit of a node behind another NATS server.
	maxPacked = 1<<20 - headerReserve
	apiPrefix = "$JS.API."
	// headerReserve is the part of max_payload that is left for the headers of a coalesced message.
	headerReserve = 384
)

// A Conn sends requests to a server over a link. It limits the bytes in flight, and detects a frozen connection. It is safe
// for concurrent use. The zero value has no link, and only reports the default limits.
type Conn struct {
	Link

	// API is the prefix of the API's subjects, including the JetStream domain. It ends with a dot.
	API string

	owned         *ownedConn // nil unless Dial has made the Conn
	window        window
	pinger        pinger
	lastBodyLimit atomic.Int64
}

// New returns a Conn on a link. domain is the JetStream domain, or empty.
func New(link Link, domain string) *Conn {
	c := &Conn{Link: link, API: apiPrefix}
	c.pinger = pinger{link: link, window: &c.window}
	if domain != "" {
		c.API = "$JS." + domain + ".API."
	}
	return c
}

// Borrow returns a Conn on a connection that the caller still owns.
func Borrow(nc *nats.Conn, domain string) *Conn { return New(&borrowedConn{Conn: nc}, domain) }

// Admit waits until a message of a size may be written, or ctx has ended. The caller releases the flight in either case,
// or passes it to [Conn.Request].
func (c *Conn) Admit(ctx context.Context, bytes int) *Flight { return c.window.admit(ctx, bytes) }

// WindowSize returns how many bytes may be in flight.
func (c *Conn) WindowSize() int { return c.window.size() }

// Uploading reports whether a message that exceeds the window is on its way, so that requests wait behind it.
func (c *Conn) Uploading() bool { return c.window.uploadTime() > uploadMargin*windowTime }

// MessageLimit returns the largest body that suits any node, also behind another NATS server. It never blocks.
func (c *Conn) MessageLimit() int { return AtMost(maxPacked, int(c.lastBodyLimit.Load())) }

// Ping returns a ping that has not been sent yet. It does not block.
func (c *Conn) Ping() *Ping { return c.pinger.ping() }

// WatchWorker pings until stop is closed. Meanwhile the connection may be silent for [WorkerSilence].
func (c *Conn) WatchWorker(stop <-chan struct{}) {
	c.pinger.workers.Add(1)
	defer c.pinger.workers.Add(-1)
	c.pinger.keepAlive(stop)
}

// BodyLimit returns the largest body that the connection takes now. There is no limit before the first connection.
func (c *Conn) BodyLimit() int {
	payload := c.MaxPayload()
	if payload <= 0 {
		return math.MaxInt
	}
	limit := max(payload-headerReserve, 1)
	c.lastBodyLimit.Store(limit)
	return int(limit)
}

// PackLimit returns the maximum size of a message with several entries. It never blocks.
func (c *Conn) PackLimit() int { return min(c.window.size()/2, c.MessageLimit()) }

// CheckReady returns an error unless a message would be sent now. Otherwise nats.go would buffer it until a reconnect.
func (c *Conn) CheckReady() error {
	var err error
	switch c.Status() {
	case nats.CONNECTED, nats.DRAINING_SUBS:
		return nil
	case nats.CLOSED, nats.DRAINING_PUBS:
		err = fmt.Errorf("holdfast: %w", nats.ErrConnectionClosed)
	default:
		err = ErrDisconnected
	}
	c.window.reset()
	if cause := c.LastError(); cause != nil {
		return fmt.Errorf("%w: %s", err, cause.Error())
	}
	return err
}

// CheckHealth returns an error unless the connection works.
func (c *Conn) CheckHealth() error {
	if c.pinger.isFrozen() {
		return errFrozen
	}
	if state := c.Status(); state == nats.DRAINING_SUBS {
		return nats.ErrConnectionDraining
	}
	return c.CheckReady()
}

// Request sends m once, and ends its flight, which may be nil. The timeout counts from its arrival at the server. If sending
// it again may help, the error is ErrTemporary.
func (c *Conn) Request(ctx context.Context, m *nats.Msg, timeout time.Duration, f *Flight) (*nats.Msg, error) {
	defer f.end(flightReleased)
	if err := c.CheckReady(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if c.owned != nil {
		remove := c.owned.requests.add(m.Subject, cancel)
		defer remove()
	}
	extra := TimeFor(len(m.Data))
	timeout += extra
	earlier := c.LastError()
	watch := time.AfterFunc(watchAfter, func() { cancel(c.watchRequest(ctx, m.Subject, earlier, timeout, f)) })
	defer watch.Stop()

	answer, err := c.RequestMsgWithContext(ctx, m)
	if err == nil && extra > 0 && isOverloaded(answer) {
		Sleep(ctx, rand.N(extra/2)) //nolint:gosec // jitter
	}
	switch {
	case err == nil && len(answer.Data) == 0 && answer.Header.Get("Status") != "":
		return nil, fmt.Errorf("%w: %s", ErrTemporary, StatusText(answer))
	case err == nil:
		f.end(flightAnswered)
		return answer, nil
	case errors.Is(context.Cause(ctx), ErrPermission), errors.Is(context.Cause(ctx), ErrTemporary):
		return nil, context.Cause(ctx)
	case errors.Is(err, nats.ErrMaxPayload):
		return nil, fmt.Errorf("%w: the message exceeds the server's max_payload of %d bytes (%w)",
			ErrInvalid, c.MaxPayload(), err)
	case errors.Is(err, nats.ErrBadSubject):
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	case errors.Is(err, nats.ErrReconnectBufExceeded):
		return nil, ErrDisconnected
	case errors.Is(err, nats.ErrConnectionClosed):
		return nil, ErrConnectionLost
	case ctx.Err() != nil:
		err = nats.ErrTimeout
	}
	return nil, fmt.Errorf("%w: %s: %w", ErrTemporary, m.Subject, err)
}

// TimeFor returns how much longer than usual a request or a reply of a size may take.
func TimeFor(bytes int) time.Duration { return time.Duration(bytes>>20) * timePerMiB }

// DownloadTime returns the total time for which pings have waited behind bytes that were arriving. Replies have waited too.
func (c *Conn) DownloadTime() time.Duration { return time.Duration(c.pinger.downloadTime.Load()) }

// WithDeadline is context.WithDeadline, but postpones the deadline by the growth of [Conn.DownloadTime].
func (c *Conn) WithDeadline(ctx context.Context, deadline time.Time) (context.Context, context.CancelFunc) {
	bounded, cancel := context.WithCancel(ctx)
	before := c.DownloadTime()
	timer := time.AfterFunc(time.Until(deadline), func() {
		for bounded.Err() == nil && time.Since(deadline) < c.DownloadTime()-before {
			Sleep(bounded, c.DownloadTime()-before-time.Since(deadline)+tick)
		}
		cancel()
	})
	return bounded, func() {
		timer.Stop()
		cancel()
	}
}

// isOverloaded reports whether the server had no space for a request, or for one of its jobs.
func isOverloaded(answer *nats.Msg) bool {
	return answer.Header.Get("Status") == "429" || bytes.Contains(answer.Data, []byte(`"code":429,`))
}

// watchRequest returns the cause once a request is denied, has timed out, has lost its connection or has ended. The timeout
// starts only when a ping has shown that the request has reached the server.
func (c *Conn) watchRequest(ctx context.Context, subject string, earlier error, timeout time.Duration, f *Flight) error {
	if err := c.RoundTrip(ctx); err != nil {
		return err
	}
	f.end(flightArrived)
	if c.owned != nil {
		subject = "" // its error handler ends exactly the request that was denied
	}
	deadline := time.Now().Add(timeout)
	for pause := watchAfter; ; pause *= 2 {
		if err := c.CheckDenied(subject, c.NewRespInbox(), earlier); err != nil {
			return err
		}
		left := time.Until(deadline)
		if left <= 0 {
			break
		}
		if !Sleep(ctx, min(pause, left)) {
			return ctx.Err()
		}
	}
	// The answer may be queued behind a download. nats.go delivers it a little later than the pong that follows it.
	if err := c.RoundTrip(ctx); err != nil {
		return err
	}
	Sleep(ctx, watchAfter)
	return nats.ErrTimeout
}

// RoundTrip returns when the server has answered a ping.
func (c *Conn) RoundTrip(ctx context.Context) error {
	p := c.pinger.ping()
	select {
	case <-p.Done:
		return p.Err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// StatusText returns the code and the description of a status message.
func StatusText(m *nats.Msg) string {
	return strings.TrimSpace(m.Header.Get("Status") + " " + m.Header.Get("Description"))
}

// Backoff returns the pause after a failed try, which counts from 0.
func Backoff(try int) time.Duration {
	limit := 20 * time.Millisecond << min(try, 5)
	return limit/2 + rand.N(limit/2) //nolint:gosec // jitter
}

// Sleep waits for d, and reports whether ctx is still active.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}

// AtMost returns the value, or the limit if that is lower and not 0.
func AtMost[T int | time.Duration](value, limit T) T {
	if limit > 0 {
		return min(value, limit)
	}
	return value
}
