package frontend

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/conn"
	"github.com/holdfast-mq/holdfast/ingress/hub"
	"github.com/holdfast-mq/holdfast/ingress/link"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/node/frontend/origins"
)

// natsHub implements ports.Hub on the embedded server.
type natsHub struct {
	*backlogMeter

	hub       *hub.Hub
	node      string
	log       *zap.Logger
	receivers *hub.Receivers
	origins   *origins.Finder
}

func (h natsHub) Receivers() ports.Receivers { return h.receivers } //nolint:ireturn // required by the interface
func (h natsHub) Origins() ports.Origins     { return h.origins }   //nolint:ireturn // required by the interface

func (h natsHub) Subscribed(account, subject string) bool { return h.hub.Subscribed(account, subject) }

func (h natsHub) CheckSubject(subject string) error { return h.hub.CheckSubscription(subject) }

func (h natsHub) Imported(account, subject string) bool { return h.hub.Imported(account, subject) }

func (h natsHub) BehindUplink(account, subject string) bool {
	return h.hub.BehindUplink(account, subject)
}

func (h natsHub) Detached(account string) bool {
	return slices.ContainsFunc(missingUplinks(h.hub), func(u hub.Uplink) bool { return u.Account == account })
}

// Accounts implements ingress.Hub.
func (h natsHub) Accounts() []ports.Account {
	var out []ports.Account
	for _, a := range h.hub.Accounts() {
		out = append(out, ports.Account{
			Name: a.Name, JetStream: a.JetStream, Silent: h.hub.Delegates(a.Name), LongAcks: h.hub.LongAcks(a.Name),
			Uplink: h.hub.HasUplink(a.Name), Isolated: h.hub.Isolated(a.Name),
		})
	}
	return out
}

// connectTimeout bounds the first connection of an account.
const connectTimeout = 10 * time.Second

// Conn implements ingress.Hub.
func (h natsHub) Conn(account string) (ports.Conn, error) { //nolint:ireturn // required by the interface
	access, err := h.hub.Client(account)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), connectTimeout) //nolint:forbidigo // bounded here
	defer cancel()
	c, err := conn.Open(ctx, conn.Config{
		Dial: access.Dial, User: access.User, Password: access.Password,
		Name: "holdfast/" + h.node + "/" + account, Logger: h.log,
		Connected: h.exemptFunc(account, access.Exempt), CheckSubject: h.hub.CheckSubscription,
		MaxLine: readSlack * h.hub.MaxControlLine(), MaxMessage: readSlack * h.hub.MaxPayload(),
	})
	if err != nil {
		return nil, err
	}
	return clientConn{c}, nil
}

type clientConn struct{ *conn.Conn }

// Subscribe implements ingress.Conn.
func (c clientConn) Subscribe(subject string, f func(*ports.Msg)) (func(), error) {
	return c.Conn.Subscribe(subject, func(subject, reply string, header, data []byte) {
		f(&ports.Msg{Subject: subject, Reply: reply, Header: header, Data: data})
	})
}

// Link implements ingress.Hub.
func (h natsHub) Link(account string) (ports.Link, error) { //nolint:ireturn // required by the interface
	access, err := h.hub.Leaf(account)
	if err != nil {
		return nil, err
	}
	l, err := link.New(link.Config{
		Dial: access.Dial, Name: "holdfast-" + h.node + "-" + account, User: access.User, Password: access.Password,
		MaxPayload: access.MaxPayload, MaxControlLine: access.MaxControlLine, QueueGroups: true,
		Exempt:    func(id uint64) bool { return access.Exempt(id) == nil }, // if not, replies name max_payload
		MaxExempt: h.hub.MaxExempt(account), KeepExempt: h.hub.KeepExempt, CurrentMaxPayload: access.UplinkMaxPayload,
	})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background()) //nolint:forbidigo // ended by Close
	out := &leafLink{Link: l, cancel: cancel, max: access.MaxPayload, currentMax: access.UplinkMaxPayload}
	out.wg.Go(func() {
		if err := l.Run(ctx); err != nil && !errors.Is(err, context.Canceled) {
			h.log.Error("the link to the embedded NATS server has failed", zap.String("account", account), zap.Error(err))
		}
	})
	return out, nil
}

type leafLink struct {
	*link.Link
	cancel context.CancelFunc
	wg     sync.WaitGroup
	max    int
	// currentMax replaces max in an account with an uplink, where the limit can change.
	currentMax func() int
}

// Send implements ingress.Link.
func (l *leafLink) Send(m *ports.Outgoing) error {
	return l.Link.Send(link.Msg{Subject: m.Subject, Reply: m.Reply, Header: m.Header, Body: m.Body, Fenced: m.Fenced})
}

// Interest implements ingress.Link.
func (l *leafLink) Interest(subject string, since time.Time) bool {
	return l.InterestYoung(subject, since)
}

// Down implements ingress.Link.
func (l *leafLink) Down() (time.Time, bool) {
	st := l.Status()
	return st.Since, !st.Up
}

// MaxPayload implements ingress.Link.
func (l *leafLink) MaxPayload() int {
	if l.currentMax != nil {
		return l.currentMax()
	}
	return l.max
}

// closeFlushTimeout bounds how long a closing link waits for the hub to receive its buffered messages.
const closeFlushTimeout = 500 * time.Millisecond

// Close implements ingress.Link.
func (l *leafLink) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), closeFlushTimeout) //nolint:forbidigo // bounded here
	defer cancel()
	_ = l.Flush(ctx) // otherwise the last replies, such as "Server Shutdown", would be lost
	l.cancel()
	l.wg.Wait()
}

// readSlack is the factor between the hub's limits and what our client connections read: subject mappings and service
// imports lengthen a message after the hub has checked it.
const readSlack = 4

// exemptFunc returns the function that lifts the hub's client limits from a new connection.
func (h natsHub) exemptFunc(account string, lift func(id uint64) error) func(id uint64) {
	return func(id uint64) {
		if err := lift(id); err != nil {
			h.log.Warn("the limits for clients apply to Holdfast's own connection",
				zap.String("account", account), zap.Error(err))
		}
	}
}
