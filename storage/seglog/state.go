package seglog

import (
	"bytes"
	"slices"
	"sort"
)

// termRun is a run of entries with the same term. It lasts from first until the next run.
type termRun struct {
	first uint64
	term  uint64
}

// state is the in-memory result of all records. The replay and the running log change it through the same methods, so
// that a restart rebuilds exactly the state that was running.
type state struct {
	// segments are the live segments, oldest first. The last one is the active segment, which receives the writes.
	segments []*segment

	// first and last are 0 when the log is empty.
	first, last uint64
	// terms covers [first, last] in ascending runs.
	terms []termRun

	vote      vote
	truncTerm uint64 // the term of the latest suffix truncation or reset
	payload   []byte // the newest seal payload
}

func (s *state) activeSegment() *segment { return s.segments[len(s.segments)-1] }

func (s *state) lastTerm() uint64 { return s.termOf(s.last) }

// termOf returns the term of a live entry, 0 for other indexes.
func (s *state) termOf(index uint64) uint64 {
	if index == 0 || index < s.first || index > s.last {
		return 0
	}
	i := sort.Search(len(s.terms), func(i int) bool { return s.terms[i].first > index })
	if i == 0 {
		return 0
	}
	return s.terms[i-1].term
}

// headRecord returns the record that starts the next segment.
func (s *state) headRecord() head {
	return head{
		first: s.first, last: s.last, lastTerm: s.lastTerm(),
		vote: s.vote, truncTerm: s.truncTerm, payload: s.payload,
	}
}

// matchesHead reports whether a later segment's head agrees with the replayed state. It ignores the payload, because a
// seal may have carried a newer one than the batches did.
func (s *state) matchesHead(h *head) bool {
	return h.first == s.first && h.last == s.last && h.lastTerm == s.lastTerm() &&
		h.truncTerm == s.truncTerm && h.vote.term == s.vote.term && h.vote.votedTerm == s.vote.votedTerm &&
		bytes.Equal(h.vote.candidate, s.vote.candidate)
}

// initFromHead initializes the state from the head of the oldest segment. The entries that the head counts are in dropped
// segments, so a later record must truncate them; checkCoverage verifies that.
func (s *state) initFromHead(h *head) {
	s.first, s.last = h.first, h.last
	s.terms = nil
	if h.last > 0 {
		s.terms = []termRun{{first: h.last, term: h.lastTerm}}
	}
	s.vote = h.vote
	s.truncTerm = h.truncTerm
	s.payload = h.payload
}

// canAppend reports whether an entry with this index may come next. An empty log accepts any index above 0.
func (s *state) canAppend(index uint64) bool {
	return index > 0 && (s.last == 0 || index == s.last+1)
}

func (s *state) addEntry(seg *segment, index, term uint64, offset int64) {
	if s.last == 0 {
		s.first = index
	}
	s.last = index
	if n := len(s.terms); n == 0 || s.terms[n-1].term != term {
		s.terms = append(s.terms, termRun{first: index, term: term})
	}
	seg.addEntry(index, offset)
}

func (s *state) dropAll() {
	s.first, s.last = 0, 0
	s.terms = nil
	for _, seg := range s.segments {
		seg.first, seg.offsets = 0, nil
	}
}

// truncateSuffix drops the entries >= from, in the given term.
func (s *state) truncateSuffix(from, term uint64) {
	s.truncTerm = term
	if from > s.last {
		return
	}
	if from <= s.first {
		s.dropAll()
		return
	}
	s.last = from - 1
	for _, seg := range s.segments {
		seg.dropFrom(from)
	}
	i := sort.Search(len(s.terms), func(i int) bool { return s.terms[i].first >= from })
	s.terms = s.terms[:i]
}

// truncatePrefix drops the entries < first.
func (s *state) truncatePrefix(first uint64) {
	if first <= s.first {
		return
	}
	if first > s.last {
		s.dropAll()
		return
	}
	s.first = first
	for _, seg := range s.segments {
		seg.dropBelow(first)
	}
	i := sort.Search(len(s.terms), func(i int) bool { return s.terms[i].first > first })
	if i > 1 {
		s.terms = slices.Clone(s.terms[i-1:])
	}
}

// reset drops all entries, in the given term.
func (s *state) reset(term uint64) {
	s.truncTerm = term
	s.dropAll()
}

// droppableSegments returns how many of the oldest segments hold no live entry. The active segment never counts.
func (s *state) droppableSegments() int {
	for i, seg := range s.segments {
		if len(seg.offsets) > 0 || i == len(s.segments)-1 {
			return i
		}
	}
	return 0
}

// locateEntry finds the segment of a live entry, and the file range in which its record lies: from the four bytes
// of the chain value before it to the start of the next live entry or the segment's end.
func (s *state) locateEntry(index uint64) (seg *segment, from, to int64) {
	// Search backwards, because most reads are for recent entries. Skip the segments without live entries.
	i := len(s.segments) - 1
	for i >= 0 && (len(s.segments[i].offsets) == 0 || s.segments[i].first > index) {
		i--
	}
	if i < 0 || index > s.segments[i].lastIndex() {
		return nil, 0, 0
	}
	seg = s.segments[i]
	k := index - seg.first
	from, to = int64(seg.offsets[k])-checksumSize, seg.end
	if k+1 < uint64(len(seg.offsets)) {
		to = int64(seg.offsets[k+1])
	}
	return seg, from, to
}

// checkCoverage reports whether the segments hold every live entry. If not, it returns the first missing index.
func (s *state) checkCoverage() (missing uint64, ok bool) {
	want := s.first
	for _, seg := range s.segments {
		if len(seg.offsets) == 0 {
			continue
		}
		if seg.first != want {
			return want, false
		}
		want = seg.lastIndex() + 1
	}
	if s.last > 0 && want != s.last+1 {
		return want, false
	}
	return 0, true
}

func (s *state) liveBytes() int64 {
	var n int64
	for _, seg := range s.segments {
		n += seg.liveBytes()
	}
	return n
}
