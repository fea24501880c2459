package history

import (
	"bytes"
	"encoding/json"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/erasure"
	"github.com/holdfast-mq/holdfast/ingress/jobs/restored"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// This file has what the restore of a queue needs of its history.

// restoreStep bounds the rows of IDs that one step visits.
const restoreStep = 4096

// Adopt adds the record m of a replaced queue to the history s of the restored queue, which has an Index. It replaces an
// earlier record of the same job. numbers returns the translation for a job that was published at some time.
func Adopt(s *plan.Stream, queue record.StreamID, m *record.Message, numbers func(time.Time) restored.Numbers) error {
	var decoded body
	if err := json.Unmarshal(m.Payload, &decoded); err != nil {
		return err
	}
	info := &decoded.JobInfo
	renumber(info, numbers(info.Published))
	old := recordOf(s, queue, info.Seq)
	if known := decodeRecord(old); known != nil && known.Published.Equal(info.Published) {
		if !known.Ended.Before(info.Ended) {
			return nil
		}
		s.Remove(old.Seq)
	}
	ref := reference{queue: queue, seq: info.Seq, id: referenceOf(m).id, earlier: info.RedrivenFrom}
	ref.receipts = decoded.Receipts
	r, err := new(encoder).encode(m.Subject, ref, info)
	if err != nil {
		return err
	}
	s.StorePacked(r)
	if x, ok := s.Indexer().(*index); ok {
		x.noteTenant(ref, info)
	}
	return nil
}

// AdoptIDs adds some retained IDs of the history from to the history to, as Adopt does with records. Both have an Index. It
// begins at the key start, which is empty at first, and returns the key at which to continue, or nil at the end.
func AdoptIDs(to, from *plan.Stream, queue record.StreamID, start []byte, numbers func(time.Time) restored.Numbers) []byte {
	source, target := from.Indexer().(*index), to.Indexer().(*index) //nolint:errcheck // see above
	if source.retained.isEmpty() {
		return nil
	}
	if len(start) == 0 {
		start = []byte{rowkind.HistoryByID}
	}
	end := []byte{rowkind.HistoryByID + 1}
	next := source.rows.Scan(start, end, restoreStep, func(key, value []byte) {
		row := decodeIDRow(value)
		if !row.isRetained() {
			return
		}
		row.seq = numbers(time.Unix(0, row.ended)).Job(row.seq)
		key = reference{queue: queue, id: idInKey(key)}.idKey()
		known := readIDRow(target.rows, key)
		hasRecord := known.seq != 0 && !known.isRetained()
		if (hasRecord && row.seq > known.seq) || (!hasRecord && row.ended > known.ended) {
			target.retained.put(key, row)
		}
	})
	if bytes.Equal(next, end) {
		return nil
	}
	return next
}

func idInKey(key []byte) jobs.Name { return jobs.Name(key[len(key)-len(jobs.Name{}):]) }

// EraseMarkedIDs frees those of some retained IDs that were erased. It begins at the ID start, and returns the ID at which
// to continue, if there is more.
func (q *Queue) EraseMarkedIDs(marks erasure.Marks, start jobs.Name) (next jobs.Name, more bool) {
	x := q.historyIndex()
	if x == nil || x.retained.isEmpty() {
		return next, false
	}
	tenants := marks.ByTag()
	end := reference{queue: q.stream.LastingID() + 1}.key(rowkind.HistoryByID)
	stop := x.rows.Scan(q.referenceTo(start).idKey(), end, restoreStep, func(key, value []byte) {
		row := decodeIDRow(value)
		bySeq, byID := erasure.Job(q.stream.Target.Lineage, row.seq), erasure.Name(idInKey(key))
		erased := max(tenants[row.tenant], marks[bySeq], marks[byID])
		if row.isRetained() && row.ended <= erased {
			x.rows.Delete(key)
		}
	})
	if bytes.Equal(stop, end) {
		return next, false
	}
	copy(next[:], stop[len(end):])
	return next, true
}

func renumber(info *jsapi.JobInfo, n restored.Numbers) {
	for _, seq := range []*uint64{&info.Seq, &info.Parent, &info.FailureSeq, &info.FailureOf, &info.UnreadSeq} {
		*seq = n.Job(*seq)
	}
	for i, seq := range info.RedrivenFrom {
		info.RedrivenFrom[i] = n.Job(seq)
	}
	info.DeadSeq = n.Letter(info.DeadSeq)
}

// Reopen removes the record of a job that is in the queue again.
func (q *Queue) Reopen(seq uint64) {
	if m := q.Message(seq); m != nil && q.CheckErasable() == nil {
		q.Erase(m)
	}
}
