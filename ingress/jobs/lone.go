package jobs

import "encoding/binary"

// A line costs several rows, and saves nothing while it has one job. In a crawler, most lines would never get a second. In a
// lane that is crowded anyway, the first job of a value therefore waits as an ordinary job, and only the later ones form a
// line. Admit moves that job into the line if it has to wait.

const (
	// crowdedLane is the number of jobs in a lane's lists from which a job may stay out of its line.
	crowdedLane = 16
	// A seenLines has seenBits bits, and starts again when it has set seenBitsUsed.
	seenBits     = 1 << 20
	seenBitsUsed = seenBits / 8
)

// seenLines remembers the lines that have recently had a job, with one bit each. It is not stored. A mistake in either
// direction only costs rows.
type seenLines struct {
	bits []uint8 // nil until it is first used
	used int
}

// add reports whether a line is new.
func (s *seenLines) add(id lineID) bool {
	if s.bits == nil || s.used == seenBitsUsed {
		*s = seenLines{bits: make([]uint8, seenBits/8)}
	}
	hash := binary.LittleEndian.Uint32(id.value[LimitIDLen:]) ^ binary.LittleEndian.Uint32(id.lane.tenant[:])
	index := (hash + uint32(id.lane.class())) % seenBits
	word, bit := &s.bits[index/8], uint8(1)<<(index%8)
	if *word&bit != 0 {
		return false
	}
	*word |= bit
	s.used++
	return true
}

// staysOutOfLine reports whether a job with a value is added to its lane as an ordinary job.
func (ls *laneSet) staysOutOfLine(l *lane, e *entry) bool {
	crowded := l.jobCount() >= crowdedLane || ls.policy.cfg.alwaysCrowded
	return crowded && l.packed.accepts(e) && ls.seen.add(lineOf(e)) && !ls.gates.blocks(e.value)
}
