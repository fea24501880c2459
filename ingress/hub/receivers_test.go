package hub

import (
	"slices"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/testenv/poll"
)

func TestReceiversCountTheMessagesOfASubscription(t *testing.T) {
	t.Parallel()
	a, b := routed(t, "a", Config{}), routed(t, "b", Config{})
	setRoutes(t, b, a.RouteAddr())
	waitRoutes(t, a, b)
	r, err := a.NewReceivers()
	if err != nil {
		t.Fatal(err)
	}
	sender := connect(t, a.ClientURL())
	for _, tc := range []struct {
		inbox, queue string
		hub          *Hub
	}{{"local", "", a}, {"queued", "q", a}, {"remote", "", b}} {
		reachable := func() bool { _, ok := r.Find("$G", tc.inbox); return ok }
		send := func() {
			if err := sender.Publish(tc.inbox, nil); err != nil || sender.Flush() != nil {
				t.Fatal("cannot publish", err)
			}
		}
		if reachable() {
			t.Fatalf("%s is reachable without a subscriber", tc.inbox)
		}
		sub, err := connect(t, tc.hub.ClientURL(), nats.Name("mailer")).QueueSubscribeSync(tc.inbox, tc.queue)
		if err != nil {
			t.Fatal(err)
		}
		poll.Within(t, testTimeout, "the subscription", reachable)
		subscription, _ := r.Find("$G", tc.inbox)
		if id, routed := r.Server(subscription); id != tc.hub.srv.ID() || routed != (tc.hub == b) {
			t.Errorf("%s comes from server %q, routed = %v", tc.inbox, id, routed)
		}
		if name := r.Name(subscription); name != map[*Hub]string{a: "mailer"}[tc.hub] {
			t.Errorf("the connection of %s has the name %q", tc.inbox, name)
		}
		send()
		send()
		if err := sub.Unsubscribe(); err != nil {
			t.Fatal(err)
		}
		poll.Within(t, testTimeout, "the end of the subscription", func() bool { return !reachable() })
		send()
		if got := r.Received(subscription); got != 2 {
			t.Errorf("%s received %d messages, want 2", tc.inbox, got)
		}
	}
}

func TestReceiversFindTheClosedClientOfAnInbox(t *testing.T) {
	t.Parallel()
	h := routed(t, "a", Config{})
	r, err := h.NewReceivers()
	if err != nil {
		t.Fatal(err)
	}
	addresses := map[string]string{}
	// The later connections come first in the server's list, so a wrong match would hide the script.
	for _, c := range []struct{ name, subject string }{
		{"script", "_INBOX.abc.*"}, {"monitor", "_INBOX.>"}, {"shorter", "_INBOX.ab"}, {"other", "_INBOX.xyz.*"},
	} {
		client := connect(t, h.ClientURL(), nats.Name(c.name), nats.Token("secret"))
		addresses[c.name] = client.LocalAddr()
		if _, err := client.SubscribeSync(c.subject); err != nil || client.Flush() != nil {
			t.Fatal("cannot subscribe", err)
		}
		client.Close()
		poll.Within(t, testTimeout, "the end of "+c.name, func() bool {
			closed, err := h.srv.Connz(&server.ConnzOptions{State: server.ConnClosed})
			return err == nil && slices.ContainsFunc(closed.Conns, func(i *server.ConnInfo) bool { return i.Name == c.name })
		})
	}
	for _, tc := range []struct{ account, inbox, name string }{
		{"$G", "_INBOX.abc.1", "script"},
		{"$G", "_INBOX.ab", "shorter"},
		{"$G", "_INBOX.new.1", ""},
		{"$G", "", ""},
		{"OTHER", "_INBOX.abc.1", ""},
	} {
		address, user, name := r.ClosedClient(tc.account, tc.inbox)
		if address != addresses[tc.name] || user != "" || name != tc.name {
			t.Errorf("inbox %q of %s belongs to %q, user %q, at %q; want %q", tc.inbox, tc.account, name, user, address, tc.name)
		}
	}
}
