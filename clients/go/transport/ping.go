package transport

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	// PingEvery is the pause between the pings of an idle connection.
	PingEvery = 3 * time.Second
	// WorkerSilence is how long the connection of a worker may be silent. It exceeds a producer's AnswerTimeout, because
	// a needless reconnect can lose deliveries.
	WorkerSilence = 5 * time.Second
	// tick is how often a ping without an answer checks the connection.
	tick = 200 * time.Millisecond
)

// A Ping is a round trip to the NATS server. If it succeeds, all data that was written before it has reached the server, and
// all data that the server had sent by then has reached the client.
type Ping struct {
	Done chan struct{}
	Err  error // set before Done is closed
}

// IsClosed reports whether a channel that only signals its end is closed.
func IsClosed(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	default:
		return false
	}
}

// A pinger sends one ping at a time, and replaces a connection that does not answer. It has no goroutine while idle.
type pinger struct {
	link    Link
	window  *window
	workers atomic.Int64
	// downloadTime is in nanoseconds. See Conn.DownloadTime.
	downloadTime atomic.Int64
	// overdue is when the connection counts as frozen. It is nil unless a ping is on its way.
	overdue atomic.Pointer[time.Time]

	mu      sync.Mutex
	next    *Ping
	running bool
}

// ping returns a ping that has not been sent yet. It does not block.
func (p *pinger) ping() *Ping {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.next == nil {
		p.next = &Ping{Done: make(chan struct{})}
	}
	if !p.running {
		p.running = true
		go p.sendPings()
	}
	return p.next
}

// keepAlive pings until stop is closed.
func (p *pinger) keepAlive(stop <-chan struct{}) {
	for {
		select {
		case <-time.After(PingEvery):
			p.ping()
		case <-stop:
			return
		}
	}
}

// isFrozen reports whether a ping is overdue. It does not call nats.go, which blocks while a write does.
func (p *pinger) isFrozen() bool {
	overdue := p.overdue.Load()
	return overdue != nil && time.Now().After(*overdue)
}

// sendPings sends the requested pings one after another, and exits when none is requested.
func (p *pinger) sendPings() {
	for {
		p.mu.Lock()
		current := p.next
		p.next, p.running = nil, current != nil
		p.mu.Unlock()
		if current == nil {
			return
		}
		current.Err = p.roundTrip()
		if current.Err != nil {
			p.window.reset()
		}
		p.overdue.Store(nil)
		close(current.Done)
	}
}

// roundTrip sends one ping. It forces a reconnect if neither the pong nor any other byte arrives within the silence limit.
func (p *pinger) roundTrip() error {
	left := p.restartClock()
	before, progressed := p.link.Stats(), time.Now()
	if state := p.link.Status(); state != nats.CONNECTED && state != nats.DRAINING_SUBS {
		return ErrConnectionLost
	}
	pong := make(chan error, 1)
	go func() { pong <- p.link.FlushTimeout(time.Hour) }()
	for {
		select {
		case err := <-pong:
			if err != nil {
				return ErrConnectionLost
			}
			return nil
		case <-time.After(tick):
			left -= tick // a pause of this process counts as one tick
		}
		switch now := p.link.Stats(); {
		case now.Reconnects != before.Reconnects:
			return ErrConnectionLost
		case now.InBytes != before.InBytes: // the pong is behind a download
			p.downloadTime.Add(int64(time.Since(progressed)))
			before, progressed = now, time.Now()
			left = p.restartClock()
		case left <= 0 && p.link.Reconnect():
			return errFrozen
		}
	}
}

// restartClock returns how long the connection may be silent from now on.
func (p *pinger) restartClock() time.Duration {
	limit := p.link.SilenceLimit()
	if p.workers.Load() > 0 {
		limit = max(limit, WorkerSilence)
	}
	limit += p.window.uploadTime()
	overdue := time.Now().Add(limit)
	p.overdue.Store(&overdue)
	return limit
}
