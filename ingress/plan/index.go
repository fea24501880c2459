package plan

import (
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// probeRows is how many messages are scanned before a search asks the subject index.
	probeRows = 256
	// subjectsPerMessage is how many subject counters cost as much to scan as one message.
	subjectsPerMessage = 4
	// skipAfter is after how many subjects without a match the index is searched instead of scanned.
	skipAfter = 64
)

// isLiteral reports whether the filters are one subject without wildcards.
func isLiteral(filters []string) bool { return len(filters) == 1 && !jsapi.HasWildcards(filters[0]) }

// maxMessagesFrom returns an upper bound on the applied messages at or above from.
func (s *Stream) maxMessagesFrom(from uint64) uint64 {
	return min(s.applied.LastSeq+1-min(from, s.applied.LastSeq+1), s.applied.Messages)
}

// preferScan reports whether scanning the messages from a sequence on costs less than scanning the subjects. A filter may
// select few subjects of many, so on the owner's goroutine the index is preferred unless the scan is short.
func (s *Stream) preferScan(from uint64) bool {
	n := s.maxMessagesFrom(from)
	hasManySubjects := s.frozen && n*subjectsPerMessage <= s.applied.Subjects
	return n <= probeRows || hasManySubjects
}

// storedSubjects calls f for the stored counters of the subjects that match a filter and sort after after, in order,
// until f returns false. Some may be dead.
func (s *Stream) storedSubjects(filter, after string, f func(string, record.SubjectStat) bool) {
	if !jsapi.HasWildcards(filter) {
		if st, ok, err := s.planner.store.SubjectStat(s.ID, filter); !s.fatalIf(err) && ok && filter > after {
			f(filter, st)
		}
		return
	}
	for again := true; again; {
		again = false
		misses := 0
		prefix := LiteralPrefix(filter)
		s.fatalIf(s.planner.store.Subjects(s.ID, prefix, after, func(subject string, st record.SubjectStat) bool {
			if jsapi.SubjectMatches(filter, subject) {
				misses = 0
				return f(subject, st)
			}
			misses++
			if misses%skipAfter == 0 {
				after = skipTarget(filter, subject)
				again = after > subject
			}
			return !again
		}))
	}
}

// skipTarget takes a subject that does not match the filter. It returns a string such that no subject between the two,
// or equal to the string, matches; it may not be above the subject. So s.*.rare passes all of s.a.* in two seeks.
func skipTarget(filter, subject string) string {
	const top = "\xff"
	at := 0 // start of the subject's token; the tokens before it match
	for want := range strings.SplitSeq(filter, ".") {
		token, _, more := strings.Cut(subject[at:], ".")
		if want != "*" && want != token {
			switch rest := subject[at:]; {
			case want == "" || want == ">" || want[len(want)-1] == 0:
			case rest < want: // just below the token
				return subject[:at] + want[:len(want)-1] + string([]byte{want[len(want)-1] - 1}) + top
			case rest > want+".":
				return subject[:at] + top
			}
			return ""
		}
		if !more {
			return ""
		}
		at += len(token) + 1
	}
	return subject[:at] + top // the subject has more tokens than the filter
}

// storedMatches calls f once for the stored counters of each subject that matches one of the filters (none = all).
func (s *Stream) storedMatches(filters []string, f func(string, record.SubjectStat)) {
	if len(filters) == 0 {
		filters = []string{">"}
	}
	for i, filter := range filters {
		s.storedSubjects(filter, "", func(subject string, st record.SubjectStat) bool {
			if i == 0 || !matchesAny(filters[:i], subject) {
				f(subject, st)
			}
			return true
		})
	}
}

// plannedMatches is storedMatches for the planned counters. It includes the subjects that are being emptied.
func (s *Stream) plannedMatches(filters []string, f func(string, record.SubjectStat)) {
	s.storedMatches(filters, func(subject string, st record.SubjectStat) {
		if _, planned := s.subjects.Get(subject); !planned {
			f(subject, st)
		}
	})
	s.subjects.All(func(subject string, st record.SubjectStat) bool {
		if matchesAny(filters, subject) {
			f(subject, st)
		}
		return true
	})
}

// storedSeqs calls f for the stored sequences of a subject at or above from, in order, until f returns false.
func (s *Stream) storedSeqs(subject string, st record.SubjectStat, from uint64, f func(seq uint64) bool) {
	switch {
	case st.Count == 0 || st.Last < from:
	case st.Count == 1:
		f(st.Last)
	default:
		s.fatalIf(s.planner.store.ScanSubject(s.ID, subject, max(from, st.First), f))
	}
}

// lowestSeqs selects the lowest numbers up to high, at most limit of them, from numbers that are added in any order.
type lowestSeqs struct {
	limit int
	high  uint64 // seqs holds all numbers up to it
	seqs  []uint64
}

// add reports whether a higher number can still be selected.
func (l *lowestSeqs) add(seq uint64) bool {
	if seq > l.high {
		return false
	}
	l.seqs = append(l.seqs, seq)
	if len(l.seqs)/2 >= l.limit {
		l.trim()
	}
	return true
}

// trim sorts the numbers and drops those beyond the limit.
func (l *lowestSeqs) trim() {
	slices.Sort(l.seqs)
	if len(l.seqs) > l.limit {
		l.seqs, l.high = l.seqs[:l.limit], l.seqs[l.limit-1]
	}
}

// lowestMatches returns at least the n lowest applied sequences at or above from whose subject matches one of the filters.
func (s *Stream) lowestMatches(filters []string, from uint64, n int) lowestSeqs {
	found := lowestSeqs{limit: n, high: s.applied.LastSeq}
	if seqs, ok := s.rareMatches(filters); ok {
		i, _ := slices.BinarySearch(seqs, from)
		found.seqs = seqs[i:]
		return found
	}
	add := found.add
	s.storedMatches(filters, func(subject string, st record.SubjectStat) {
		if st.First <= found.high {
			s.storedSeqs(subject, st, from, add)
		}
	})
	found.trim()
	return found
}

// lowestLasts is lowestMatches for the messages that are the last of their subject up to upTo.
func (s *Stream) lowestLasts(filters []string, from, upTo uint64, n int) lowestSeqs {
	found := lowestSeqs{limit: n, high: upTo}
	s.storedMatches(filters, func(subject string, st record.SubjectStat) {
		if st.Last > upTo && st.First <= found.high {
			st.Last = s.lastStored(subject, upTo)
		}
		if st.Last >= from {
			found.add(st.Last)
		}
	})
	found.trim()
	return found
}
