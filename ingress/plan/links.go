package plan

// maxLinks bounds the newest messages of a job queue whose predecessors are known.
const maxLinks = 1 << 16

// links lead from each of the newest messages of a job queue to the one that was the last of its subject before it.
// Jobs finish in any order, and behind a delayed one the last message of a subject is removed again and again. Without
// links, each such removal would search across all that were removed before it.
type links struct {
	base uint64   // sequence of prev[0]
	prev []uint64 // 0 for none; see removedLink
}

// removedLink marks the link of a message that was removed, so that a search passes it without a lookup.
const removedLink = 1 << 63

func (l *links) has(seq uint64) bool { return seq >= l.base && seq-l.base < uint64(len(l.prev)) }

func (l *links) remove(seq uint64) {
	if l.has(seq) {
		l.prev[seq-l.base] |= removedLink
	}
}

// add notes the predecessor of the next message, and forgets those of the messages below first.
func (l *links) add(seq, prev, first uint64) {
	if seq != l.base+uint64(len(l.prev)) {
		*l = links{base: seq}
	}
	l.prev = append(l.prev, prev)
	if keep := min(max(first, seq-min(seq, maxLinks), l.base), seq); keep > l.base {
		l.prev, l.base = l.prev[keep-l.base:], keep
	}
}

// prevByLinks returns the sequence of the last planned message of subject from low to before seq, 0 if none. seq is, or
// was, a message of the subject.
func (s *Stream) prevByLinks(subject string, seq, low uint64) uint64 {
	for l := &s.links; l.has(seq); {
		if seq = l.prev[seq-l.base] &^ removedLink; seq < max(low, s.state.FirstSeq, 1) {
			return 0
		}
		if removed := l.has(seq) && l.prev[seq-l.base]&removedLink != 0; !removed && s.Planned(seq) != nil {
			return seq
		}
	}
	return s.prevPlanned(subject, seq-1, low)
}
