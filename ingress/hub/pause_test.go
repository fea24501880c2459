package hub

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/testenv/poll"
)

func TestOnlyTheOwnerOfAnInboxIsPaused(t *testing.T) {
	t.Parallel()
	h := start(t, Config{})
	subscriber := func(subject string) (*nats.Conn, *pausableConn) {
		nc := connect(t, h.ClientURL())
		answer(t, nc, subject, "here")
		conn := h.listener.find(nc.LocalAddr())
		if conn == nil {
			t.Fatal("the listener does not know the connection")
		}
		return nc, conn
	}
	paused := func(c *pausableConn, since time.Time) bool {
		until := c.until.Load()
		return until != nil && until.Sub(since) >= maxPause
	}
	_, monitor := subscriber("_INBOX.>")
	nc, owner := subscriber("_INBOX.a.*")
	request := func(issued int64, d time.Duration) {
		h.PauseClient(ClientPause{Account: globalAccount, Inbox: "_INBOX.a", From: "n1", Issued: issued, For: d})
	}

	began := time.Now()
	request(2, time.Hour)
	request(1, 0) // it was overtaken
	if !paused(owner, began) || paused(monitor, began) {
		t.Fatalf("paused: the owner %v, the monitor %v", paused(owner, began), paused(monitor, began))
	}
	request(3, 0)
	if paused(owner, time.Now()) {
		t.Fatal("the owner was not resumed")
	}

	const pause = 50 * time.Millisecond
	began = time.Now()
	request(4, pause)
	for range 2 { // the first can complete a read that was in progress
		if err := nc.FlushTimeout(time.Minute); err != nil {
			t.Fatal(err)
		}
	}
	if took := time.Since(began); took < pause {
		t.Errorf("the hub read from the client after %v, within its pause of %v", took, pause)
	}
	addr := nc.LocalAddr()
	nc.Close()
	poll.Within(t, testTimeout, "the closed connection is forgotten", func() bool { return h.listener.find(addr) == nil })
}
