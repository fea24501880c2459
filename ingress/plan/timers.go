package plan

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/holdfast-mq/holdfast/replication/command"
	"github.com/holdfast-mq/holdfast/storage/codec"
	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/storage/timeline"
)

// noTimer is the floor of a stream without timers.
func noTimer() record.Timer { return record.Timer{At: math.MaxInt64, Seq: math.MaxUint64} }

func earlierTimer(a, b record.Timer) record.Timer {
	if b.Compare(a) < 0 {
		return b
	}
	return a
}

// timers is the plan of a stream's timer rows. Its size does not depend on their number.
type timers struct {
	// No planned timer is below floor. It is read from the sweep row on first use, and written when it has moved.
	floor         record.Timer
	loaded, moved bool
	unsealed      command.TimerChange
	// unapplied holds the earliest put of each envelope in flight, which a scan of the store may miss.
	unapplied []earliestPut
}

type earliestPut struct {
	putIn uint64
	timer record.Timer
}

// SetTimerRule sets the function that returns the timer of a message, with an At of 0 for none. The timer is then
// stored and removed with its message, so the result for a stored message must never change. nil means no timers.
func (s *Stream) SetTimerRule(rule func(*record.Message) record.Timer) { s.timerOf = rule }

// NextTimer returns a time before which no planned timer is due, or 0 if the stream has none.
func (s *Stream) NextTimer() int64 {
	if s.timerOf == nil || s.timerFloor() == noTimer() {
		return 0
	}
	return s.timers.floor.At
}

// ParseTimerCursor returns the time in a sweep row of kind SweepTimers. Errors wrap record.ErrFormat.
func ParseTimerCursor(cursor []byte) (at int64, err error) {
	r := codec.Reader{Rest: cursor}
	at = int64(r.Uvarint())
	return at, checkEnd(&r, "timer cursor")
}

func (s *Stream) timerFloor() record.Timer {
	t := &s.timers
	if t.loaded {
		return t.floor
	}
	t.loaded, t.floor = true, noTimer()
	cursor, ok, err := s.planner.store.SweepCursor(s.ID, SweepTimers)
	if ok {
		t.floor = record.Timer{}
		t.floor.At, err = ParseTimerCursor(cursor)
	}
	s.fatalIf(err)
	return t.floor
}

func (s *Stream) moveTimerFloor(to record.Timer) {
	if to != s.timerFloor() {
		s.planner.markChanged(s)
		s.timers.floor, s.timers.moved = to, true
	}
}

// putTimer plans the timer of a message, if it has one. The stream has a timer rule.
func (s *Stream) putTimer(m *record.Message) { s.MoveTimer(s.timerOf(m)) }

// MovableTimer is set in the kinds of timers whose handler calls MoveTimer.
const MovableTimer uint8 = 0x80

// timerMayHaveMoved reports whether the timer rule may no longer name the row of a message.
func (s *Stream) timerMayHaveMoved(m *record.Message) bool {
	return s.timerOf != nil && s.timerOf(m).Kind&MovableTimer != 0
}

// MoveTimer plans the next timer of the message that FireTimers is handling; an At of 0 means none. The timer rule does
// not name that row, so it stays if the message is removed alone, and is dropped when it falls due.
func (s *Stream) MoveTimer(timer record.Timer) {
	if timer.At == 0 {
		return
	}
	t := &s.timers
	s.planner.markChanged(s)
	t.unsealed.Puts = append(t.unsealed.Puts, timer)
	s.moveTimerFloor(earlierTimer(s.timerFloor(), timer))
	if n := len(t.unapplied); n > 0 && t.unapplied[n-1].putIn == s.planner.openNumber {
		t.unapplied[n-1].timer = earlierTimer(t.unapplied[n-1].timer, timer)
		return
	}
	t.unapplied = slices.DeleteFunc(t.unapplied, func(e earliestPut) bool { return e.putIn <= s.planner.appliedNumber })
	t.unapplied = append(t.unapplied, earliestPut{s.planner.openNumber, timer})
}

