package history

import (
	"encoding/json"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/restored"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// This file has what the restore of a queue needs of its history.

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
	if x, ok := s.Indexer().(*index); ok && info.Tenant != "" && info.ID+info.MsgID != "" {
		x.tenants.add(info.Tenant)
	}
	return nil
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

// Find is an outcome.Lookup that sees only records.
func (q *Queue) Find(ref jsapi.JobRef) (*jsapi.JobInfo, error) {
	_, s := q.historyStream()
	seq := ref.Seq
	switch {
	case s == nil:
	case ref.ID != "":
		seq = getNumber(s.JobRows(0), reference{queue: q.stream.LastingID(), id: jobs.IDName(ref.Tenant, ref.ID)}.idKey())
	case ref.Follow:
		seq = q.Latest(seq)
	}
	return q.RecordIf(seq, ""), nil
}

// EndRecorded is End for a job that has its record already.
func (q *Queue) EndRecorded(info *jsapi.JobInfo, m *record.Message) {
	q.Describe(info, m)
	q.deleteNotes(info)
}

// Reopen removes the record of a job that is in the queue again.
func (q *Queue) Reopen(seq uint64) {
	if m := q.Message(seq); m != nil && q.CheckErasable() == nil {
		q.Erase(m)
	}
}

// SetErrors replaces the errors of a stored job.
func (q *Queue) SetErrors(seq uint64, all []jsapi.JobError) {
	if q.On() && len(all) > 0 {
		q.putErrors(seq, all)
	}
}
