package engine

import (
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/coalesce"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// enqueueCoalesced submits a publish to a loaded stream if it is a coalesced message for a job queue, and reports that.
func (e *Engine) enqueueCoalesced(ev *event) bool {
	st, m := ev.stream, ev.msg
	if st.queue == nil {
		return false
	}
	jobs, coalesced := coalesce.Count(m.Header)
	if !coalesced {
		return false
	}
	further := uint64(max(jobs-1, 0))
	e.mgr.counts.publishes.Add(further)
	op := publish.NewCoalesced(st.Target, coalescedReplier{replier{st}, further},
		&record.Message{Subject: m.Subject, Header: m.Header, Payload: m.Data}, m.Reply, st.queue.Enqueues())
	op.Base().Arrived, op.Base().Lane = e.Arrived(ev.at), st.Row.ID
	if !e.uploads.admitPublish(st.account.Name, m.Reply, op.Base()) {
		st.account.CountRejected()
		op.Refuse(jsapi.NewError(jsapi.CodeStreamTooManyRequests))
		return true
	}
	op.CountUnacked(&st.unacked)
	e.Planner.Submit(op)
	return true
}

// coalescedReplier counts a reply once for each job, as the message was counted.
type coalescedReplier struct {
	replier
	further uint64 // jobs after the first
}

// Reply implements publish.Replier.
func (r coalescedReplier) Reply(subject string, header, body []byte) {
	r.e.mgr.counts.answers.Add(r.further)
	r.replier.Reply(subject, header, body)
}

// countAcks returns how many acks a message to an ack subject holds.
func countAcks(m *ports.Msg) uint64 {
	if !strings.HasSuffix(m.Subject, coalesce.RepliesSuffix) {
		return 1
	}
	replies, _ := coalesce.Count(m.Header)
	return uint64(max(replies, 1))
}
