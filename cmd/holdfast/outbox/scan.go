package outbox

import (
	"context"
	"math"
	"slices"
	"time"
)

const (
	// scanRows is how many more rows one scan lists.
	scanRows = 20_000
	// The writers are read after this time, or after this many values of n.
	writersEvery, writersEveryRows = time.Second, 500

	beforeAllRows = math.MinInt64
)

// A snapshot records which transactions a statement saw as ended, and how long it took in the server.
type snapshot struct {
	xmax    uint32
	running []uint32
	took    time.Duration
}

func (s snapshot) hasEnded(xid uint32) bool {
	return int32(xid-s.xmax) < 0 && !slices.Contains(s.running, xid) // transaction IDs wrap around
}

// A scanner finds new rows without reading the whole table, whose waiting and deleted rows would make each poll slow.
//
// Transactions commit out of the order of n, so it cannot simply continue after the last row. A transaction locks the
// sequence before it draws a value, and until it ends. The scanner reads the holders of that lock, continues, and goes
// back in the first snapshot in which such a writer has ended. It therefore never lists a row without those committed
// before it.
type scanner struct {
	// top is the highest value of n that is known to be drawn, and settled was top when the writers were last read.
	top, settled int64
	settledAt    time.Time
	// A row up to floor has been listed, or belongs to one of the writers.
	floor int64
	// writers has, by transaction ID, a value that is below those of its rows.
	writers map[uint32]int64
	// repeated counts the rows that the next scan will list again.
	repeated int
	// costs has the server's time for each of the last scans.
	costs [4]time.Duration
}

func newScanner() *scanner {
	return &scanner{top: beforeAllRows, settled: beforeAllRows, floor: beforeAllRows, writers: map[uint32]int64{}}
}

// listNewRows returns the new rows in the order of n, among others that it has returned before. more means that it
// stopped early.
func (s *scanner) listNewRows(ctx context.Context, t *table) (entries []entry, more bool, err error) {
	limit := scanRows + s.repeated
	for again := true; again; {
		var seen snapshot
		entries, seen, err = t.listEntries(ctx, s.floor, limit)
		if err != nil {
			return nil, false, err
		}
		again, s.costs = false, [...]time.Duration{seen.took, s.costs[0], s.costs[1], s.costs[2]}
		for xid, below := range s.writers {
			if seen.hasEnded(xid) {
				again, s.floor = again || below < s.floor, min(s.floor, below)
				delete(s.writers, xid)
			}
		}
	}
	s.floor, s.repeated = s.settled, 0
	if len(entries) > 0 {
		s.top = max(s.top, entries[len(entries)-1].n)
	}
	more = len(entries) == limit
	if more {
		s.floor = min(s.floor, entries[limit-1].n)
	}
	for _, e := range entries {
		if e.n > s.floor {
			s.repeated++
		}
	}
	return entries, more, s.readWriters(ctx, t)
}

// idlePause returns the time between scans that find nothing. They stay slow if n has no sequence that the scanner can
// follow, or until it sees a row that is newer than the deleted ones.
func (s *scanner) idlePause() time.Duration {
	return min(max(30*slices.Min(s.costs[:]), pollEvery), 2*time.Second)
}

// readWriters reads the writers, so that the next scan can raise the floor.
func (s *scanner) readWriters(ctx context.Context, t *table) error {
	if last := t.layout.LastValue; last != nil {
		s.top = max(s.top, *last)
	}
	checkedRecently := s.top < s.settled+writersEveryRows && time.Since(s.settledAt) < writersEvery
	if t.layout.Sequence == 0 || s.top == s.settled || checkedRecently {
		return nil
	}
	writers, err := t.listWriters(ctx)
	if err != nil || slices.Contains(writers, 0) { // no snapshot shows the end of a transaction that has no ID
		return err
	}
	for _, xid := range writers {
		if _, known := s.writers[xid]; !known {
			s.writers[xid] = s.settled
		}
	}
	s.settled, s.settledAt = s.top, time.Now()
	clear(s.costs[:]) // scans will start further on
	return nil
}
