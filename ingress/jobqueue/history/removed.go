package history

import (
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// AddPurged appends the record of a job that a purge removes together with its notes. Describe has completed info.
func (q *Queue) AddPurged(info *jsapi.JobInfo, id jobs.Name) { q.appendRecord(info, id, nil, 0) }

// FinishPurged is FinishRemoved for a late ack, which finishes only a purged job. published is the time in its subject.
func (q *Queue) FinishPurged(seq uint64, published int64, ack *Reply) {
	old := q.Message(seq)
	if old == nil || !strings.HasPrefix(old.Subject, string(jsapi.JobCancelled)) { // most late acks are repeats
		return
	}
	if info := decodeRecord(old); info != nil && info.Purged && info.Published.UnixNano() == published {
		q.FinishRemoved(seq, jsapi.JobDone, ack)
	}
}

// FinishRemoved records that the worker of a removed job has finished it. The record gets a state, which is done or still
// cancelled. Nothing changes if the job was erased or replaced, or has a failure job, which may undo its work.
func (q *Queue) FinishRemoved(seq uint64, state jsapi.JobState, ack *Reply) {
	old := q.Message(seq)
	info := decodeRecord(old)
	if info == nil || info.State != jsapi.JobCancelled || info.Reason != "" || info.FailureSeq != 0 {
		return
	}
	info.State, info.Finished = state, state != jsapi.JobDone
	info.Purged = false
	info.Result, info.ResultTruncated = ack.Result, ack.Truncated
	id, receipts := referenceOf(old).id, decodeReceipts(old)
	q.Reopen(seq) // first, because it frees the ID
	q.appendRecord(info, id, receipts, 0)
}
