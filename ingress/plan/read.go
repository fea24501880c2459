package plan

import (
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// LiteralPrefix returns the part of a filter before its first wildcard token.
func LiteralPrefix(filter string) string {
	for i := 0; i < len(filter); {
		token := filter[i:]
		end := strings.IndexByte(token, '.')
		if end >= 0 {
			token = token[:end]
		}
		if token == "*" || token == ">" {
			return filter[:i]
		}
		if end < 0 {
			break
		}
		i += end + 1
	}
	return filter
}

// SubjectCount is a subject with the number of its messages.
type SubjectCount struct {
	Subject string
	Count   uint64
}

// listMemo lets the pages of a subject list start near their offset, as long as the stream does not change.
type listMemo struct {
	filter    string
	state     record.StreamState
	total     int
	bookmarks []string // the subject before each multiple of bookmarkEvery
}

const bookmarkEvery = 4096

// AppliedSubjectsPage returns the subjects of the applied state that match a filter, in order: at most limit from an offset
// on, and how many there are in all.
func (s *Stream) AppliedSubjectsPage(filter string, offset, limit int) (page []SubjectCount, total int) {
	memo, after := s.listMemo, ""
	known := memo.bookmarks != nil && memo.filter == filter && memo.state == s.applied
	if known {
		mark := min(max(offset, 0)/bookmarkEvery, len(memo.bookmarks)-1)
		total, after = mark*bookmarkEvery, memo.bookmarks[mark]
	} else {
		memo = listMemo{filter: filter, state: s.applied, bookmarks: []string{""}}
	}
	s.storedSubjects(filter, after, func(subject string, st record.SubjectStat) bool {
		if st.Count == 0 || st.Last < s.applied.FirstSeq {
			return true
		}
		if total >= offset && len(page) < limit {
			page = append(page, SubjectCount{subject, st.Count})
		}
		total++
		if !known && total%bookmarkEvery == 0 {
			memo.bookmarks = append(memo.bookmarks, subject)
		}
		return !known || len(page) < limit
	})
	if known {
		return page, memo.total
	}
	memo.total = total
	if len(memo.bookmarks) > 1 {
		s.listMemo = memo
	}
	return page, total
}

// MaxGaps bounds the deleted sequences that AppliedGaps returns.
const MaxGaps = 1 << 20

// AppliedGaps returns the sequences between the first and the last message of
// the applied state that have none, at most MaxGaps.
func (s *Stream) AppliedGaps() []uint64 {
	var out []uint64
	st := &s.applied
	want, gaps := st.FirstSeq, int(min(st.LastSeq+1-st.FirstSeq-st.Messages, MaxGaps))
	found := func(seq uint64) bool {
		for ; want < min(seq, st.LastSeq+1) && len(out) < gaps; want++ {
			if !s.removalInFlight(want) {
				out = append(out, want)
			}
		}
		want = seq + 1
		return len(out) < gaps
	}
	if !s.fatalIf(s.planner.store.ScanKeys(s.ID, want, found)) {
		found(st.LastSeq + 1)
	}
	return out
}

// lastProbe is how many of the newest sequences AppliedLast tries before it asks the subject index.
const lastProbe = 16

// AppliedLast returns the sequence of the last message whose subject matches.
func (s *Stream) AppliedLast(filter string) (uint64, bool) {
	if jsapi.HasWildcards(filter) {
		seq := s.applied.LastSeq
		for ; seq >= max(s.applied.FirstSeq, 1) && s.applied.LastSeq-seq < lastProbe; seq-- {
			if m := s.Get(seq); m != nil && jsapi.SubjectMatches(filter, m.Subject) {
				return seq, true
			}
		}
		if seq < s.applied.FirstSeq {
			return 0, false
		}
	}
	last := uint64(0)
	s.storedSubjects(filter, "", func(subject string, st record.SubjectStat) bool {
		if st.Count == 0 || st.Last < s.applied.FirstSeq {
			return true
		}
		if st.Last > s.applied.LastSeq { // the store is ahead of the Planner
			st.Last, _ = s.AppliedLastOf(subject, s.applied.LastSeq)
		}
		last = max(last, st.Last)
		return true
	})
	return last, last != 0
}

// AppliedNext returns the first applied message at or above from whose subject matches.
func (s *Stream) AppliedNext(from uint64, filter string) *record.Message {
	filters := []string{filter}
	m, from := s.Search(from, filters, probeRows)
	if m != nil || from > s.applied.LastSeq {
		return m
	}
	if isLiteral(filters) || s.preferScan(from) {
		return s.searchAll(from, filters)
	}
	for m == nil && from <= s.applied.LastSeq {
		found := s.lowestMatches(filters, from, 1)
		if len(found.seqs) == 0 {
			return nil
		}
		m, from = s.Get(found.seqs[0]), found.seqs[0]+1
	}
	return m
}

// searchAll is Search without a limit.
func (s *Stream) searchAll(from uint64, filters []string) *record.Message {
	for {
		m, next := s.Search(from, filters, stepRows)
		if m != nil || next > s.applied.LastSeq || s.planner.err != nil {
			return m
		}
		from = next
	}
}

// AppliedAt returns the sequence of the first applied message at or after a time.
// Times rise with sequences, so it uses a binary search.
func (s *Stream) AppliedAt(at int64) (uint64, bool) {
	low, high := s.applied.FirstSeq, s.applied.LastSeq+1
	for low < high {
		mid := low + (high-low)/2
		m := s.searchAll(mid, nil)
		switch {
		case m == nil || m.Seq >= high:
			high = mid
		case m.Time >= at:
			high = mid
		default:
			low = m.Seq + 1
		}
	}
	m := s.searchAll(low, nil)
	if m == nil {
		return 0, false
	}
	return m.Seq, true
}

// tailRowsPerRow is how many entries of the tail cost as much as a row of the store.
const tailRowsPerRow = 4

// Search returns the first applied message at or above from that matches one of the filters (none = every message), and
// the sequence to continue from. It returns nil after passing about limit messages. If there is no match at all, it returns
// nil and a sequence above the last one.
func (s *Stream) Search(from uint64, filters []string, limit int) (*record.Message, uint64) {
	from = max(from, s.applied.FirstSeq)
	last := s.applied.LastSeq
	if from > last {
		return nil, last + 1
	}
	for from < s.tail.Base() {
		m, next, more := s.searchStore(from, filters, limit)
		if m != nil || more {
			return m, next
		}
		from = max(next, s.tail.Base())
	}
	for seq := from; seq <= last; seq++ {
		m, known := s.tail.peek(seq)
		if !known {
			break
		}
		if (seq-from)/tailRowsPerRow > uint64(limit) {
			return nil, seq
		}
		if m != nil && matchesAny(filters, m.Subject) {
			return renderEntry(seq, m), seq + 1
		}
	}
	return nil, last + 1
}

func matchesAny(filters []string, subject string) bool {
	if len(filters) == 0 {
		return true
	}
	for _, f := range filters {
		if jsapi.SubjectMatches(f, subject) {
			return true
		}
	}
	return false
}

// SubjectsAbove returns the subjects after a cursor that have more than n planned messages. It checks up to rows subjects.
// next is the cursor to continue from, and end reports that no subject follows it.
func (s *Stream) SubjectsAbove(n uint64, after string, rows int) (over []string, next string, end bool) {
	next, end = after, true
	above := func(st record.SubjectStat) bool { return st.Count > n && st.Last >= s.state.FirstSeq }
	visit := func(subject string, st record.SubjectStat) bool {
		end = rows > 0
		if !end {
			return false
		}
		rows--
		next = subject
		if planned, ok := s.subjects.Get(subject); ok {
			st = planned
		}
		if above(st) {
			over = append(over, subject)
		}
		return true
	}
	if at := s.scanLimited(sweepRows, func(store Store) error { return store.Subjects(s.ID, "", after, visit) }); at != nil {
		return over, at.Subject, false
	}
	if stored := over; end { // those that are not stored yet
		s.subjects.All(func(subject string, st record.SubjectStat) bool {
			if _, listed := slices.BinarySearch(stored, subject); !listed && above(st) {
				over = append(over, subject)
			}
			return true
		})
	}
	return over, next, end
}

// AppliedLastOf returns the last applied sequence at or below upTo that holds a
// message of exactly this subject. A message counts until the Listener is notified of its removal.
func (s *Stream) AppliedLastOf(subject string, upTo uint64) (uint64, bool) {
	upTo = min(upTo, s.applied.LastSeq)
	last := max(s.lastStored(subject, upTo), s.lastPendingRemoval(subject, upTo))
	return last, last != 0
}

func (s *Stream) lastStored(subject string, upTo uint64) uint64 {
	for end := upTo - min(upTo, tailProbe); upTo > end && upTo >= max(s.tail.Base(), s.applied.FirstSeq); upTo-- {
		if m, _ := s.tail.peek(upTo); m != nil && m.Subject == subject {
			return upTo
		}
	}
	if upTo < s.applied.FirstSeq {
		return 0
	}
	seq, ok, err := s.planner.store.PrevBySubject(s.ID, subject, s.applied.FirstSeq, upTo)
	if s.fatalIf(err) || !ok {
		return 0
	}
	return seq
}

// pendingRemovals indexes the removals in flight by subject. It is built on demand, and dropped when an envelope is applied.
type pendingRemovals struct {
	bySubject map[string][]uint64
	notifying uint64 // the sequence for which Listener.Removed is being called
}

func (u *pendingRemovals) add(subject string, seq uint64) {
	if u.bySubject != nil {
		u.bySubject[subject] = append(u.bySubject[subject], seq)
	}
}

func (s *Stream) lastPendingRemoval(subject string, upTo uint64) (last uint64) {
	if s.deleted.Len() == 0 {
		return 0
	}
	if s.pendingRemovals.bySubject == nil {
		s.pendingRemovals.bySubject = make(map[string][]uint64)
		s.deleted.All(func(seq uint64, subject string) bool {
			s.pendingRemovals.add(subject, seq)
			return true
		})
	}
	for _, seq := range s.pendingRemovals.bySubject[subject] {
		if seq > last && seq <= upTo && seq != s.pendingRemovals.notifying && s.removalInFlight(seq) {
			last = seq
		}
	}
	return last
}

// AppliedLowestLast returns, of the last messages of all subjects that match one
// of the filters (none = all), the lowest sequence.
func (s *Stream) AppliedLowestLast(filters []string) (low uint64, ok bool) {
	s.storedMatches(filters, func(_ string, st record.SubjectStat) {
		if st.Count > 0 && st.Last >= s.applied.FirstSeq && (!ok || st.Last < low) {
			low, ok = st.Last, true
		}
	})
	return low, ok
}
