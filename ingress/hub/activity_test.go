package hub

import (
	"errors"
	"slices"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/testenv/poll"
)

func observe(t *testing.T, h *Hub, nc *nats.Conn) ClientActivity {
	t.Helper()
	if err := nc.FlushTimeout(testTimeout); err != nil {
		t.Fatal(err)
	}
	id, _ := nc.GetClientID()
	clients, err := h.ObserveClients()
	i := slices.IndexFunc(clients, func(c ClientActivity) bool { return c.ID == id })
	if err != nil || i < 0 {
		t.Fatalf("client %d is not among %+v: %v", id, clients, err)
	}
	return clients[i]
}

func TestObservingClientsChangesNoReplyAndNoPermission(t *testing.T) {
	t.Parallel()
	h := start(t, Config{ConfigFile: write(t, "nats.conf", `accounts { A { users = [
		{user: free, password: secret},
		{user: writer, password: secret, permissions: {publish: {allow: ["orders.>"]}}},
		{user: reader, password: secret, permissions: {subscribe: {deny: ["private"]}}},
	]}}`)})
	for user, want := range map[string][]string{
		"free": {"orders.new", "other"}, "writer": {"orders.new"}, "reader": {"orders.new", "other"},
	} {
		nc := connect(t, h.ClientURL(), nats.UserInfo(user, "secret"), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
		observe(t, h, nc)
		if _, err := nc.Request("orders.new", nil, testTimeout); !errors.Is(err, nats.ErrNoResponders) {
			t.Errorf("%s: a request without a subscriber: %v", user, err)
		}
		if _, err := nc.SubscribeSync("private"); err != nil {
			t.Fatal(err)
		}
		if err := nc.Publish("other", nil); err != nil {
			t.Fatal(err)
		}
		got := observe(t, h, nc)
		slices.Sort(got.Published)
		if got.Account != "A" || !slices.Equal(got.Published, want) || slices.Contains(got.Subscribed, "private") == (user == "reader") {
			t.Errorf("%s: %+v", user, got)
		}
	}
}

func TestAClientKeepsItsIdentityWhenItIsSentAway(t *testing.T) {
	t.Parallel()
	h := start(t, Config{})
	advised := make(chan struct{})
	nc := connect(t, h.ClientURL(), nats.ReconnectWait(0), nats.ReconnectJitter(0, 0),
		nats.LameDuckModeHandler(func(*nats.Conn) { close(advised) }))
	other := connect(t, h.ClientURL(), nats.Name("other"))
	before := observe(t, h, nc)
	h.AdviseClientToLeave(before.ID)
	<-advised
	h.DisconnectClient(before.ID)
	poll.For(t, "the reconnect", func() bool { return nc.Stats().Reconnects == 1 && nc.IsConnected() })
	after := observe(t, h, nc)
	if after.ID <= before.ID || after.Identity != before.Identity || after.Account != globalAccount {
		t.Errorf("before %+v, after %+v", before, after)
	}
	if observe(t, h, other).Identity == before.Identity || other.Stats().Reconnects != 0 {
		t.Error("another client has the same identity, or was disconnected")
	}
}
