package ingress

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/link"
)

// account is one account of the hub on this node: its two connections.
type account struct {
	Account
	srv  *Server
	conn Conn
	link Link
	// delivered is set if the link has taken a delivery since measureBacklog flushed it.
	delivered atomic.Bool
	longAcks  ackScope
	used      usageCache
	requests  apiStats
}

// Send sends what stays true, whoever leads when it arrives: a committed fact, or that
// something is not known. What can not be sent is logged: its receiver times out.
func (a *account) Send(subject string, header, body []byte) {
	a.post(&Outgoing{Subject: subject, Header: header, Body: body})
}

// SendFenced sends what only a leader may say. The caller has just checked that this
// node leads; the message leaves now or never.
func (a *account) SendFenced(subject string, header, body []byte) {
	a.post(&Outgoing{Subject: subject, Header: header, Body: body, Fenced: true})
}

// post says whether the link took the message.
func (a *account) post(m *Outgoing) bool {
	if m.Subject == "" {
		return true
	}
	err := a.link.Send(m)
	a.logUnsent(err)
	return err == nil
}

// reply sends the reply to an API call, or 10167 if too many large replies wait already.
func (a *account) reply(ac *api.Call, subject string, body []byte) {
	a.requests.total.Add(1)
	if subject == "" {
		return
	}
	m := &Outgoing{Subject: subject, Body: body, Fenced: ac.Fence != nil}
	err := a.link.Send(m)
	if errors.Is(err, link.ErrOverflow) {
		a.srv.dropped.Add(1)
		m.Body = ac.ErrorBody(jsapi.NewError(jsapi.CodeStreamTooManyRequests))
		err = a.link.Send(m)
	}
	a.logUnsent(err)
}

func (a *account) logUnsent(err error) {
	if err != nil {
		a.srv.log.Warn("cannot send a reply", zap.String("account", a.Name), zap.Error(err))
	}
}

// replyLimit implements api.Call.Limit. A Link may offer more than MaxPayload.
func (a *account) replyLimit() (bytes int, text string) {
	if l, ok := a.link.(interface{ Limit() (int, string) }); ok {
		return l.Limit()
	}
	return a.link.MaxPayload(), fmt.Sprintf("max_payload is %d", a.link.MaxPayload())
}

// NoResponders tells a requester that nobody serves its subject, as a server does. The
// caller has just checked that this node leads.
func (a *account) NoResponders(subject, reply string) {
	h := jsapi.AppendStatusLine(nil, jsapi.StatusNoResponders)
	a.SendFenced(reply, jsapi.EndHeader(jsapi.AppendHeader(h, jsapi.HdrSubject, subject)), nil)
}

// Deliver implements consumer.Sender.
func (a *account) Deliver(inbox string, ack []byte, subject string, header, body []byte) error {
	err := a.link.Deliver(inbox, ack, subject, header, body)
	a.delivered.Store(true)
	return err
}

// InterestIn implements consumer.Sender.
func (a *account) InterestIn(name, subject string, since time.Time) bool {
	other := a.srv.account(name)
	return other == nil || other.Interest(subject, since)
}

// Interest implements consumer.Sender.
func (a *account) Interest(subject string, since time.Time) bool {
	return a.link.Interest(subject, since)
}

// controlSubjects are the API subjects that every node listens on, without the
// prefix: all but MSG.NEXT, which only a leader may attract.
func controlSubjects() []string {
	return []string{
		"INFO",
		"STREAM.>", localGets,
		"CONSUMER.CREATE.>", "CONSUMER.DURABLE.CREATE.>", "CONSUMER.NAMES.>", "CONSUMER.LIST.>",
		"CONSUMER.INFO.>", "CONSUMER.DELETE.>", "CONSUMER.PAUSE.>", "CONSUMER.RESET.>", "CONSUMER.UNPIN.>",
		"CONSUMER.LEADER.>", "CONSUMER.PEER.>",
	}
}

// open connects the account and subscribes the control verbs.
func (a *account) open(hub Hub) error {
	var err error
	if a.conn, err = hub.Conn(a.Name); err != nil {
		return err
	}
	if a.link, err = hub.Link(a.Name); err != nil {
		a.conn.Close()
		return err
	}
	if a.Silent {
		return nil
	}
	for _, prefix := range a.srv.prefixes {
		for _, s := range a.apiSubjects() {
			if _, err := a.conn.Subscribe(prefix+"."+s, func(m *Msg) { a.srv.onAPI(a, prefix, m, time.Now()) }); err != nil {
				return err
			}
		}
		for _, s := range otherSubjects() {
			if _, err := a.conn.Subscribe(prefix+"."+s, func(m *Msg) { a.srv.onOther(a, prefix, m) }); err != nil {
				return err
			}
		}
		if a.JetStream && a.srv.cfg.CollectWorkers != nil {
			watch := func(m *Msg) { a.srv.watchPull(a, prefix, m) }
			if _, err := a.conn.Subscribe(prefix+nextPrefix+">", watch); err != nil {
				return err
			}
		}
	}
	return nil
}

// lastRequests bounds how long a connection that ends is read for what was sent to it.
const lastRequests = 500 * time.Millisecond

// closeConn ends the connection when what the server had sent is read: requests in it
// are answered.
func (a *account) closeConn() {
	if a.conn == nil {
		return
	}
	a.flush()
	a.conn.Close()
}

// flush returns when the handlers have received what the server had sent, or after lastRequests.
func (a *account) flush() {
	ctx, cancel := context.WithTimeout(a.srv.ctx, lastRequests)
	defer cancel()
	_ = a.conn.Flush(ctx) // one that is down has sent nothing
}

func (a *account) closeLink() {
	if a.link != nil {
		a.link.Close()
	}
}
