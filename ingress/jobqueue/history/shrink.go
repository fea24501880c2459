package history

import (
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Histories free space in two stages, each of which begins with the oldest record.
const (
	stageRemove  = iota // removes the records without an ID
	stageShorten        // shortens the other records, so that their IDs still prevent duplicates
	stages
)

const (
	// shortRecord is the size in bytes up to which a record is not worth shortening.
	shortRecord = 512
	// shrinkStep bounds the records that one step visits.
	shrinkStep = 1024

	droppedResult = jsapi.NotStoredPrefix + "it was removed to free space"
)

// progress is how far each stage has come in one history. It is kept in memory, so a new leader visits the records again.
type progress struct {
	next   [stages]uint64 // the sequence at which each stage continues
	passed [stages]int64  // the bytes of the records below that sequence
	total  int64          // the bytes of the history at the last call of resized
}

// resized notes that a change of the record seq has brought the history to its planned size.
func (p *progress) resized(s *plan.Stream, seq uint64) {
	total := int64(s.State().Bytes)
	for stage, next := range p.next {
		if seq < next {
			p.passed[stage] += total - p.total
		}
	}
	p.total = total
}

// A victim is a history that has to free space.
type victim struct {
	stream   *leader.Stream
	planned  *plan.Stream
	progress *progress
	encoder  encoder
	changed  uint64 // records that were removed or shortened
}

func newVictim(st *leader.Stream) *victim {
	v := &victim{stream: st, planned: st.Plan(), progress: new(progress)}
	if x, ok := v.planned.Indexer().(*index); ok {
		v.progress = &x.progress
	}
	v.progress.total = int64(v.planned.State().Bytes)
	return v
}

// peek returns the next record of a stage, as plan.Stream.Peek does. It returns nil if only the newest keep bytes are left.
func (v *victim) peek(stage int, keep int64) (m *record.Message, size uint64) {
	if v.progress.total-v.progress.passed[stage] <= keep {
		return nil, 0
	}
	return v.planned.Peek(v.progress.next[stage])
}

// visit applies a stage to its next record, and returns the size that the record had.
func (v *victim) visit(stage int, keep int64) int64 {
	m, size := v.peek(stage, keep)
	seq, ref := m.Seq, referenceOf(m)
	v.progress.next[stage] = seq + 1
	v.progress.passed[stage] += int64(size)
	keepsID := ref.id != (jobs.Name{})
	removed := !keepsID && v.planned.Remove(seq)
	shortened := stage == stageShorten && size > shortRecord && v.shorten(seq, ref)
	if removed || shortened {
		v.changed++
		v.progress.resized(v.planned, seq)
	}
	return int64(size)
}

// shorten replaces a record with its short form, and reports whether that is smaller.
func (v *victim) shorten(seq uint64, ref reference) bool {
	m := v.planned.Planned(seq)
	info := decodeRecord(m)
	if info == nil {
		return false
	}
	shortenRecord(info)
	ref.receipts = decodeReceipts(m).Few()
	short, err := v.encoder.encode(m.Subject, ref, info)
	return err == nil && v.planned.ShortenPacked(seq, short)
}

// shortenRecord reduces a record to the job's identity, outcome and times. A reader of its result gets an error.
func shortenRecord(info *jsapi.JobInfo) {
	abridgeRecord(info)
	info.Data, info.Progress = nil, ""
	info.Errors = info.Errors[max(len(info.Errors)-1, 0):]
	if len(info.Result) > len(droppedResult) {
		info.Result, info.ResultTruncated = []byte(droppedResult), true
	}
}

// shrink frees excess bytes in the victims, each of which keeps its newest keep bytes whole. It reports whether it has
// stopped early, after visiting limit records or plan.StepBytes.
func shrink(victims []*victim, excess, keep int64, limit uint64) (more bool) {
	var records uint64
	var bytes int64
	for stage := 0; stage < stages && excess > 0; {
		v := oldestVictim(victims, stage, keep)
		if v == nil {
			stage++
			continue
		}
		if records >= limit || bytes >= plan.StepBytes {
			return true
		}
		before := v.progress.total
		records++
		bytes += v.visit(stage, keep)
		excess -= before - v.progress.total
	}
	return false
}

// oldestVictim returns the victim whose next record of a stage is the oldest, or nil if none has one.
func oldestVictim(victims []*victim, stage int, keep int64) *victim {
	var oldest *victim
	var oldestTime int64
	for _, v := range victims {
		m, _ := v.peek(stage, keep)
		if m != nil && (oldest == nil || m.Time < oldestTime) {
			oldest, oldestTime = v, m.Time
		}
	}
	return oldest
}
