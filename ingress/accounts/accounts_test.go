package accounts

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"testing"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/link"
	"github.com/holdfast-mq/holdfast/ingress/ports"
)

// smallLink records the messages of at most 200 bytes, and overflows on larger ones.
type smallLink struct {
	ports.Link
	sent    []ports.Outgoing
	flushes int
}

func (l *smallLink) Send(m *ports.Outgoing) error {
	if len(m.Body) > 200 {
		return link.ErrOverflow
	}
	l.sent = append(l.sent, *m)
	return nil
}

func (l *smallLink) Flush(context.Context) error {
	l.flushes++
	return nil
}

type idleHub struct{ ports.Hub }

type noLeafnodes struct{ ports.Receivers }

func (noLeafnodes) LeafLimit(string) int { return 0 }

func (idleHub) Receivers() ports.Receivers                         { return noLeafnodes{} }
func (idleHub) Origins() ports.Origins                             { return nil }
func (idleHub) Backlog(context.Context) (int, map[string][]string) { return 0, nil }

func newAccount(domain string, a ports.Account) (*Account, *smallLink) {
	cfg := &ports.Config{Hub: idleHub{}, Domain: domain, Logger: zap.NewNop()}
	account := NewSet(cfg, nil, []ports.Account{a}, nil).Get(a.Name)
	l := new(smallLink)
	account.Link = l
	return account, l
}

func TestReplyThatOverflowsTheLinkBecomesAnError(t *testing.T) {
	t.Parallel()
	a, l := newAccount("", ports.Account{Name: "A"})
	a.Reply(&api.Call{Req: jsapi.Request{Verb: jsapi.VerbStreamInfo}}, "inbox", make([]byte, 201))
	if len(l.sent) != 1 || !bytes.Contains(l.sent[0].Body, []byte("10167")) {
		t.Errorf("sent %+v, want one error 10167", l.sent)
	}
	if got := a.Counts(); got.Requests != 1 || got.Rejected != 1 {
		t.Errorf("counts %+v, want one request, rejected", got)
	}
}

func TestBacklogFlushesOnlyLinksThatDelivered(t *testing.T) {
	t.Parallel()
	a, l := newAccount("", ports.Account{Name: "A"})
	a.NoteDelivery()
	a.set.MeasureBacklog(t.Context())
	a.set.MeasureBacklog(t.Context())
	if l.flushes != 1 {
		t.Errorf("%d flushes, want 1", l.flushes)
	}
}

func TestClustersAtBothEndsOfALinkHaveTheirOwnAcks(t *testing.T) {
	t.Parallel()
	hub, _ := newAccount("", ports.Account{Name: "A", LongAcks: true})
	leaf, _ := newAccount("", ports.Account{Name: "A", LongAcks: true, Uplink: true})
	if hub.AckPrefix() == leaf.AckPrefix() {
		t.Errorf("both use %s", hub.AckPrefix())
	}
}

func TestAckPrefix(t *testing.T) {
	t.Parallel()
	short, _ := newAccount("hub", ports.Account{Name: "A"})
	long, _ := newAccount("hub", ports.Account{Name: "A", LongAcks: true})
	other, _ := newAccount("hub", ports.Account{Name: "B", LongAcks: true})
	if got := short.AckPrefix(); got != "$JS.ACK." {
		t.Errorf("short form: %q", got)
	}
	if got := long.AckPrefix(); !strings.HasPrefix(got, "$JS.ACK.hub.") || !slices.Contains(short.AckPrefixes(), got) || got == other.AckPrefix() {
		t.Errorf("long form: %q, and %q for another account", got, other.AckPrefix())
	}
}
