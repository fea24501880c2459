package handover

import (
	"context"
	"errors"
	"hash/maphash"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// HoldFor is how long a new leader that is ready to serve waits for the last page of the old leader's publishes.
	HoldFor = time.Second
	// CopyWindow is how long the new leader drops duplicates of the publishes that the old leader has passed on. It exceeds
	// the longest delay of a duplicate, because NATS closes a route that is blocked for 10 s.
	CopyWindow = 30 * time.Second
	// Grace is how long the old leader stays subscribed after it has learned that the new leader serves, so that the new
	// subscriptions reach every server.
	Grace = 50 * time.Millisecond
	// overlap is the part of Grace in which a leader takes it that the other has received a publish too. That is the first
	// part for the new leader, and the last part for the old one. The rest is for the delay of routes.
	overlap = 35 * time.Millisecond
)

// ErrTooLate means that the successor already stores its own publishes.
var ErrTooLate = errors.New("the new leader is not waiting for publishes")

// Gate keeps publishes in order, and stores each once, during a leadership transfer. The new leader holds back the publishes
// that it receives from clients until the old leader has passed on its own, in pages. Both leaders are subscribed for a
// moment, so a publish can reach both. The gate drops the second copy of such a publish.
//
// For example, a client publishes A, B and C. A reaches only the old leader, B reaches both, and C reaches only the new
// leader. The gate holds B and C. When the last page arrives with A and B, the gate submits A and B, drops the held copy of
// B, and submits C.
//
// The gate stops holding early after HoldFor, or when the held publishes exceed its limit. Later pages get ErrTooLate.
//
// A Gate is safe for concurrent use. A nil Gate intercepts nothing and accepts no page.
type Gate struct {
	limit    int
	submit   func(Publish)
	seed     maphash.Seed
	released chan struct{} // closed when the gate stops holding
	idle     atomic.Bool   // nothing is held and no copy is expected

	mu          sync.Mutex
	held        []heldPublish
	heldBytes   int
	sharedUntil time.Time         // the old leader has received every publish that has arrived before this time
	copies      map[uint64]copies // by fingerprint
}

type heldPublish struct {
	Publish

	arrived time.Time
}

// copies counts the passed publishes with one fingerprint whose copy has not arrived.
type copies struct {
	possible int
	certain  int // those among them whose next equal publish must be the copy
}

// NewGate returns a gate that holds up to limit bytes. It calls submit for each publish that it lets through, in order
// and under its lock. The caller must call Run.
func NewGate(limit int, submit func(Publish)) *Gate {
	return &Gate{
		limit: limit, submit: submit, seed: maphash.MakeSeed(), released: make(chan struct{}),
		copies: make(map[uint64]copies),
	}
}

// Run releases the held publishes HoldFor after serving is closed, or when ctx ends. It forgets the expected copies after
// CopyWindow. It keeps them when ctx ends, because this leader may be transferring its leadership too, and must still drop
// the copies then.
func (g *Gate) Run(ctx context.Context, serving <-chan struct{}) {
	select {
	case <-serving:
		g.Serving()
	case <-ctx.Done():
	}
	select {
	case <-g.released:
	case <-time.After(HoldFor):
	case <-ctx.Done():
	}
	g.mu.Lock()
	g.release()
	g.mu.Unlock()
	select {
	case <-time.After(CopyWindow):
		g.mu.Lock()
		defer g.mu.Unlock()
		g.copies = nil
		g.idle.Store(true)
	case <-ctx.Done():
	}
}

// Serving notes that the old leader cannot have learned before now that this leader serves.
func (g *Gate) Serving() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.sharedUntil = time.Now().Add(overlap)
}

// Active reports whether Intercept may return true. It takes no lock.
func (g *Gate) Active() bool { return g != nil && !g.idle.Load() }

// Intercept takes a publish that a client sent to this node. If it returns false, the caller submits the publish.
func (g *Gate) Intercept(p Publish) bool {
	if !g.Active() {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.holding() {
		return g.dropCopy(&p, time.Now())
	}
	g.held = append(g.held, heldPublish{p, time.Now()})
	g.heldBytes += p.size()
	if g.heldBytes > g.limit {
		g.release()
	}
	return true
}

// Accept submits the publishes of a page, or returns ErrTooLate and submits none.
func (g *Gate) Accept(page Page) error {
	if g == nil {
		return ErrTooLate
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.holding() {
		return ErrTooLate
	}
	for _, p := range page.Publishes {
		if !p.Staged {
			g.expectCopy(&p)
		}
		g.submit(p)
	}
	if page.Last {
		g.release()
	}
	return nil
}

func (g *Gate) holding() bool {
	select {
	case <-g.released:
		return false
	default:
		return true
	}
}

func (g *Gate) release() {
	if !g.holding() {
		return
	}
	for _, p := range g.held {
		if !g.dropCopy(&p.Publish, p.arrived) {
			g.submit(p.Publish)
		}
	}
	g.held, g.sharedUntil = nil, time.Time{} // the old leader has unsubscribed
	close(g.released)
	g.idle.Store(len(g.copies) == 0)
}

func (g *Gate) expectCopy(p *Publish) {
	id := p.fingerprint(g.seed)
	expected := g.copies[id]
	expected.possible++
	if p.Reply != "" || p.Shared {
		expected.certain++
	}
	g.copies[id] = expected
}

// dropCopy reports whether p is the copy of a passed publish.
func (g *Gate) dropCopy(p *Publish, arrived time.Time) bool {
	id := p.fingerprint(g.seed)
	expected := g.copies[id]
	if expected.possible == 0 || (expected.certain == 0 && !arrived.Before(g.sharedUntil)) {
		return false
	}
	g.copies[id] = copies{possible: expected.possible - 1, certain: max(expected.certain-1, 0)}
	if expected.possible == 1 {
		delete(g.copies, id)
	}
	return true
}
