package journal

import (
	"strconv"

	"github.com/holdfast-mq/holdfast/storage/timeline"
)

// UseTimeline makes Read correct the times of lines for jumps of the clock. A worker computes a deadline by adding the
// length of a wait to the time of its line, so the wait then keeps its length.
func (s *Store) UseTimeline(current func() *timeline.Timeline) { s.timeline = current }

// appendShifted appends a line with its corrected time.
func (s *Store) appendShifted(dst, line []byte) []byte {
	if s.timeline == nil || s.timeline().LastGap().To == 0 {
		return append(dst, line...)
	}
	saved, entry := splitLine(line)
	shifted := (s.timeline().Shift(saved*millisecond) + millisecond - 1) / millisecond
	return append(append(strconv.AppendInt(dst, shifted, 10), '\t'), entry...)
}

// Shift corrects the deadlines that the clock has jumped past since the run started and read its journal. The next run
// corrects the later deadlines.
func (ws Waits) Shift(t *timeline.Timeline, started int64) {
	skipped := t.Skipped(started)
	jumpedTo := t.LastGap().To
	for i := range ws {
		if until := ws[i].Until; skipped > 0 && until != 0 && until < jumpedTo/millisecond {
			ws[i].Until += (skipped + millisecond - 1) / millisecond
		}
	}
}
