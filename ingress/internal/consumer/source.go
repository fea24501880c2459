package consumer

import (
	"github.com/holdfast-mq/holdfast/ingress/deliver"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// source is the stream as its consumers read it.
type source struct{ st *Set }

// scanLimit bounds the messages looked at by one search.
const scanLimit = 4096

// Next implements deliver.Source.
func (s source) Next(from uint64, filters []string) (*record.Message, uint64) {
	return s.st.Plan().Search(from, filters, scanLimit)
}

// Message implements deliver.Source.
func (s source) Message(seq uint64) (*record.Message, bool) {
	m := s.st.Plan().Get(seq)
	return m, m != nil
}

// LastOf implements deliver.Source.
func (s source) LastOf(subject string, upTo uint64) (uint64, bool) {
	return s.st.Plan().AppliedLastOf(subject, upTo)
}

// First implements deliver.Source.
func (s source) First() uint64 { return s.st.Plan().Applied().FirstSeq }

// Last implements deliver.Source.
func (s source) Last() uint64 { return s.st.Plan().Applied().LastSeq }

// LastMatch implements deliver.Positions.
func (s source) LastMatch(filters []string) (last uint64, ok bool) {
	if len(filters) == 0 {
		filters = []string{">"}
	}
	for _, f := range filters {
		if seq, found := s.st.Plan().AppliedLast(f); found && seq >= last {
			last, ok = seq, true
		}
	}
	return last, ok
}

// FirstMatch implements deliver.Positions.
func (s source) FirstMatch(filters []string) (first uint64, ok bool) {
	for _, f := range filters {
		if m := s.st.Plan().AppliedNext(s.First(), f); m != nil && (!ok || m.Seq < first) {
			first, ok = m.Seq, true
		}
	}
	return first, ok
}

// LowestLast implements deliver.Positions.
func (s source) LowestLast(filters []string) (uint64, bool) {
	return s.st.Plan().AppliedLowestLast(filters)
}

// AtTime implements deliver.Positions.
func (s source) AtTime(t int64) (uint64, bool) { return s.st.Plan().AppliedAt(t) }

// numPending counts what a consumer with this cursor has still to deliver.
func (st *Set) numPending(cur *record.ConsumerState, filters []string) uint64 {
	if cur.SkipTo >= cur.Next {
		return deliver.CountPending(source{st}, cur, filters)
	}
	return st.Plan().AppliedCount(cur.Next, filters)
}
