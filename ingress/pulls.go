package ingress

import (
	"github.com/holdfast-mq/holdfast/ingress/internal/consumer"
	"github.com/holdfast-mq/holdfast/ingress/internal/ports"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// next handles a pull request.
func (e *engine) next(ev *event) {
	st, m := ev.stream, ev.msg
	q, err := jsapi.ParseNextRequest(m.Data)
	if !ev.noted {
		ev.noted = true
		e.srv.counts.pulls.Add(1)
		if m.Reply == "" || st.Gone {
			return
		}
		e.received(st.acct, m.Reply, &q)
		if e.gate.hold(ev, &q) {
			return
		}
	}
	// Without a lease, too: it waits, and is told of the end of the term.
	if e.await(st, ev) || st.Gone || !e.load(st) {
		return
	}
	st.consumers.Pull(&consumer.Pull{Subject: m.Subject, Reply: m.Reply, Header: m.Header, Request: q, Err: err})
}

// ack handles an acknowledgement or the reply to a flow control request.
func (e *engine) ack(ev *event) {
	st, m := ev.stream, ev.msg
	if e.await(st, ev) {
		return
	}
	e.srv.counts.acks.Add(1)
	// Without a lease, too: an ack is a fact, and its answer waits for the commit.
	if st.Gone || !e.load(st) {
		return // not acknowledged: the client asks again, or the message comes again
	}
	if !st.consumers.FlowReply(m.Subject, m.Reply, m.Header) {
		st.consumers.Ack(m.Subject, m.Reply, m.Data)
	}
}

// turnAway tells a pull request that came after the end of the term that it has ended.
func (st *stream) turnAway(m *ports.Msg) {
	st.acct.Send(m.Reply, jsapi.AppendStatus(nil, jsapi.StatusLeadershipChange), nil)
}
