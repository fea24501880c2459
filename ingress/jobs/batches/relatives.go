package batches

import (
	"cmp"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// This file has what a redrive needs to bring a job back together with its relatives. A kept job is one that a cascade has
// cancelled for a dead ancestor; see package kept. It counts as failed, but holds its batches as a stored job does.

// Failures describes the members of a batch that have not ended as done.
type Failures struct {
	Count, Pending            uint64
	Known, Cancelled, Handled bool
	// Lost is set if a cascade has cancelled members without keeping them.
	Lost bool
}

// Failures returns the failures of a batch.
func (s *Set) Failures(name jobs.Name) Failures {
	b, ok := s.readBatch(name)
	f := Failures{
		Count: b.failed, Pending: b.pending, Known: ok, Cancelled: b.cancelled(), Handled: b.flags&flagHandled != 0,
	}
	if root := s.nextLink(b.id, roleTag, tagVisited); f.Cancelled && root&^tagValue == tagVisited {
		value, _ := s.rows.Get(s.linkKey(b.id, roleTag, root))
		f.Lost = len(value) == 0 && b.flags&flagTree == 0
	}
	return f
}

// ChildBatches returns the batches of a job's children, except those that it has abandoned.
func (s *Set) ChildBatches(seq uint64) (names []jobs.Name) {
	for _, t := range s.readTies(seq) {
		if _, ok := s.batchOf(t); ok && t.flags&(tieChildren|tieAbandoned) == tieChildren {
			names = append(names, t.name)
		}
	}
	return names
}

// AbandonChildren is called for a job that a redrive has restarted. A cancel still finds its children, but later redrives
// leave them alone.
func (s *Set) AbandonChildren(seq uint64) {
	ties := s.readTies(seq)
	for i := range ties {
		ties[i].flags |= tieAbandoned
	}
	if ties != nil {
		s.putTies(seq, ties)
	}
}

// SupersedeChildren follows AbandonChildren. The restarted job starts new children in place of those
// of its maps, so no redrive may run the old ones. Their batches are marked as handled, which reaches their descendants.
func (s *Set) SupersedeChildren(seq uint64) {
	for _, t := range s.readTies(seq) {
		if b, ok := s.batchOf(t); ok && t.flags&tieChildren != 0 && b.flags&flagResults != 0 && b.pending+b.failed > 0 {
			s.putTag(&b, tagSuperseded, seq, nil)
			s.putBatch(&b)
			s.MarkHandled(t.name)
		}
	}
}

// Superseded reports whether the job seq is a child that SupersedeChildren has reached, and stands in for no newer one.
func (s *Set) Superseded(seq uint64, links jobs.Links) bool {
	superseded := func(named jobs.Batch) bool {
		b, _ := s.readBatch(named.Name)
		return b.flags&flagTags != 0 && s.nextLink(b.id, roleTag, tagSuperseded|(seq+1))&^tagValue == tagSuperseded
	}
	needed := func(named jobs.Batch) bool { return !superseded(named) }
	return links.Parent != nil && slices.ContainsFunc(links.Batches, superseded) &&
		!slices.ContainsFunc(s.joinedBy(seq), needed)
}

// UnfinishedChildren counts the pending members of the batches of a job's children, unless they are being cancelled.
func (s *Set) UnfinishedChildren(seq uint64) (count uint64) {
	batches := s.childrenOf(seq)
	slices.SortFunc(batches, func(a, b batch) int { return cmp.Compare(a.id, b.id) })
	for _, b := range slices.Compact(batches) {
		if !b.cancelled() {
			count += b.pending
		}
	}
	return count
}

// NextLetter returns the first dead letter at or above from that was made of a member, waiter or holder of a batch, or 0.
// The letter may have been removed since.
func (s *Set) NextLetter(name jobs.Name, from uint64) uint64 {
	b, _ := s.readBatch(name)
	b.letter = max(from, 1) - 1
	return s.nextLetter(&b)
}

// IsMember reports whether a job has joined a batch, and has not been redriven since.
func (s *Set) IsMember(name jobs.Name, seq uint64) bool {
	b, ok := s.readBatch(name)
	return ok && s.hasLink(b.id, Member, seq)
}

// EndKept is End and Conclude for a job that is kept.
func (s *Set) EndKept(links jobs.Links, r *jsapi.JobResult, now int64) (steps []jobs.Batch) {
	for _, b := range s.latestStep(r.Seq) {
		s.addHold(r.Seq, b.name, tieChildren)
	}
	for _, named := range slices.Concat(s.memberships(r.Seq, links), links.After) {
		if _, ok := s.readBatch(named.Name); ok {
			s.addHold(r.Seq, named.Name, 0)
		}
	}
	steps = s.End(r.Seq, links, jsapi.JobDead, now) // a dead job stays a stand-in for its redrive
	s.putResults(links, r)
	return steps
}

// ReleaseKept ends the holds of a kept job. Revive, Correct or DropKept must follow.
func (s *Set) ReleaseKept(seq uint64, now int64) {
	var left []tie
	for _, t := range s.readTies(seq) {
		b, ok := s.batchOf(t)
		if !ok {
			continue
		}
		if t.flags != 0 {
			left = append(left, t)
			s.putTag(&b, tagTied, seq, nil)
		}
		if t.isHold() {
			b.holders--
		}
		s.putMaybeIdle(&b, cmp.Or(int64(b.ended), now)) // as if the job had not been kept
	}
	s.putTies(seq, left)
}

// DropKept is called for a kept job that will not run again.
func (s *Set) DropKept(seq uint64) { s.putTies(seq, s.stopReading(s.readTies(seq))) }

// MarkRedrivenWith is called after the Revive of the job seq, which has come back because the job with needs it. letter is
// the sequence of its dead letter, or 0.
func (s *Set) MarkRedrivenWith(seq, letter, with uint64, links jobs.Links) {
	if len(links.Batches) == 0 {
		return
	}
	b, _ := s.readBatch(links.Batches[0].Name)
	s.putTag(&b, tagRedriven, seq, s.encodeNumbers(with))
	s.putBatch(&b)
	if letter != 0 && s.hasTag(&b, tagLetter, letter) { // the row is deleted with that tag
		s.rows.Put(s.numberKey(rowkind.BatchCameBack, letter), nil)
	}
}

// RedrivenWith returns the argument of MarkRedrivenWith for a job's earlier sequence, or 0.
func (s *Set) RedrivenWith(seq uint64, links jobs.Links) (with uint64) {
	if len(links.Batches) == 0 {
		return 0
	}
	b, _ := s.readBatch(links.Batches[0].Name)
	if value, _ := s.rows.Get(s.tagKey(b.id, tagRedriven, seq)); len(value) > 0 {
		s.decodeNumbers(value, &with)
	}
	return with
}

// CameBack reports whether a dead letter was passed to MarkRedrivenWith.
func (s *Set) CameBack(letter uint64) bool {
	_, ok := s.rows.Get(s.numberKey(rowkind.BatchCameBack, letter))
	return ok
}
