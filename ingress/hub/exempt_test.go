package hub

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/conn"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

// ownClient opens the client connection of an account as a node does.
func ownClient(t *testing.T, h *Hub, account string) *conn.Conn {
	t.Helper()
	access, err := h.Client(account)
	if err != nil {
		t.Fatal(err)
	}
	c, err := conn.Open(t.Context(), conn.Config{
		Dial: access.Dial, User: access.User, Password: access.Password, Logger: zap.NewNop(), Wait: time.Millisecond,
		Connected: func(id uint64) {
			if err := access.Exempt(id); errors.Is(err, errLayout) {
				t.Error(err)
			}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// count subscribes and counts messages. Each waits until release is closed, unless that is nil.
func count(t *testing.T, c *conn.Conn, subject string, release <-chan struct{}) *atomic.Int64 {
	t.Helper()
	n := new(atomic.Int64)
	_, err := c.Subscribe(subject, func(string, string, []byte, []byte) {
		if release != nil {
			select {
			case <-release:
			case <-t.Context().Done():
			}
		}
		n.Add(1)
	})
	if err == nil {
		err = c.Flush(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func TestSubscriptionLimitsDoNotBindOurConnection(t *testing.T) {
	t.Parallel()
	const accounts = "accounts { A { users: [{user: a, password: p}]\n%s } }\n"
	for name, text := range map[string]string{
		"server":  fmt.Sprintf(accounts, "") + "max_subscriptions: 2\n",
		"account": fmt.Sprintf(accounts, "limits { max_subscriptions: 2 }"),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			path := write(t, "hub.conf", text)
			h := start(t, Config{ConfigFile: path})
			c := ownClient(t, h, "A")
			rewrite(t, path, text+"ping_max: 5")
			reload(t, h)
			for i := range 5 {
				count(t, c, fmt.Sprint("s.", i), nil)
			}
			if s := c.Status(); s.Rejections != 0 || s.Losses != 0 || !h.Subscribed("A", "s.4") {
				t.Fatalf("status %+v", s)
			}
			rewrite(t, path, text+"ping_max: 6")
			reload(t, h)
			poll.Within(t, testTimeout, "subscribed again after a reload", func() bool {
				s := c.Status()
				return s.Losses > 0 && s.Up && c.Flush(t.Context()) == nil
			})
			if s := c.Status(); s.Rejection != "" || !h.Subscribed("A", "s.4") {
				t.Fatalf("status %+v", s)
			}

			user := connect(t, h.ClientURL(), nats.UserInfo("a", "p"), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
			for i := range 3 {
				_, _ = user.SubscribeSync(fmt.Sprint("user.", i))
			}
			_ = user.Flush()
			if !h.Subscribed("A", "user.1") || h.Subscribed("A", "user.2") {
				t.Error("the limit does not bind a client")
			}
		})
	}
}

func TestBacklogPausesPublishersAndKeepsOurConnection(t *testing.T) {
	t.Parallel()
	h := start(t, Config{ConfigFile: write(t, "hub.conf", "max_pending: 4MB")})
	c := ownClient(t, h, globalAccount)
	state, _ := h.own.client(globalAccount)
	release := make(chan struct{})
	got := count(t, c, "x", release)
	user := connect(t, h.ClientURL())
	body := make([]byte, 1<<20)
	var sent int64
	publish := func(body []byte) {
		if err := user.Publish("x", body); err != nil {
			t.Fatal(err)
		}
		sent++
	}
	// The backlog shrinks once more, and the stall ends, when the reader takes the message on which it blocks.
	poll.Within(t, testTimeout, "the publisher is paused", func() bool {
		for state.backlog() <= clientBacklog {
			publish(body)
			if err := user.Flush(); err != nil {
				t.Fatal(err)
			}
		}
		state.stallIfBehind(clientBacklog) // as the reader does, which this test blocks
		publish(nil)
		return h.PublisherPauses() > 0
	})
	other := connect(t, h.ClientURL())
	answer(t, other, "other", "served")
	if reply := request(other, "other"); reply != "served" {
		t.Errorf("another client got %q", reply)
	}
	close(release)
	poll.Within(t, testTimeout, "every message arrives", func() bool { return got.Load() == sent })
	if s := c.Status(); s.Losses != 0 {
		t.Errorf("status %+v", s)
	}
}

func TestOurConnectionsDoNotCount(t *testing.T) {
	t.Parallel()
	const users = "users: [{user: a, password: p}]"
	for name, text := range map[string]string{
		"server":  "max_connections: 2\naccounts { A { " + users + " } }",
		"account": "accounts { A { " + users + ", limits { max_connections: 2, max_leafnodes: 0 } } }",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := start(t, Config{ConfigFile: write(t, "hub.conf", text)})
			ours := ownClient(t, h, "A")
			access, err := h.Leaf("A")
			if err != nil {
				t.Fatal(err)
			}
			link, err := access.Dial(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = link.Close() })
			leafHelloOn(t, link, access.User, access.Password)
			login := []nats.Option{nats.UserInfo("a", "p"), nats.NoReconnect()}
			first := connect(t, h.ClientURL(), login...)
			connect(t, h.ClientURL(), login...)
			if canConnect(h, "a", "p") {
				t.Error("a third client got in")
			}

			ours.Close()
			poll.Within(t, testTimeout, "a client takes our place", func() bool {
				nc, err := nats.Connect(h.ClientURL(), login...)
				if err == nil {
					t.Cleanup(nc.Close)
				}
				return err == nil
			})
			count(t, ownClient(t, h, "A"), "x", nil)
			if err := first.Flush(); err != nil {
				t.Errorf("the oldest client: %v", err)
			}
		})
	}
}

func TestAccountLimitsGrowWithTheCluster(t *testing.T) {
	t.Parallel()
	const text = "accounts { A { users: [{user: a, password: p}], limits { max_connections: 5, max_leafnodes: 0 } } }\n"
	path := write(t, "hub.conf", text)
	a, b := routed(t, "a", Config{ConfigFile: path}), routed(t, "b", Config{ConfigFile: path})
	setPeers(t, a, b)
	for range 2 {
		account, err := a.srv.LookupAccount("A")
		if err != nil {
			t.Fatal(err)
		}
		// Two client connections and the local link; two links.
		if got, want := limitsOf(account), (accountLimits{conns: 5 + 3, leafs: 2}); got != want {
			t.Errorf("limits %+v, want %+v", got, want)
		}
		rewrite(t, path, text+"ping_max: 5")
		reload(t, a)
	}
}

func TestSubjectLimitsAreNamed(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"max_sub_tokens: 6", "max_sub_tokens: 7\njetstream { domain: d }"} {
		_, err := Start(context.WithoutCancel(t.Context()), Config{ConfigFile: write(t, "hub.conf", text), Log: zap.NewNop()})
		if !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), "max_sub_tokens") {
			t.Errorf("%s: %v", text, err)
		}
	}
	h := start(t, Config{ConfigFile: write(t, "hub.conf", "max_sub_tokens: 7")})
	for subject, want := range map[string]string{
		"1.2.3.4.5.6.7": "<nil>", "1.2.3.4.5.6.7.8": "max_sub_tokens",
		strings.Repeat("x", 4096): "<nil>", strings.Repeat("x", 4097): "max_control_line",
	} {
		if err := h.CheckSubscription(subject); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%.20s: %v, want %s", subject, err, want)
		}
	}
}
