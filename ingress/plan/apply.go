package plan

import (
	"container/list"
	"errors"

	"github.com/holdfast-mq/holdfast/replication/command"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// sealChanges writes the commands that the stream has collected for the open envelope: job rows, one DeleteBatch for all
// removals, index rows, timers, message IDs and counters. Stored messages are already in the envelope's StoreBatch.
func (s *Stream) sealChanges(p *Planner) {
	if s.gone {
		return
	}
	if s.indexer != nil {
		s.indexer.Seal()
		s.jobIndex.sealChanges()
	}
	var deletes command.Deletes
	if s.state.FirstSeq > s.deleteFrom {
		deletes.Ranges = []command.Range{{Stream: s.ID, First: s.deleteFrom, Last: s.state.FirstSeq - 1}}
		s.deleteFrom = s.state.FirstSeq
	}
	s.deleteRows(&deletes)
	for _, r := range s.removed {
		if !r.packed {
			deletes.Index = append(deletes.Index, command.IndexEntry{
				Kind: command.IndexSubject, Stream: s.ID, Name: r.subject, Seq: r.seq,
			})
		}
	}
	remainders := s.sealPacks(&deletes)
	if len(deletes.Keys)+len(deletes.Ranges)+len(deletes.Index) > 0 {
		p.builder.Delete(&deletes)
	}
	s.storeRemainders(remainders)
	if len(s.indexPuts)+len(s.indexDeletes) > 0 {
		p.builder.Index(s.indexPuts, s.indexDeletes)
	}
	s.sealTimers()
	s.sealGenerations()
	rows := make([]command.SubjectRow, 0, len(s.changedSubjects))
	for _, subject := range s.changedSubjects {
		st, _ := s.subjects.Get(subject)
		rows = append(rows, command.SubjectRow{Subject: subject, Stat: st})
	}
	p.builder.Counters(s.ID, &s.state, rows)
	s.changedSubjects, s.removed = s.changedSubjects[:0], s.removed[:0]
	s.indexPuts, s.indexDeletes = s.indexPuts[:0], s.indexDeletes[:0]
}

// minRun is how many consecutive removals are deleted as one range. Readers skip a range at once, but keys one by one.
const minRun = 256

// deleteRows adds the rows of the removed messages to a DeleteBatch, except those below the first sequence, which
// sealChanges deletes as one range.
func (s *Stream) deleteRows(d *command.Deletes) {
	for left := s.removed; len(left) > 0; {
		first, n := left[0].seq, 1
		for n < len(left) && left[n].seq == first+uint64(n) {
			n++
		}
		switch {
		case first < s.state.FirstSeq: // the whole run is below it, because the first sequence is never a removed one
		case n >= minRun:
			d.Ranges = append(d.Ranges, command.Range{Stream: s.ID, First: first, Last: left[n-1].seq})
		default:
			for _, r := range left[:n] {
				d.Keys = append(d.Keys, command.Key{Stream: s.ID, Seq: r.seq, Packed: r.packed})
			}
		}
		left = left[n:]
	}
}

// applyEnvelope advances the applied state to st, the counters that an envelope was sealed with. It drops the overlay
// entries of that envelope, and notifies the Listener of its removals.
func (s *Stream) applyEnvelope(p *Planner, envelopeNumber uint64, st *record.StreamState) {
	s.applied = *st
	if s.purgedIn != 0 && s.purgedIn <= envelopeNumber {
		s.needsSweep, s.purgedIn = true, 0
	}
	s.subjects.Applied(envelopeNumber, nil)
	s.dedup.Applied(envelopeNumber, nil)
	if s.generations != nil {
		s.generations.planned.Applied(envelopeNumber, nil)
	}
	if s.jobIndex != nil {
		s.jobIndex.applyEnvelope(envelopeNumber)
	}
	if s.packs != nil {
		s.applyPacks(envelopeNumber)
	}
	s.deleted.Applied(envelopeNumber, func(seq uint64, subject string) {
		s.tail.Drop(seq)
		s.removeFromReadAheads(seq)
		p.recentJobs.drop(messageKey{s.ID, seq})
		s.pendingRemovals.notifying = seq
		p.listener.Removed(s, seq, subject)
	})
	s.pendingRemovals = pendingRemovals{}
	s.loadOccupancy()
}

// jobTailFactor is how many times Config.TailBytes the tail of a job queue may take.
const jobTailFactor = 4

// evictTail shrinks the tail to its limit. It runs after the Listener has seen the new messages, because the store may be
// ahead of the Planner and already lack a message whose removal the Listener learns of later.
func (s *Stream) evictTail(p *Planner) {
	limit := p.cfg.TailBytes
	if s.indexer != nil && s.packs == nil { // jobs run in any order, so no scan reads ahead of them; a history has packs
		limit = max(limit, min(jobTailFactor*limit, p.cfg.TailsBytes/2))
	}
	s.tail.Evict(limit, s.applied.LastSeq)
	p.trackTail(s)
}

// discardPlan resets the planned state to the stored one. It returns false if the stream no longer exists or cannot be read.
func (s *Stream) discardPlan(p *Planner) bool {
	st, err := p.store.StreamState(s.ID)
	if err != nil {
		if !errors.Is(err, record.ErrNotFound) {
			p.Fatal(err)
		}
		return false
	}
	s.applied, s.state = st, st
	s.deleteFrom = st.FirstSeq
	// An applied purge may have left its sweep to a later purge, which has now failed.
	s.needsSweep = s.needsSweep || s.purgedIn != 0
	s.purgedIn = 0
	s.subjects.Reset()
	s.dedup.Reset()
	s.generations, s.occupancy = nil, nil
	s.deleted.Reset()
	if s.jobIndex != nil {
		*s.jobIndex = *newJobIndex(s)
		s.links = links{}
	}
	if s.packs != nil {
		*s.packs = packs{}
	}
	s.dropReadAheads()
	s.tail.Cut(st.LastSeq)
	s.changedSubjects, s.removed = nil, nil
	s.indexPuts, s.indexDeletes = nil, nil
	s.lastChangedIn = 0
	s.gone = false
	s.mayHaveIDs = true
	s.idsTrimmedTo = 0
	s.countMemo = countMemo{}
	s.lastGap = gap{}
	s.pendingRemovals = pendingRemovals{}
	s.timers = timers{}
	p.trackTail(s)
	return true
}

// trackTail records the size of the tail of s and marks it most recently used. While all tails together exceed
// Config.TailsBytes, it empties the least recently used.
func (p *Planner) trackTail(s *Stream) {
	p.tailBytes += s.tail.Bytes() - s.trackedTailBytes
	s.trackedTailBytes = s.tail.Bytes()
	switch {
	case s.trackedTailBytes == 0:
		p.untrackTail(s)
	case s.tailElement == nil:
		s.tailElement = p.tails.PushBack(s)
	default:
		p.tails.MoveToBack(s.tailElement)
	}
	for at := p.tails.Front(); p.tailBytes > p.cfg.TailsBytes && at != nil; {
		old, next := tailOf(at), at.Next()
		p.tailBytes -= old.tail.Evict(0, old.applied.LastSeq)
		old.trackedTailBytes = old.tail.Bytes()
		if old.trackedTailBytes == 0 {
			p.untrackTail(old)
		}
		at = next
	}
}

func tailOf(e *list.Element) *Stream {
	s, _ := e.Value.(*Stream)
	return s
}

func (p *Planner) untrackTail(s *Stream) {
	p.tailBytes -= s.trackedTailBytes
	s.trackedTailBytes = 0
	if s.tailElement != nil {
		p.tails.Remove(s.tailElement)
		s.tailElement = nil
	}
}
