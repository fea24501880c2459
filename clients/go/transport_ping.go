package holdfast

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	// pingEvery is the pause between the pings of an idle connection.
	pingEvery = 3 * time.Second
	// workerSilence is how long the connection of a worker may be silent. It exceeds a producer's answerTimeout, because
	// a needless reconnect can lose deliveries.
	workerSilence = 5 * time.Second
)

const (
	errFrozen         = connectionError("the NATS connection is frozen: the server has not answered a ping")
	errConnectionLost = connectionError("the NATS connection was lost")
)

// A ping is a round trip to the NATS server. If it succeeds, all data that was written before it has reached the server, and
// all data that the server had sent by then has reached the client.
type ping struct {
	done chan struct{}
	err  error
}

func isClosed(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	default:
		return false
	}
}

// A pinger sends one ping at a time, and replaces a connection that does not answer. It has no goroutine while idle.
type pinger struct {
	transport transport
	window    *window
	workers   atomic.Int64
	// overdue is when the connection counts as frozen. It is nil unless a ping is on its way.
	overdue atomic.Pointer[time.Time]

	mu      sync.Mutex
	next    *ping
	running bool
}

// ping returns a ping that has not been sent yet. It does not block.
func (p *pinger) ping() *ping {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.next == nil {
		p.next = &ping{done: make(chan struct{})}
	}
	if !p.running {
		p.running = true
		go p.sendPings()
	}
	return p.next
}

// watchWorker pings until stop is closed. Meanwhile the connection may be silent for workerSilence.
func (p *pinger) watchWorker(stop <-chan struct{}) {
	p.workers.Add(1)
	defer p.workers.Add(-1)
	p.keepAlive(stop)
}

// keepAlive pings until stop is closed.
func (p *pinger) keepAlive(stop <-chan struct{}) {
	for {
		select {
		case <-time.After(pingEvery):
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
		current.err = p.roundTrip()
		if current.err != nil {
			p.window.reset()
		}
		p.overdue.Store(nil)
		close(current.done)
	}
}

// roundTrip sends one ping. It forces a reconnect if neither the pong nor any other byte arrives within the silence limit.
func (p *pinger) roundTrip() error {
	left := p.restartClock()
	before := p.transport.Stats()
	if state := p.transport.Status(); state != nats.CONNECTED && state != nats.DRAINING_SUBS {
		return errConnectionLost
	}
	pong := make(chan error, 1)
	go func() { pong <- p.transport.FlushTimeout(time.Hour) }()
	for {
		select {
		case err := <-pong:
			if err != nil {
				return errConnectionLost
			}
			return nil
		case <-time.After(tick):
			left -= tick // a pause of this process counts as one tick
		}
		switch now := p.transport.Stats(); {
		case now.Reconnects != before.Reconnects:
			return errConnectionLost
		case now.InBytes != before.InBytes: // the pong is behind a download
			before, left = now, p.restartClock()
		case left <= 0 && p.transport.reconnect():
			return errFrozen
		}
	}
}

// restartClock returns how long the connection may be silent from now on.
func (p *pinger) restartClock() time.Duration {
	limit := p.transport.silenceLimit()
	if p.workers.Load() > 0 {
		limit = max(limit, workerSilence)
	}
	limit += p.window.uploadTime()
	overdue := time.Now().Add(limit)
	p.overdue.Store(&overdue)
	return limit
}
