package batches

import (
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// maxRejected bounds the rejected members that a queue remembers, because it writes these rows even on a full disk. Up
// to twice as many are allowed for batches that have no rejected member yet.
const maxRejected = 100_000

// A Publish is a job as a client has sent it.
type Publish struct {
	jobs.Links
	Message record.Message
}

// Reject remembers that a member of these batches was not stored. identity is the strongest of its jobs.Identities.
func (s *Set) Reject(batches []jobs.Batch, identity uint64, now int64) {
	for _, named := range batches {
		b, _ := s.readBatch(named.Name)
		pastSoftLimit := s.rejected >= maxRejected && b.rejected > 0
		full := s.rejected >= 2*maxRejected || pastSoftLimit
		if full || s.hasTag(&b, tagRejected, identity) {
			continue
		}
		if b.id == 0 {
			s.lastID++
			s.empty++
			b.id, b.flags = s.lastID, flagEmpty
		}
		s.putTag(&b, tagRejected, identity, nil)
		b.rejected++
		s.rejected++
		s.saveState()
		if b.closed() { // keep its idle time, so that it is eventually forgotten and its name is free again
			s.putBatch(&b)
		} else {
			s.putMaybeIdle(&b, now)
		}
	}
}

// Accept forgets that a member was rejected, now that it is in its batches.
func (s *Set) Accept(p Publish) {
	if s.rejected == 0 {
		return
	}
	for _, named := range p.Batches {
		b, _ := s.readBatch(named.Name)
		for _, identity := range s.rejectedAs(&b, &p) {
			s.rows.Delete(s.tagKey(b.id, tagRejected, identity))
			b.rejected--
			s.rejected--
			s.putBatch(&b)
			s.saveState()
		}
	}
}

// rejectedAs returns the identities under which a batch remembers the rejection of a publish.
func (s *Set) rejectedAs(b *batch, p *Publish) (identities []uint64) {
	if b.rejected == 0 {
		return nil
	}
	for _, identity := range jobs.Identities(&p.Message) {
		if s.hasTag(b, tagRejected, identity) && uint64(len(identities)) < b.rejected {
			identities = append(identities, identity)
		}
	}
	return identities
}

// HasRejected reports whether some batch lacks a member.
func (s *Set) HasRejected() bool { return s.rejected > 0 }

// CheckComplete returns an error if one of the jobs, which will be stored together, waits for a batch that will still lack
// a member. Rejecting the waiter keeps the batch open, so its publisher can start over.
func (s *Set) CheckComplete(all ...Publish) *jsapi.Error {
	accepted := map[jobs.Name]map[uint64]bool{}
	for i := range all {
		p := &all[i]
		for _, named := range p.After {
			b, ok := s.readBatch(named.Name)
			missing := b.rejected - min(b.rejected, uint64(len(accepted[named.Name])))
			switch {
			case missing == 0, !ok && accepted[named.Name] == nil: // Admit rejects an unknown batch
			case b.closed():
				return badRequest("batch %q is closed, and has since rejected %d of its members: use new names for each run",
					named.Text, missing)
			case !p.RunOnFailure:
				return badRequest("batch %q is incomplete, because the queue rejected %d of its members: publish those "+
					"again with the same ID, or else the same subject and payload; or count them as failed with %s: %s",
					named.Text, missing, jsapi.HdrJobOnFailure, jsapi.OnFailureRun)
			}
		}
		for _, named := range p.Batches {
			b, _ := s.readBatch(named.Name)
			if accepted[named.Name] == nil {
				accepted[named.Name] = map[uint64]bool{}
			}
			for _, identity := range s.rejectedAs(&b, p) {
				accepted[named.Name][identity] = true
			}
		}
	}
	return nil
}

// closeBatch closes a batch. Its rejected members can no longer be published, so they count as failed.
func (s *Set) closeBatch(b *batch) {
	if !b.closed() && b.rejected > 0 {
		s.rejected -= b.rejected
		b.failed += b.rejected
		b.rejected = 0
		s.saveState()
	}
	b.flags |= flagClosed
}
