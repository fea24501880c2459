package plan

import (
	"errors"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// The store commits an envelope a moment before the Planner applies it. A message that the envelope replaces is then
// gone from the store while its replacement is not applied yet, and the applied state seems to hold neither. The reads
// in this file use the store's own state instead, so they may return a message above the last applied sequence.

// CommittedLast returns the last committed message of exactly this subject, or nil. It costs two lookups, so it needs
// no Read.
func (s *Stream) CommittedLast(subject string) *record.Message {
	for tried := uint64(0); ; {
		st, ok, err := s.planner.store.SubjectStat(s.ID, subject)
		if s.fatalIf(err) || !ok || st.Count == 0 || st.Last < s.applied.FirstSeq || st.Last == tried {
			return nil
		}
		if m := s.loadMessage(st.Last); m != nil {
			return m
		}
		tried = st.Last // replaced between the two lookups
	}
}

// ReadCommitted is Read on a snapshot whose state stands in for the applied one, so all that Run reads is of one moment.
func (s *Stream) ReadCommitted(r *Read) {
	if s.planner.notify.Background == nil {
		s.Read(r)
		return
	}
	run := r.Run
	r.Run = func(c *Stream) { run(c.committedCopy()) }
	s.queueRead(r)
}

// committedCopy takes a frozen copy, and returns a stream whose counters are those in the copy's snapshot.
func (s *Stream) committedCopy() *Stream {
	st, err := s.planner.store.StreamState(s.ID)
	if errors.Is(err, record.ErrNotFound) || s.fatalIf(err) { // its deletion is committed
		st = record.StreamState{FirstSeq: s.applied.LastSeq + 1, LastSeq: s.applied.LastSeq}
	}
	c := &Stream{ID: s.ID, planner: s.planner, applied: st, state: st, frozen: true}
	c.tail.Start(st.LastSeq + 1)
	return c
}

// AppliedLasts returns, in order, the last sequence up to upTo of each subject that matches one of the filters. It
// returns false if there are more than limit.
func (s *Stream) AppliedLasts(filters []string, upTo uint64, limit int) ([]uint64, bool) {
	found := make(map[uint64]struct{})
	visit := func(subject string, st record.SubjectStat) bool {
		if st.Count == 0 || st.First > upTo {
			return true
		}
		if st.Last > upTo {
			st.Last, _ = s.AppliedLastOf(subject, upTo)
		}
		if st.Last >= max(s.applied.FirstSeq, 1) {
			found[st.Last] = struct{}{}
		}
		return len(found) <= limit
	}
	for _, filter := range slices.Compact(slices.Sorted(slices.Values(filters))) {
		if jsapi.ValidSubject(filter) {
			s.storedSubjects(filter, "", visit)
		}
		if len(found) > limit || s.planner.err != nil {
			return nil, false
		}
	}
	return slices.Sorted(maps.Keys(found)), true
}
