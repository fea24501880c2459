package pace

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// firstWindow applies until the first measurement, which knows the server's limits.
	firstWindow = 256 << 10
	// minPause and maxPause bound the time between two measurements for waiting senders. It doubles.
	minPause, maxPause = time.Millisecond, 32 * time.Millisecond
)

// Measure waits until the server has processed the deliveries so far. It returns how many bytes may be sent until the
// next call, and the subscriptions of the connections that are behind, by account; the empty name means any account.
type Measure func(ctx context.Context) (window int, slow map[string][]string)

// Pacer paces the senders of one node. Run must be running.
type Pacer struct {
	measure    Measure
	round      atomic.Pointer[round]
	unmeasured atomic.Int64 // bytes sent since the last completed measurement began
	pauses     atomic.Uint64
	// halfUsed and waited have capacity one.
	halfUsed, waited chan struct{}

	mu      sync.Mutex
	waiting map[*Sender]struct{}
}

// round is the result of one measurement.
type round struct {
	window int64
	slow   map[receiver]struct{}
}

// receiver is a literal subscription or, with a final dot, one that ends in a * token.
type receiver struct{ account, subject string }

// New returns a Pacer.
func New(measure Measure) *Pacer {
	p := &Pacer{measure: measure, halfUsed: make(chan struct{}, 1), waited: make(chan struct{}, 1)}
	p.round.Store(&round{window: firstWindow})
	return p
}

// Pauses counts how often a sender had to wait.
func (p *Pacer) Pauses() uint64 { return p.pauses.Load() }

// Run measures until ctx ends.
func (p *Pacer) Run(ctx context.Context) {
	pause, took := minPause, time.Duration(0)
	for {
		select {
		case <-ctx.Done():
			return
		case <-p.halfUsed:
			pause = minPause
		case <-p.waited:
			select {
			case <-ctx.Done():
				return
			case <-p.halfUsed:
				pause = minPause
			case <-time.After(max(pause, took)): // with many clients a measurement is not cheap
				pause = min(2*pause, maxPause)
			}
		}
		began := time.Now()
		p.nextRound(ctx)
		took = time.Since(began)
	}
}

func (p *Pacer) nextRound(ctx context.Context) {
	sent := p.unmeasured.Load()
	window, slow := p.measure(ctx)
	r := &round{window: int64(window), slow: make(map[receiver]struct{})}
	for account, subjects := range slow {
		for _, subject := range subjects {
			// A wider wildcard is a monitor's, and must not pause the workers that it listens to. It never equals an
			// inbox, so it may stay as it is.
			if strings.HasSuffix(subject, ".*") && strings.Count(subject, ".") > 1 {
				subject = subject[:len(subject)-1]
			}
			r.slow[receiver{account, subject}] = struct{}{}
		}
	}
	p.round.Store(r)
	drain(p.halfUsed)
	if p.unmeasured.Add(-sent) >= r.window/2 {
		signal(p.halfUsed)
	}
	p.mu.Lock()
	waiting := p.waiting
	p.waiting = nil
	drain(p.waited)
	p.mu.Unlock()
	for s := range waiting {
		s.wake()
	}
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func drain(c chan struct{}) {
	select {
	case <-c:
	default:
	}
}

// Sender is one goroutine's view of a Pacer.
type Sender struct {
	p      *Pacer
	wake   func()
	sentIn *round
}

// NewSender returns a sender. wake is called from another goroutine, once for each Wait, and must not block.
func (p *Pacer) NewSender(wake func()) *Sender { return &Sender{p: p, wake: wake} }

// Room reports whether a delivery to an inbox may be sent now. Each sender may send one in every round, even if others
// have used the window.
func (s *Sender) Room(account, inbox string) bool {
	r := s.p.round.Load()
	if s.sentIn == r && s.p.unmeasured.Load() >= r.window {
		return false
	}
	if len(r.slow) == 0 {
		return true
	}
	parent := inbox[:strings.LastIndexByte(inbox, '.')+1]
	for _, key := range [...]receiver{{account, inbox}, {account, parent}, {"", inbox}, {"", parent}} {
		if _, slow := r.slow[key]; slow {
			return false
		}
	}
	return true
}

// Sent counts the bytes of a delivery that the link has taken.
func (s *Sender) Sent(bytes int) {
	s.sentIn = s.p.round.Load()
	if s.p.unmeasured.Add(int64(bytes)) >= s.sentIn.window/2 {
		signal(s.p.halfUsed)
	}
}

// Wait asks for a call of wake after the next measurement.
func (s *Sender) Wait() {
	p := s.p
	p.pauses.Add(1)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.waiting == nil {
		p.waiting = make(map[*Sender]struct{})
	}
	p.waiting[s] = struct{}{}
	signal(p.waited)
}
