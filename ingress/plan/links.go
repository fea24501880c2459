package plan

// maxLinks bounds the newest messages of a job queue whose predecessors are known.
const maxLinks = 1 << 16

// links maps each of the newest messages of a job queue to the previous message of its subject. When a subject's last
// message is removed, the one before it has to be found. Behind a delayed job that happens again and again, and without
// links each search would pass all the jobs that were removed before.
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

// add records the predecessor of the newest message, and drops the links of the messages below first.
func (l *links) add(seq, prev, first uint64) {
	if seq != l.base+uint64(len(l.prev)) {
		*l = links{base: seq}
	}
	l.prev = append(l.prev, prev)
	if keep := min(max(first, seq-min(seq, maxLinks), l.base), seq); keep > l.base {
		l.prev, l.base = l.prev[keep-l.base:], keep
	}
}

// prevByLinks returns the sequence of the last planned message of subject with low ≤ sequence < seq, or 0. seq is, or
// was, a message of the subject. Where the links end, it falls back to prevPlanned.
func (s *Stream) prevByLinks(subject string, seq, low uint64) uint64 {
	for l := &s.links; l.has(seq); {
		seq = l.prev[seq-l.base] &^ removedLink
		if seq < max(low, s.state.FirstSeq, 1) {
			return 0
		}
		if removed := l.has(seq) && l.prev[seq-l.base]&removedLink != 0; !removed && s.Planned(seq) != nil {
			return seq
		}
	}
	return s.prevPlanned(subject, seq-1, low)
}
