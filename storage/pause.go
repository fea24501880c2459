package storage

import (
	"sync"
	"time"
)

const (
	// l0Tables is the number of tables at which Pebble compacts level 0, however few of them overlap.
	// With l0TableSize it bounds the deleted messages that level 0 holds to about 1 GiB.
	l0Tables = 128
	// A pause ends after as many flushes as would start a compaction in a level 0 with few tables, or after maxPause.
	pauseFlushes = l0CompactionThreshold / 2
	maxPause     = 30 * time.Second
)

// A compactionPause suspends compactions for some flushes each time they have brought level 0 below l0Tables.
//
// Tables of appended rows overlap nothing, so they collect in level 0 and keep it at that limit. Pebble then compacts
// after every flush, and starts with the tables that overlap most. Without the pause it would rewrite the rows in
// random order, such as message IDs, once per flush instead of once per pauseFlushes.
type compactionPause struct {
	resume func() // called without mu when a pause ends

	mu           sync.Mutex
	reachedLimit bool // level 0 has reached l0Tables since the last pause
	flushesLeft  int  // until the pause ends; 0 if no pause is active
	blockers     int  // callers of block that have not unblocked yet
	timer        *time.Timer
}

func (p *compactionPause) isActive() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.flushesLeft > 0
}

// observeLevel0 is called after flushes and compactions. It starts a pause if level 0 has dropped below its limit.
func (p *compactionPause) observeLevel0(tables int64, sublevels int32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case tables >= l0Tables:
		p.reachedLimit = true
	case p.reachedLimit && sublevels < pauseFlushes/2 && p.blockers == 0 && p.flushesLeft == 0:
		p.reachedLimit, p.flushesLeft = false, pauseFlushes
		p.timer = time.AfterFunc(maxPause, p.end)
	}
}

// countFlush counts a flush, and ends the pause at the last one.
func (p *compactionPause) countFlush() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.flushesLeft > 0 {
		p.flushesLeft--
		if p.flushesLeft == 0 {
			p.timer.Stop()
		}
	}
}

// end ends the current pause, if there is one.
func (p *compactionPause) end() {
	p.mu.Lock()
	wasActive := p.flushesLeft > 0
	if wasActive {
		p.flushesLeft = 0
		p.timer.Stop()
	}
	p.mu.Unlock()
	if wasActive {
		p.resume()
	}
}

// block ends the current pause and allows no other until unblock is called.
func (p *compactionPause) block() (unblock func()) {
	p.mu.Lock()
	p.blockers++
	p.mu.Unlock()
	p.end()
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.blockers--
	}
}
