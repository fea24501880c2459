package batches

import (
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// A batch is handled once its parent has acted on its failures, or has a failure job. A member that ran after that would
// contradict the parent, so redrives skip the dead ones and their descendants.

// CanAct reports whether a batch still has the outcome that its parent has seen: no member was redriven or skipped since.
func (s *Set) CanAct(name jobs.Name, failed uint64) bool {
	b, ok := s.readBatch(name)
	if !ok || b.flags&flagHandled != 0 {
		return true
	}
	if b.pending > 0 || b.failed == failed {
		return b.pending == 0
	}
	var positions uint64 // a member that stands in for duplicates has several
	for result := range s.Results(name, 0) {
		if result.State != jsapi.JobDone {
			positions++
		}
	}
	return positions == failed
}

// MarkHandled marks a batch, and has Step mark the batches of its members' children.
func (s *Set) MarkHandled(name jobs.Name) {
	if b, ok := s.readBatch(name); ok && b.flags&flagHandled == 0 && b.pending+b.failed > 0 {
		b.flags |= flagHandled
		s.putBatch(&b)
		s.addTask(task{kind: taskMarkHandled, id: b.id})
	}
}

// UnmarkHandled reverses MarkHandled for one batch, whose parent waits for it again.
func (s *Set) UnmarkHandled(name jobs.Name) {
	if b, ok := s.readBatch(name); ok && b.flags&flagHandled != 0 {
		b.flags &^= flagHandled
		s.putBatch(&b)
	}
}

// MarkChildrenHandled is MarkHandled for the children of a stored job or a dead letter. It returns the number of batches.
func (s *Set) MarkChildrenHandled(seq uint64) (batches int) {
	for _, t := range s.readTies(seq) {
		if _, ok := s.batchOf(t); ok && t.flags&tieChildren != 0 && t.flags&tieResults != 0 {
			s.MarkHandled(t.name)
			batches++
		}
	}
	return batches
}

// markBelowMember is MarkChildrenHandled for a member of a handled batch. One that was cancelled or skipped no longer reads
// its children's results, but they may still run.
func (s *Set) markBelowMember(seq uint64) (batches int) {
	for _, t := range s.readTies(seq) {
		if b, ok := s.batchOf(t); ok && t.flags&tieChildren != 0 && b.flags&flagResults != 0 {
			s.MarkHandled(t.name)
			batches++
		}
	}
	return batches + s.MarkChildrenHandled(seq)
}

// InheritHandled is called after Adopt. It marks the batches of a child whose parent was handled before it published them.
// It calls parentLinks only for the first unfinished member of a batch.
func (s *Set) InheritHandled(child jobs.Links, parentLinks func() jobs.Links) {
	for _, named := range s.childBatches(child) {
		if b, _ := s.readBatch(named.Name); b.pending+b.failed == 1 && s.Handled(child.Parent.Seq, parentLinks()) {
			s.MarkHandled(named.Name)
		}
	}
}

// Handled reports whether the job seq is a member of a handled batch.
func (s *Set) Handled(seq uint64, links jobs.Links) bool {
	for _, named := range s.memberships(seq, links) {
		if b, _ := s.readBatch(named.Name); b.flags&flagHandled != 0 && s.hasLink(b.id, Member, seq) {
			return true
		}
	}
	return false
}
