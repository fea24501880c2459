package batches

import (
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// AddLetter is called after the End of a job that became a dead letter. Its batches are remembered while the letter
// exists.
func (s *Set) AddLetter(seq uint64, links jobs.Links, letter uint64) {
	for _, named := range slices.Concat(s.memberships(seq, links), links.After) {
		s.keepForLetter(named.Name, letter)
	}
}

func (s *Set) keepForLetter(name jobs.Name, letter uint64) {
	if b, ok := s.readBatch(name); ok && letter != 0 {
		s.putTag(&b, tagLetter, letter, nil)
		if b.letter == 0 || letter < b.letter {
			b.letter = letter
		}
		s.putBatch(&b)
	}
}

// nextLetter returns the letter of a batch that follows b.letter, or 0.
func (s *Set) nextLetter(b *batch) uint64 {
	next := s.nextLink(b.id, roleTag, tagLetter|(b.letter+1))
	if next&^tagValue != tagLetter {
		return 0
	}
	return next & tagValue
}

// Revival is whether the batches of a dead letter allow its redrive.
type Revival uint8

// The results of CanRevive.
const (
	Revivable Revival = iota
	Forgotten
	Cancelled
)

// CanRevive reports whether the dead letter of the job seq may be redriven: none of its batches is forgotten or
// cancelled. A cancelled batch is allowed if the job is shared, or if it only waited for the batch and would not die of its
// failures again.
func (s *Set) CanRevive(seq uint64, links jobs.Links) Revival {
	for _, named := range links.Batches {
		if b, ok := s.readBatch(named.Name); !ok || !s.hasLink(b.id, Member, seq) {
			return Forgotten
		} else if b.cancelled() && !s.isShared(seq) {
			return Cancelled
		}
	}
	for _, named := range links.After {
		if b, ok := s.readBatch(named.Name); !ok || !s.hasLink(b.id, Waiter, seq) {
			return Forgotten
		} else if b.cancelled() && b.failed > 0 && !links.RunOnFailure {
			return Cancelled
		}
	}
	return Revivable
}

// Revive undoes the failure of the job seq, whose letter a redrive has turned into the job next. It is called after
// CanRevive and after the Add of next.
func (s *Set) Revive(seq, next uint64, links jobs.Links, now int64) {
	joined := slices.DeleteFunc(s.joinedBy(seq), func(named jobs.Batch) bool {
		b, ok := s.readBatch(named.Name)
		return !ok || b.cancelled() || !s.hasLink(b.id, Member, seq)
	})
	for _, named := range joined {
		s.addMember(named.Name, next, named.Name[:], now)
	}
	s.putJoined(seq, nil)
	s.putJoined(next, joined)
	for _, named := range slices.Concat(joined, links.Batches) {
		s.unlinkRedriven(named.Name, Member, seq)
	}
	for _, named := range links.After {
		s.unlinkRedriven(named.Name, Waiter, seq)
	}
	s.reviveTies(seq, next)
}

func (s *Set) unlinkRedriven(name jobs.Name, role Role, seq uint64) {
	b, _ := s.readBatch(name)
	s.rows.Delete(s.linkKey(b.id, role, seq))
	if role == Member {
		b.failed -= min(b.failed, 1)
	}
	s.putTag(&b, tagRedriven, seq, nil) // its Nats-Msg-Id still names the old sequence
	s.putBatch(&b)
}

// Correct counts the job r.Seq, which had ended as dead, as done with the result r.
func (s *Set) Correct(links jobs.Links, r *jsapi.JobResult) {
	seq := r.Seq
	s.putResults(links, r)
	if ties := s.readTies(seq); ties != nil {
		s.putTies(seq, s.stopReading(ties))
	}
	for _, named := range s.memberships(seq, links) {
		if b, ok := s.readBatch(named.Name); ok && b.failed > 0 && s.hasLink(b.id, Member, seq) {
			b.failed--
			b.done++
			s.putBatch(&b)
		}
	}
}
