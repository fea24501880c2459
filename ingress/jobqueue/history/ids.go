package history

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/erasure"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// droppedResult stands for a result that has given way to jobs or to newer records.
const droppedResult = jsapi.NotStoredPrefix + "it was removed to free space"

// historyIndex returns the index of the history stream, or nil.
func (q *Queue) historyIndex() *index {
	_, s := q.historyStream()
	if s == nil {
		return nil
	}
	x, _ := s.Indexer().(*index)
	return x
}

func (q *Queue) referenceTo(id jobs.Name) reference {
	return reference{queue: q.stream.LastingID(), id: id}
}

// rowOfID returns the row of the last recorded job with an ID, which is zero if there is none.
func (q *Queue) rowOfID(id jobs.Name) idRow {
	x := q.historyIndex()
	if x == nil {
		return idRow{}
	}
	return x.retained.get(q.referenceTo(id))
}

// SeqOfID returns the sequence of the stored job that has an ID, or else that of the last recorded one, whose record may
// have been removed early. It returns 0 if the ID is free.
func (q *Queue) SeqOfID(id jobs.Name) uint64 {
	if seq, ok := (jobs.Unique{Rows: q.rows}).Lookup(id); ok {
		return seq
	}
	return q.rowOfID(id).seq
}

// Outcome is Record for a job that may have an ID. If only that ID is retained, the result has just the job's sequence, its
// state and the time of its end.
func (q *Queue) Outcome(seq uint64, id jobs.Name) *jsapi.JobInfo {
	if info := q.Record(seq); info != nil {
		return info
	}
	row := q.rowOfID(id)
	if !row.isRetained() || row.seq != seq {
		return nil
	}
	info := &jsapi.JobInfo{Seq: seq, State: row.state, Ended: time.Unix(0, row.ended).UTC()}
	if row.state == jsapi.JobDone {
		info.Result, info.ResultTruncated = []byte(droppedResult), true
	}
	return info
}

// IsRetainedForOther reports whether an ID is retained for a job that had another subject.
func (q *Queue) IsRetainedForOther(id jobs.Name, subject string) bool {
	row := q.rowOfID(id)
	return row.isRetained() && row.subject != hashSubject(subject)
}

// finishRetained changes the state of the job seq to done, if its ID is retained.
func (q *Queue) finishRetained(seq uint64, id jobs.Name) {
	if row := q.rowOfID(id); row.isRetained() && row.seq == seq {
		row.state = jsapi.JobDone
		q.historyIndex().retained.put(q.referenceTo(id).idKey(), row)
	}
}

// EraseID frees an ID if it is retained for the job seq.
func (q *Queue) EraseID(seq uint64, id jobs.Name) {
	if row := q.rowOfID(id); row.isRetained() && row.seq == seq {
		q.historyIndex().rows.Delete(q.referenceTo(id).idKey())
	}
}

// EraseIDsOf frees the retained IDs of a tenant.
func (q *Queue) EraseIDsOf(tenant string) {
	if x := q.historyIndex(); x != nil {
		x.retained.freeTenant(q.referenceTo(jobs.Name{}), erasure.TagOf(tenant))
	}
}
