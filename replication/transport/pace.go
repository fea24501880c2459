package transport

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// pacedChunks is the least number of chunks per second into which a throttled snapshot is divided, so that a low rate
	// does not look like a stalled transfer.
	pacedChunks = 8
	// urgentFor is how long after its latest chunk an unthrottled snapshot counts as being in progress.
	urgentFor = time.Second
)

// pacer spaces out the snapshot chunks and appends of a node's throttled copies, which share one rate.
type pacer struct {
	mu       sync.Mutex // guards the fields below
	next     time.Time  // when the next throttled chunk may be sent
	urgentAt time.Time  // when the latest unthrottled chunk was sent
}

// reserve returns how long a chunk of n bytes must wait to keep to rate, in bytes per second; 0 means unthrottled. While an
// unthrottled snapshot is in progress, throttled ones send only a chunk per keepAlive.
func (p *pacer) reserve(now time.Time, n, rate int64, keepAlive time.Duration) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if rate <= 0 {
		p.urgentAt = now
		return 0
	}
	cost := time.Duration(float64(n) / float64(rate) * float64(time.Second))
	// One chunk of credit makes up for timers that fire late.
	if earliest := now.Add(-cost); p.next.Before(earliest) {
		p.next = earliest
	}
	wait := max(p.next.Sub(now), 0)
	p.next = p.next.Add(cost)
	if now.Sub(p.urgentAt) < urgentFor {
		wait = max(wait, keepAlive)
	}
	return wait
}

// waitForRate waits until the next chunk may be sent, and returns its size. It returns 0 if the transfer has failed or
// the peer has already replied; the reply is then in r.
func (s *snapSender) waitForRate() (n int64, r reply, err error) {
	cfg := &s.group.transport.cfg
	rate := s.group.cfg.SnapshotRate(s.to)
	n = min(int64(cfg.SnapshotChunk), s.size-s.sent)
	if rate > 0 {
		n = min(n, max(rate/pacedChunks, 1))
	}
	wait := s.group.transport.pacer.reserve(time.Now(), n, rate, cfg.snapshotKeepAlive())
	if wait == 0 {
		return n, reply{}, nil
	}
	timer := time.NewTimer(wait)
	defer timer.Stop()
	for s.due = timer.C; s.due != nil; {
		if r, done, err := s.awaitEvent(nil); err != nil || done {
			return 0, r, err
		}
	}
	return n, reply{}, nil
}

// paceReplay delays the next append to a replica that has just stored old entries.
func (g *GroupTransport) paceReplay(to raft.ServerAddress, args *raft.AppendEntriesRequest) {
	rate := g.cfg.ReplayRate(to, lastOf(args))
	if rate <= 0 {
		return
	}
	_, size := entriesThatFit(args.Entries, g.transport.cfg.AppendBytes)
	timer := time.NewTimer(g.transport.pacer.reserve(time.Now(), int64(size), rate, g.transport.cfg.snapshotKeepAlive()))
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-g.closed:
	}
}

// ReceivingSnapshot reports whether a replica of a node is receiving a snapshot. It replies to nothing else meanwhile.
func (g *GroupTransport) ReceivingSnapshot(node string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	for addr, p := range g.state.peers {
		if to, _ := NodeOf(addr); p.snapshotSize > 0 && to == node {
			return true
		}
	}
	return false
}
