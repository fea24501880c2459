package accounts

import (
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/link"
	"github.com/holdfast-mq/holdfast/ingress/ports"
)

// Send sends a message that stays true under any leader: a committed result, or that a result is unknown. A failure is
// logged, and the receiver times out.
func (a *Account) Send(subject string, header, body []byte) {
	a.Post(&ports.Outgoing{Subject: subject, Header: header, Body: body})
}

// SendFenced sends a message that only a leader may send, now or never. The caller has just checked its lease.
func (a *Account) SendFenced(subject string, header, body []byte) {
	a.Post(&ports.Outgoing{Subject: subject, Header: header, Body: body, Fenced: true})
}

// SendStatus implements consumer.Sender.
func (a *Account) SendStatus(inbox string, header []byte) bool {
	return a.Post(&ports.Outgoing{Subject: inbox, Header: header, Fenced: true})
}

// RequestFenced implements consumer.PushSender.
func (a *Account) RequestFenced(subject, reply string, header []byte) {
	a.Post(&ports.Outgoing{Subject: subject, Reply: reply, Header: header, Fenced: true})
}

// Post sends a message and reports whether the link accepted it.
func (a *Account) Post(m *ports.Outgoing) bool {
	if m.Subject == "" {
		return true
	}
	err := a.Link.Send(m)
	a.logUnsent(err)
	return err == nil
}

// Reply sends the reply to an API call, or 10167 if too many large replies wait already.
func (a *Account) Reply(ac *api.Call, subject string, body []byte) {
	a.requests.total.Add(1)
	if subject == "" {
		return
	}
	m := &ports.Outgoing{Subject: subject, Header: ac.ReplyHeader, Body: body, Fenced: ac.Fence != nil}
	if err := a.CheckLeaf(subject, len(m.Header)+len(body)); err != nil && ac.Req.Verb.IsJobCall() {
		m.Body = ac.ErrorBody(jsapi.WithText(jsapi.CodeStreamMessageExceedsMaximum, "the reply's "+err.Error()))
	}
	err := a.Link.Send(m)
	if errors.Is(err, link.ErrOverflow) {
		a.CountRejected()
		m.Body = ac.ErrorBody(jsapi.NewError(jsapi.CodeStreamTooManyRequests))
		err = a.Link.Send(m)
	}
	a.logUnsent(err)
}

func (a *Account) logUnsent(err error) {
	if err != nil {
		a.set.cfg.Logger.Warn("cannot send a reply", zap.String("account", a.Name), zap.Error(err))
	}
}

// ReplyLimit implements api.Call.Limit. A Link may offer more than MaxPayload.
func (a *Account) ReplyLimit() (bytes int, text string) {
	return a.Link.Limit()
}

// MaxPayload implements consumer.PushSender.
func (a *Account) MaxPayload() int { return a.Link.MaxPayload() }

// NoResponders tells a requester that nobody serves its subject, as a server does. The
// caller has just checked that this node leads.
func (a *Account) NoResponders(subject, reply string) {
	h := jsapi.AppendStatusLine(nil, jsapi.StatusNoResponders)
	a.SendFenced(reply, jsapi.EndHeader(jsapi.AppendHeader(h, jsapi.HdrSubject, subject)), nil)
}

// Deliver implements consumer.Sender.
func (a *Account) Deliver(inbox string, ack []byte, subject string, header, body []byte) error {
	err := a.Link.Deliver(inbox, ack, subject, header, body)
	a.delivered.Store(true)
	return err
}

// NoteDelivery makes the next MeasureBacklog flush the link. Call it after sending a message that the pacer counts.
func (a *Account) NoteDelivery() { a.delivered.Store(true) }

// Advise publishes an advisory in the account, if anybody may listen. v points to an advisory of package jsapi;
// Advise sets its Domain.
func (a *Account) Advise(subject string, v any) {
	if !a.Link.Interest(subject, time.Time{}) {
		return
	}
	if domain := a.set.cfg.Domain; domain != "" {
		if field := reflect.Indirect(reflect.ValueOf(v)).FieldByName("Domain"); field.CanSet() {
			field.SetString(domain)
		}
	}
	b, err := json.Marshal(v)
	if err != nil {
		a.set.cfg.Logger.Error("cannot encode an advisory; dropping it", zap.Error(err))
		return
	}
	a.Send(subject, nil, b)
}

// ForwardAck publishes an ack again for the successor. Acks are idempotent.
func (a *Account) ForwardAck(m *ports.Msg) {
	reply := m.Reply
	if strings.HasPrefix(reply, "_R_.") { // reserved for the server: the ack counts, and its sender asks again
		reply = ""
	}
	if err := a.Conn.Publish(m.Subject, reply, m.Header, m.Data); err != nil {
		a.set.cfg.Logger.Warn("ack not passed to the new leader; its message will be redelivered", zap.Error(err))
	}
}
