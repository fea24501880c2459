package history

import (
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// shrinkStep bounds the records that one step visits.
const shrinkStep = 1024

// progress skips the records that must stay because the cluster cannot retain their IDs yet. It is kept in memory, so a new
// leader visits them again.
type progress struct {
	next   uint64 // the sequence at which to continue
	passed int64  // the bytes of the records below that sequence
	total  int64  // the bytes of the history at the last call of resized
}

// resized notes that a change of the record seq has brought the history to its planned size.
func (p *progress) resized(s *plan.Stream, seq uint64) {
	total := int64(s.State().Bytes)
	if seq < p.next {
		p.passed += total - p.total
	}
	p.total = total
}

// A victim is a history that has to free space.
type victim struct {
	*index

	stream     *leader.Stream
	retainsIDs bool
	changed    uint64 // records that were removed
}

func newVictim(st *leader.Stream) *victim {
	x := st.Plan().Indexer().(*index) //nolint:errcheck // every loaded history has one
	v := &victim{index: x, stream: st, retainsIDs: x.retained.isSupported()}
	if v.retainsIDs {
		v.progress = progress{}
	}
	v.progress.total = int64(v.planned.State().Bytes)
	return v
}

// peek returns the next record, as plan.Stream.Peek does. It returns nil if only the newest keep bytes are left.
func (v *victim) peek(keep int64) (m *record.Message, size uint64) {
	if v.progress.total-v.progress.passed <= keep {
		return nil, 0
	}
	return v.planned.Peek(v.progress.next)
}

// visit removes the next record if it can, and returns the size of that.
func (v *victim) visit(keep int64) int64 {
	m, size := v.peek(keep)
	seq, mustStay := m.Seq, !v.retainsIDs && referenceOf(m).id != (jobs.Name{})
	v.progress.next = seq + 1
	v.progress.passed += int64(size)
	if mustStay {
		return int64(size)
	}
	if removed := v.planned.RemoveJob(seq); removed != nil {
		v.removeRetainingID(removed)
		v.changed++
	}
	return int64(size)
}

// shrink frees excess bytes in the victims, oldest record first. Each victim keeps its newest keep bytes. It reports whether
// it has stopped early, after visiting limit records or plan.StepBytes.
func shrink(victims []*victim, excess, keep int64, limit uint64) (more bool) {
	var records uint64
	var bytes int64
	for excess > 0 {
		v := oldestVictim(victims, keep)
		if v == nil {
			return false
		}
		if records >= limit || bytes >= plan.StepBytes {
			return true
		}
		before := v.progress.total
		records++
		bytes += v.visit(keep)
		excess -= before - v.progress.total
	}
	return false
}

// oldestVictim returns the victim whose next record is the oldest, or nil if none has one.
func oldestVictim(victims []*victim, keep int64) *victim {
	var oldest *victim
	var oldestTime int64
	for _, v := range victims {
		m, _ := v.peek(keep)
		if m != nil && (oldest == nil || m.Time < oldestTime) {
			oldest, oldestTime = v, m.Time
		}
	}
	return oldest
}
