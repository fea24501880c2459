package hub

import (
	"fmt"
	"net"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/testenv/poll"
)

func (u *uploadTurns) count() (open, waiting int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.open, len(u.waiting)
}

func TestLargeUploadsTakeTurnsAndOtherMessagesOvertake(t *testing.T) {
	t.Parallel()
	h := start(t, Config{Uploads: Uploads{HeaderLine: "Jobs: 1", Window: 1}})
	service := connect(t, h.ClientURL())
	received, err := service.SubscribeSync("work.*")
	if err != nil || service.Flush() != nil {
		t.Fatal("cannot subscribe", err)
	}
	send := func(name, jobs string, size int) {
		nc := connect(t, h.ClientURL())
		message := &nats.Msg{Subject: "work." + name, Header: nats.Header{"Jobs": {jobs}}, Data: make([]byte, size)}
		go func() { _, _ = nc.RequestMsgWithContext(t.Context(), message) }() // only its arrival matters
	}
	next := func(want string) *nats.Msg {
		t.Helper()
		m, err := received.NextMsg(testTimeout)
		if err != nil || m.Subject != "work."+want {
			t.Fatalf("got %v, %v, want %s", m, err, want)
		}
		return m
	}
	blocker, _ := h.turns.begin(1, 1)
	for i := range 2 {
		send(fmt.Sprint("large", i), "1", 2*minUpload)
		poll.Within(t, testTimeout, "a waiting upload", func() bool { _, waiting := h.turns.count(); return waiting == i+1 })
	}
	send("small", "1", minUpload/2)
	next("small")
	send("batch", "10", 2*minUpload)
	next("batch")

	h.endTurn(blocker)
	for i := range 2 {
		if err := next(fmt.Sprint("large", i)).Respond(nil); err != nil {
			t.Fatal(err)
		}
	}
	poll.Within(t, testTimeout, "the end of all turns", func() bool { open, _ := h.turns.count(); return open == 0 })
}

func TestAnUploadThatStallsLosesItsTurn(t *testing.T) {
	t.Parallel()
	h := start(t, Config{Uploads: Uploads{HeaderLine: "Jobs: 1", Window: 1}})
	blocker, _ := h.turns.begin(1, 1)
	conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", h.listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	const header = "NATS/1.0\r\nJobs: 1\r\n\r\n"
	begun := fmt.Appendf(nil, "CONNECT {\"headers\":true}\r\nHPUB work %d %d\r\n%s", len(header), 2*minUpload, header)
	go func() { _, _ = conn.Write(append(begun, make([]byte, minUpload)...)) }() // a failure ends the poll below
	poll.Within(t, testTimeout, "a waiting upload", func() bool { _, waiting := h.turns.count(); return waiting == 1 })
	h.endTurn(blocker)
	poll.Within(t, testTimeout, "the end of its turn", func() bool { open, _ := h.turns.count(); return open == 0 })
}
