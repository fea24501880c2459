package batches

import (
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
)

// When an operator has skipped all failed members of a batch, the waiters that died because of them can be redriven.
// The batch then has a resume row, and the owner visits its dead letters one by one: NextVisit, Blocked, and Visited.

func (s *Set) resumeKey(name jobs.Name) []byte {
	return append(append(s.keyBuf[:0], rowkind.BatchResume), name[:]...)
}

// HasFailed reports whether a batch still counts a job that has ended as dead.
func (s *Set) HasFailed(seq uint64, links jobs.Links) bool {
	return slices.ContainsFunc(s.memberships(seq, links), func(named jobs.Batch) bool {
		b, ok := s.readBatch(named.Name)
		return ok && b.failed > 0 && s.hasLink(b.id, Member, seq)
	})
}

// Resume is called after the Correct of a skipped job, or after the Revive of a job that Blocked has accepted. It
// schedules the visit of the dead letters of the job's batches, unless other members have failed.
func (s *Set) Resume(seq uint64, links jobs.Links) { s.ResumeAfter(seq, links, 0) }

// ResumeAfter is Resume for the dead letters after one.
func (s *Set) ResumeAfter(seq uint64, links jobs.Links, letter uint64) {
	for _, named := range s.memberships(seq, links) {
		if b, ok := s.readBatch(named.Name); ok && b.failed == 0 && s.hasLink(b.id, Member, seq) {
			b.flags |= flagResumed
			s.putBatch(&b)
			if b.letter != 0 {
				s.visitFrom(&b, max(b.letter, letter+1))
			}
		}
	}
}

// ResumeLate is called after the AddLetter of a job that died of a dependency, because the failed member may have been
// skipped meanwhile.
func (s *Set) ResumeLate(links jobs.Links, letter uint64) {
	for _, named := range links.After {
		if b, _ := s.readBatch(named.Name); b.flags&flagResumed != 0 && b.failed == 0 {
			s.visitFrom(&b, letter)
		}
	}
}

func (s *Set) visitFrom(b *batch, letter uint64) {
	if letter == 0 {
		return
	}
	if value, ok := s.rows.Get(s.resumeKey(b.name)); ok {
		var from uint64
		s.decodeNumbers(value, &from)
		letter = min(letter, from)
	}
	s.rows.Put(s.resumeKey(b.name), s.encodeNumbers(letter))
	s.anyResume = true
}

// Resuming reports whether NextVisit has work to do. It reads no rows.
func (s *Set) Resuming() bool { return s.anyResume }

// A Visit is a dead letter of a member or waiter of a batch.
type Visit struct {
	Letter uint64
	name   jobs.Name
}

// NextVisit returns the next dead letter to visit, and the same letter again until Visited. It returns false if there
// is none, or if it has only finished a batch; Resuming then tells whether to call it again.
func (s *Set) NextVisit() (v Visit, ok bool) {
	key, value, ok := s.rows.Seek([]byte{rowkind.BatchResume}, []byte{rowkind.BatchResume + 1})
	s.anyResume = ok
	if !ok {
		return v, false
	}
	copy(v.name[:], key[1:])
	s.decodeNumbers(value, &v.Letter)
	b, known := s.readBatch(v.name)
	if next := s.nextLink(b.id, roleTag, tagLetter|v.Letter); known && b.failed == 0 && next&^tagValue == tagLetter {
		v.Letter = next & tagValue
		return v, true
	}
	s.rows.Delete(s.resumeKey(v.name))
	return v, false
}

// Visited ends a Visit.
func (s *Set) Visited(v Visit) { s.rows.Put(s.resumeKey(v.name), s.encodeNumbers(v.Letter+1)) }

// A Casualty is the job of a dead letter.
type Casualty struct {
	Seq   uint64
	Links jobs.Links
	// Dependency is set if it died without running.
	Dependency bool
}

// Blocked reports whether the job of a visited letter died because of the batch, and nothing else would kill it again. A job
// that waited in a step saw the failure itself, so any death counts, unless it has acted on the failure.
func (s *Set) Blocked(v Visit, c *Casualty) bool {
	b, _ := s.readBatch(v.name)
	// A workflow sees the end of its children without becoming a waiter, if they end before it suspends.
	isParent := b.closed() && slices.Contains(s.ChildBatches(c.Seq), v.name)
	if !s.hasLink(b.id, Waiter, c.Seq) && !isParent {
		return false
	}
	if !c.Dependency && (containsBatch(c.Links.After, v.name) || b.flags&flagHandled != 0) {
		return false
	}
	return c.Links.RunOnFailure || !slices.ContainsFunc(c.Links.After, func(named jobs.Batch) bool {
		awaited, _ := s.readBatch(named.Name)
		return awaited.failed > 0
	})
}
