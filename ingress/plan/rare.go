package plan

import (
	"slices"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// A filter such as s.*.rare takes a pass over all subjects if the wildcard stands for a unique token. A stream with
// many subjects therefore remembers the result for the filters that match few messages.
const (
	manySubjects = stepRows / 2
	maxRare      = 256 // matches of one rareMemo
	maxRareMemos = 16
)

// rareMemo holds every match of the filters up to high, in order, and some that have been removed since. It is shared
// between goroutines and never changed.
type rareMemo struct {
	filters []string
	high    uint64
	seqs    []uint64
}

// rareMatches returns the sequences of all applied matches, in order, and perhaps of removed ones. ok is false if they
// are not rare, or if the stream has few subjects.
func (s *Stream) rareMatches(filters []string) (seqs []uint64, ok bool) {
	if len(filters) == 0 || isLiteral(filters) || s.applied.Subjects < manySubjects {
		return nil, false
	}
	same := func(m rareMemo) bool { return slices.Equal(m.filters, filters) }
	i := slices.IndexFunc(s.rareMemos, same)
	if i >= 0 && s.maxMessagesFrom(s.rareMemos[i].high+1)*subjectsPerMessage <= s.applied.Subjects {
		seqs = s.extendRare(&s.rareMemos[i])
	} else {
		seqs = s.findRare(filters)
	}
	memos := slices.DeleteFunc(slices.Clone(s.rareMemos), same)
	ok = len(seqs) <= maxRare
	if ok {
		memos = append(memos, rareMemo{filters: filters, high: s.applied.LastSeq, seqs: seqs})
	}
	s.rareMemos = memos[max(len(memos)-maxRareMemos, 0):]
	return seqs, ok
}

// findRare reads the matches from the subject index, and stops once it has more than maxRare.
func (s *Stream) findRare(filters []string) (seqs []uint64) {
	add := func(seq uint64) bool {
		if seq <= s.applied.LastSeq {
			seqs = append(seqs, seq)
		}
		return len(seqs) <= maxRare
	}
	for i := 0; i < len(filters) && len(seqs) <= maxRare; i++ {
		s.storedSubjects(filters[i], "", func(subject string, st record.SubjectStat) bool {
			s.storedSeqs(subject, st, s.applied.FirstSeq, add)
			return len(seqs) <= maxRare
		})
	}
	if len(seqs) > maxRare {
		return seqs
	}
	slices.Sort(seqs)
	return slices.Compact(seqs) // filters may overlap
}

// extendRare adds the matches that are newer than the memo, and stops once it has more than maxRare.
func (s *Stream) extendRare(memo *rareMemo) []uint64 {
	live, _ := slices.BinarySearch(memo.seqs, s.applied.FirstSeq)
	seqs := slices.Clone(memo.seqs[live:])
	if memo.high < s.applied.LastSeq {
		s.scanMatches(max(memo.high+1, s.applied.FirstSeq), memo.filters, func(seq uint64) bool {
			seqs = append(seqs, seq)
			return len(seqs) <= maxRare
		})
	}
	return seqs
}

// scanMatches calls f for the stored applied messages at or above from that match, until f returns false.
func (s *Stream) scanMatches(from uint64, filters []string, f func(seq uint64) bool) {
	s.fatalIf(s.planner.store.Scan(s.ID, from, func(seq uint64, b []byte) bool {
		subject, err := record.MessageSubject(b)
		return !s.fatalIf(err) && seq <= s.applied.LastSeq && (!matchesAny(filters, string(subject)) || f(seq))
	}))
}
