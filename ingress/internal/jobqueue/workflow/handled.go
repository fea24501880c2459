package workflow

import "github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/jobs"

// A batch is handled once its parent has acted on its failures, or has a failure job. A member that ran after that would
// contradict the parent, so redrives skip the dead ones and their descendants. This needs feature level 12.

// CanAct reports whether a batch still has the outcome that its parent has seen: no member was redriven or skipped since.
func (s *Set) CanAct(name jobs.Name, failed uint64) bool {
	b, ok := s.batch(name)
	return !ok || b.flags&flagHandled != 0 || b.pending == 0 && b.failed == failed
}

// MarkHandled marks a batch, and has Step mark the batches of its members' children.
func (s *Set) MarkHandled(name jobs.Name) {
	if b, ok := s.batch(name); ok && b.flags&flagHandled == 0 && b.pending+b.failed > 0 {
		b.flags |= flagHandled
		s.putBatch(&b)
		s.addTask(task{kind: taskMarkHandled, id: b.id})
	}
}

// MarkChildrenHandled is MarkHandled for the children of a stored job or a dead letter. It returns the number of batches.
func (s *Set) MarkChildrenHandled(seq uint64) (batches int) {
	for _, t := range s.ties(seq) {
		if _, ok := s.batchOf(t); ok && t.flags&tieChildren != 0 && t.flags&tieResults != 0 {
			s.MarkHandled(t.name)
			batches++
		}
	}
	return batches
}

// Handled reports whether the job seq was published into a batch that is now handled.
func (s *Set) Handled(seq uint64, links jobs.Links) bool {
	for _, named := range links.Batches {
		if b, _ := s.batch(named.Name); b.flags&flagHandled != 0 && s.linked(b.id, Member, seq) {
			return true
		}
	}
	return false
}
