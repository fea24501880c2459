package history

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Stream returns the history stream, or nil.
func (q *Queue) Stream() *leader.Stream {
	history, _ := q.historyStream()
	return history
}

// Message returns the planned record of a job as a message of the history stream, or nil.
func (q *Queue) Message(seq uint64) *record.Message {
	_, s := q.historyStream()
	if s == nil {
		return nil
	}
	return recordOf(s, q.stream.LastingID(), seq)
}

// CheckErasable returns an error if the configuration of the history forbids removing records.
func (q *Queue) CheckErasable() *jsapi.Error {
	if history := q.Stream(); history != nil && (history.Config().DenyDelete || history.Config().Sealed) {
		return jsapi.NewError(jsapi.CodeStreamMsgDeleteFailed,
			fmt.Sprintf("cannot erase a record: stream %q has deny_delete", history.Row.Name))
	}
	return nil
}

// Erase plans the removal of a message of the history stream. It reports whether that is the record of a job of this queue,
// and not of a deleted queue with the same name.
func (q *Queue) Erase(m *record.Message) (ownJob bool) {
	history, s := q.historyStream()
	ownJob = referenceOf(m).queue == q.stream.LastingID()
	s.Remove(m.Seq)
	if history.Target.Quota.On() {
		history.Target.Quota.Set(s.State().Bytes)
	}
	return ownJob
}
