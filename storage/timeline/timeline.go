package timeline

import (
	"slices"
	"time"
)

const (
	// maxGaps is how many gaps a Timeline keeps. The oldest is dropped first.
	maxGaps = 32
	// commitTime is how far the clock may advance between the decision to jump and the jump, while the Timeline is
	// being committed.
	commitTime = int64(5 * time.Second)
	// maxSilence is the largest rise of the offset for which schedules skip their matches, although it is unknown whether
	// those have fired early. It covers a clock that was set to the wrong time zone.
	maxSilence = int64(24 * time.Hour)
)

// Timeline holds the corrections of one group's clock.
type Timeline struct {
	// Offset is how far the clock is ahead of wall time. Unless it is 0, it is never a whole number of seconds; see Rewound.
	Offset int64 `json:"offset,omitempty"`
	// Gaps are sorted by their ends.
	Gaps []Gap `json:"gaps,omitempty"`
	// Started is when the clock last started from the wall clocks with stored data.
	Started int64 `json:"started,omitempty"`
	// Jump is the latest jump of the clock, at a start or as a correction.
	Jump Span `json:"jump,omitzero"`
	// Rewind describes the latest rise of Offset.
	Rewind Rewind `json:"rewind,omitzero"`
}

// Span is a range of cluster time that excludes To.
type Span struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
}

// Gap makes the waits that began in its Span longer by Length.
type Gap struct {
	Span
	Length int64 `json:"length"`
}

// Rewind is an operator's confirmation that the clock is ahead.
type Rewind struct {
	// At is the cluster time of the confirmation, and By is how much it raised the offset.
	At int64 `json:"at"`
	By int64 `json:"by"`
	// Jump is the jump that put the clock ahead. Schedules have fired early since its end, and once for the jump itself.
	Jump Span `json:"jump"`
}

// Source supplies the Timeline of a leadership term.
type Source interface {
	// Timeline returns the current Timeline. It changes before the clock jumps.
	Timeline() *Timeline
	// TimelineChanged returns a channel that receives a value after a change. Only one goroutine may receive from it.
	TimelineChanged() <-chan struct{}
}

// Ahead returns the offset.
func (t *Timeline) Ahead() int64 {
	if t == nil {
		return 0
	}
	return t.Offset
}

// LastGap returns the gap that ends last, or a zero one.
func (t *Timeline) LastGap() Gap {
	if t == nil || len(t.Gaps) == 0 {
		return Gap{}
	}
	return t.Gaps[len(t.Gaps)-1]
}

// Affects reports whether a wait or a set time that was stored at the given time may be due later than it seems.
func (t *Timeline) Affects(stored int64) bool { return t.Ahead() != 0 || stored < t.LastGap().To }

// Shift returns the time from which to count a wait that began at the given time.
func (t *Timeline) Shift(began int64) int64 {
	if began >= t.LastGap().To {
		return began
	}
	shifted := began
	for _, gap := range t.Gaps {
		if gap.From <= began && shifted < gap.To {
			shifted = min(shifted+gap.Length, gap.To+commitTime) // an imported message may have a time inside the gap
		}
	}
	return shifted
}

// Skipped returns by how much a wait that began at the given time is longer.
func (t *Timeline) Skipped(began int64) int64 { return t.Shift(began) - began }

// Unshift is the inverse of Shift for a cutoff. It returns a time such that Shift of that or any earlier time is at
// most until.
func (t *Timeline) Unshift(until int64) int64 {
	if t == nil {
		return until
	}
	for _, gap := range slices.Backward(t.Gaps) {
		if gap.From <= until && until < gap.To+commitTime {
			until = max(until-gap.Length, gap.From-1)
		}
	}
	return until
}

func (t *Timeline) clone() *Timeline {
	if t == nil {
		return &Timeline{}
	}
	next := *t
	next.Gaps = slices.Clone(t.Gaps)
	return &next
}

// Restarted returns the Timeline of a clock that stopped at one time and starts at another.
func (t *Timeline) Restarted(stopped, started int64) *Timeline {
	next := t.clone()
	next.Started = started
	if started > stopped { // otherwise the clock may still be ahead because of the jump before
		next.Jump = Span{stopped, started}
	}
	return next
}

// Jumped returns the Timeline of a clock that jumps forward at now. The waits that began at or after since keep their real
// length.
func (t *Timeline) Jumped(since, now, by int64) *Timeline {
	next := t.clone()
	next.Jump = Span{now, now + by}
	next.addGap(Gap{Span{since, now + by}, by})
	return next
}

// Overshot returns the Timeline of a clock whose latest jump went too far by the given duration. It returns t itself if t
// already records that, within tolerance.
func (t *Timeline) Overshot(by, tolerance int64) *Timeline {
	if t == nil {
		return nil
	}
	gap := Gap{Span{0, t.Jump.To}, min(by, t.Jump.To-t.Jump.From)}
	var known int64
	if last := t.LastGap(); last.To == gap.To {
		known = last.Length
	}
	if gap.Length-known <= tolerance {
		return t
	}
	next := t.clone()
	next.addGap(gap)
	return next
}

// addGap appends a gap, or replaces the last one if both have the same end.
func (t *Timeline) addGap(gap Gap) {
	if t.LastGap().To == gap.To {
		t.Gaps = t.Gaps[:len(t.Gaps)-1]
	}
	t.Gaps = append(t.Gaps, gap)
	t.Gaps = t.Gaps[max(len(t.Gaps)-maxGaps, 0):]
}

// Rewound returns the Timeline of a clock that an operator has found to be ahead by offset, which exceeds the current one.
func (t *Timeline) Rewound(now, offset, tolerance int64) *Timeline {
	// The fraction of a second in a cron timer's due time identifies the offset for which it was set. The new offset's
	// fraction must therefore differ from 0 and from that of the current offset.
	for offset%int64(time.Second) == 0 || (offset-t.Ahead())%int64(time.Second) == 0 {
		offset++
	}
	by := offset - t.Ahead()
	next := t.Overshot(by, tolerance).clone()
	next.Offset, next.Rewind = offset, Rewind{At: now, By: by, Jump: next.Jump}
	switch {
	case next.Jump.To-next.Jump.From >= by-tolerance: // the latest jump explains the offset
	case by <= maxSilence: // it is unknown since when the clock is ahead; assume that schedules have fired early
		next.Rewind.Jump = Span{}
	default: // too long to keep schedules silent; assume that none has fired early
		next.Rewind.Jump = Span{now, now}
	}
	next.Jump = Span{}
	return next
}
