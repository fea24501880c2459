package control

import (
	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jobqueue/deadletter"
	"github.com/holdfast-mq/holdfast/ingress/jobs/erasure"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// An erasure stores its marks before it removes anything, so that no restore brings back what a request has erased.

// submitAfterMarking stores marks, and then plans the operation of a call.
func (q *Queue) submitAfterMarking(keys []erasure.Key, op plan.Op, call *api.Call) {
	if len(keys) == 0 || q.planned() == nil {
		q.stream.SubmitCall(op, call)
		return
	}
	q.env.MarkErased(q.stream, keys, call, func() { q.stream.SubmitCall(op, call) })
}

// EraseStored erases a job or a schedule of a restored queue. If the settings forbid that, it only removes the message.
func (q *Queue) EraseStored(m *record.Message, info *jsapi.JobInfo) {
	if (&eraser{queue: q}).eraseStored(m, info) != nil {
		q.planned().Remove(m.Seq)
	}
}

// EraseLetter erases a dead letter of a restored queue, and reports whether the settings allow that.
func (q *Queue) EraseLetter(l *deadletter.Letter) bool {
	return (&eraser{queue: q}).eraseLetter(l) == nil
}

// EraseRecordIf erases a record of a restored queue if it is selected, and reports whether it did.
func (q *Queue) EraseRecordIf(m *record.Message, selects func(*jsapi.JobInfo) bool) bool {
	return selects(decodeRecord(m)) && (&eraser{queue: q}).eraseRecord(m) == nil
}