// ReplaceTimer plans a movable timer in place of an applied one, like FireTimers and MoveTimer together.
func (s *Stream) ReplaceTimer(old, timer record.Timer) {
	s.dropTimer(old)
	s.MoveTimer(timer)
}

// Timeline returns the corrections of the cluster clock.
func (s *Stream) Timeline() *timeline.Timeline { return s.planner.term.Timeline() }

// dropTimer plans the removal of a timer. It skips a repetition of the previous call, which happens when FireTimers drops a
// timer and its handler then removes the message.
func (s *Stream) dropTimer(timer record.Timer) {
	c := &s.timers.unsealed
	if n := len(c.Deletes); timer.At != 0 && (n == 0 || c.Deletes[n-1] != timer) {
		s.planner.markChanged(s)
		c.Deletes = append(c.Deletes, timer)
	}
}

// resetTimers replaces all timers of the stream with those of the given messages.
func (s *Stream) resetTimers(keep []*record.Message) {
	if s.NextTimer() == 0 {
		return
	}
	s.timers.unsealed, s.timers.unapplied = command.TimerChange{Clear: true}, nil
	s.moveTimerFloor(noTimer())
	for _, m := range keep {
		s.putTimer(m)
	}
}

// FireTimers calls fire for the timers that are due at now, in order, and plans the removal of each in the same envelope as
// the changes of fire. It stops when spent returns true, and after a bounded number of rows; NextTimer reports whether any
// are left. The envelope of one call must be applied before the next call.
func (s *Stream) FireTimers(now int64, spent func() bool, fire func(record.Timer, *record.Message)) {
	if next := s.NextTimer(); next == 0 || next > now {
		return
	}
	next := noTimer()
	resume, err := s.planner.store.Timers(s.ID, s.timers.floor, stepRows, func(timer record.Timer) bool {
		if timer.At > now || spent() {
			next = timer
			return false
		}
		s.dropTimer(timer)
		if m := s.Planned(timer.Seq); m != nil {
			fire(timer, m)
		}
		return s.planner.err == nil
	})
	if err != nil {
		s.fatalIf(fmt.Errorf("reading the timers of stream %d: %w", s.ID, err))
		return
	}
	if resume != nil {
		next = *resume
	}
	for _, e := range s.timers.unapplied {
		if e.putIn > s.planner.appliedNumber {
			next = earlierTimer(next, e.timer)
		}
	}
	s.moveTimerFloor(next)
}

// ScanTimers calls f for a bounded number of the applied timers at or after from, in order. If more is true, the scan
// continues at next.
func (s *Stream) ScanTimers(from record.Timer, f func(record.Timer)) (next record.Timer, more bool) {
	if s.NextTimer() == 0 {
		return from, false
	}
	if from.Compare(s.timers.floor) < 0 {
		from = s.timers.floor
	}
	resume, err := s.planner.store.Timers(s.ID, from, stepRows, func(timer record.Timer) bool {
		f(timer)
		return true
	})
	if s.fatalIf(err) || resume == nil {
		return from, false
	}
	return *resume, true
}

// sealTimers writes the open envelope's changes of the timers and of their sweep row.
func (s *Stream) sealTimers() {
	t, b := &s.timers, s.planner.builder
	if c := &t.unsealed; c.Clear || len(c.Puts)+len(c.Deletes) > 0 {
		c.Stream = s.ID
		b.Timers(c)
		*c = command.TimerChange{}
	}
	switch {
	case !t.moved:
	case t.floor == noTimer():
		b.Sweep(&command.SweepStep{Stream: s.ID, Kind: SweepTimers, Done: true})
	default:
		b.Sweep(&command.SweepStep{Stream: s.ID, Kind: SweepTimers, Cursor: binary.AppendUvarint(nil, uint64(t.floor.At))})
	}
	t.moved = false
}
