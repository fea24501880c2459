package batches

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// MaxJoined bounds the batches that a job joins through duplicates. They share one row, and one step when the job ends.
const MaxJoined = 1000

// Original is the job that a publish duplicates.
type Original struct {
	Seq uint64
	// Links are those of its own headers, as far as they are known.
	Links jobs.Links
	// Outcome is empty while it is stored. Letter is the sequence of its dead letter, or 0.
	Outcome jsapi.JobState
	Letter  uint64
	// Identity is the strongest of its jobs.Identities, if it is stored.
	Identity uint64
	// Result is the result in its history record, if it has a record.
	Result jsapi.JobResult
}

// Join makes the original of a duplicate a member of the duplicate's batches, or returns why it cannot stand in for it.
// An original that has ended counts with its outcome.
func (s *Set) Join(p Publish, o *Original, now int64) *jsapi.Error {
	join, err := s.batchesToJoin(p.Links, o)
	if err != nil {
		return err
	}
	takesPosition := p.Positioned && s.At(p.Links) == 0
	if takesPosition {
		if err := s.checkStandIn(o); err != nil {
			return err
		}
	}
	joined := s.joinedBy(o.Seq)
	if len(joined)+len(join) > MaxJoined {
		return jsapi.ErrStoreFailed(fmt.Sprintf("the job duplicates job %d, which has joined %d batches in this way: "+
			"retry when it has ended, or use another %s", o.Seq, len(joined), jsapi.HdrJobUnique))
	}
	for _, named := range join {
		var link []byte
		switch {
		case containsBatch(o.Links.Batches, named.Name):
		case o.Outcome == "":
			link = named.Name[:]
			joined = append(joined, named)
		case o.Letter != 0:
			link = []byte{linkDead}
			joined = append(joined, named)
		}
		s.addMember(named.Name, o.Seq, link, now)
		if o.Outcome != "" {
			s.endMember(named.Name, o.Outcome, now)
			s.keepForLetter(named.Name, o.Letter)
		}
	}
	if len(join) > 0 {
		s.putJoined(o.Seq, joined)
	}
	if takesPosition {
		s.standIn(p.Links, o)
	}
	s.Accept(p)
	s.putAlias(p, o)
	return nil
}

// batchesToJoin returns the batches of a duplicate that do not count its original yet.
func (s *Set) batchesToJoin(links jobs.Links, o *Original) (join []jobs.Batch, err *jsapi.Error) {
	for _, named := range links.After {
		b, ok := s.readBatch(named.Name)
		if ok && !containsBatch(o.Links.After, named.Name) && !s.hasOrHadRole(&b, Waiter, o.Seq) {
			return nil, badRequest("the job duplicates job %d, which does not wait for batch %q: give each waiter its "+
				"own ID and unique name", o.Seq, named.Text)
		}
	}
	for i, named := range links.Batches {
		switch b, ok := s.readBatch(named.Name); {
		case i == 0 && s.At(links) != 0:
		case ok && s.hasOrHadRole(&b, Member, o.Seq), b.closed() && o.Outcome == jsapi.JobDone:
		default:
			join = append(join, named)
		}
	}
	return join, cmp.Or(s.checkAdoption(links, 0), s.Admit(jobs.Links{Batches: join, Parent: links.Parent}))
}

// Counts reports whether the batches of a duplicate already count its original, so that Join is unnecessary.
func (s *Set) Counts(links jobs.Links, o *Original) bool {
	join, err := s.batchesToJoin(links, o)
	return join == nil && err == nil
}

// hasOrHadRole reports whether a job has a role in a batch, or had one until its redrive.
func (s *Set) hasOrHadRole(b *batch, role Role, seq uint64) bool {
	return s.hasLink(b.id, role, seq) || s.hasTag(b, tagRedriven, seq)
}

// putAlias remembers the ID of a duplicate whose original has a different ID. A publisher that starts over after the
// original has ended would otherwise send a new member to a closed batch.
func (s *Set) putAlias(p Publish, o *Original) {
	if o.Identity == 0 || len(p.Batches) == 0 || p.Positioned {
		return
	}
	ids := jobs.Identities(&p.Message)
	if len(ids) == 1 || ids[0] == o.Identity {
		return
	}
	for _, named := range p.Batches {
		b, _ := s.readBatch(named.Name)
		s.putTag(&b, tagAlias, ids[0], s.encodeNumbers(o.Seq))
		s.putBatch(&b)
	}
}

// Alias returns the job that stood in for an earlier publish of a member with the same ID, or 0.
func (s *Set) Alias(p Publish) (seq uint64) {
	for _, named := range p.Batches {
		if b, _ := s.readBatch(named.Name); b.flags&flagTags != 0 {
			if value, ok := s.rows.Get(s.tagKey(b.id, tagAlias, jobs.Identities(&p.Message)[0])); ok {
				s.decodeNumbers(value, &seq)
				break
			}
		}
	}
	return seq
}

// withdrawStandIn takes a stored job out of a cancelled batch if it is only a stand-in there, and reports whether it
// did. Such a job must not be cancelled while its own publisher still wants it to run.
func (s *Set) withdrawStandIn(id, seq uint64, now int64) bool {
	link, _ := s.rows.Get(s.linkKey(id, Member, seq))
	if len(link) != len(jobs.Name{}) {
		return slices.Equal(link, []byte{linkWithdrawn})
	}
	name := jobs.Name(link)
	s.putJoined(seq, slices.DeleteFunc(s.joinedBy(seq), func(b jobs.Batch) bool { return b.Name == name }))
	s.rows.Put(s.linkKey(id, Member, seq), []byte{linkWithdrawn})
	s.endMember(name, jsapi.JobCancelled, now)
	return true
}

// isStandIn reports whether a job is, or was, only a stand-in in the batch id.
func (s *Set) isStandIn(id, seq uint64) bool {
	link, _ := s.rows.Get(s.linkKey(id, Member, seq))
	return len(link) > 0
}

// endJoined is End for the batches that a job has joined through duplicates. A dead job keeps its list for a redrive.
func (s *Set) endJoined(seq uint64, outcome jsapi.JobState, now int64) {
	var link []byte
	joined := s.joinedBy(seq)
	if outcome == jsapi.JobDead {
		link = []byte{linkDead}
	} else {
		s.putJoined(seq, nil)
	}
	for _, named := range joined {
		id := s.endMember(named.Name, outcome, now)
		s.rows.Put(s.linkKey(id, Member, seq), link)
	}
}

// memberships returns the batches of a job's header and those that it has joined through duplicates.
func (s *Set) memberships(seq uint64, links jobs.Links) []jobs.Batch {
	return append(s.joinedBy(seq), links.Batches...)
}

func containsBatch(batches []jobs.Batch, name jobs.Name) bool {
	return slices.ContainsFunc(batches, func(b jobs.Batch) bool { return b.Name == name })
}
