package conn

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/holdfast-mq/holdfast/testenv/poll"
)

func TestEverySubjectThatTheServerAcceptsArrives(t *testing.T) {
	t.Parallel()
	s := startServer(t, server.Options{MaxControlLine: 4 * MaxLine})
	c := open(t, s, func(c *Config) { c.MaxLine = 8 * MaxLine })
	raw := rawDial(t, s)
	subjects := []string{"\x01", "\x00", "\f", "\v", "\u00a0", "\u0085x", "\x7f\xff", strings.Repeat("x", 3*MaxLine)}
	var in inbox
	for _, subject := range subjects {
		if _, err := c.Subscribe(subject, in.handler); err != nil {
			t.Fatal(err)
		}
	}
	flush(t, c)
	for _, subject := range subjects {
		raw.write("PUB " + subject + " 0\r\n\r\n")
	}
	for i, m := range in.wait(t, len(subjects)) {
		if m.Subject != subjects[i] {
			t.Errorf("got %.20q, want %.20q", m.Subject, subjects[i])
		}
	}
}

func TestCheckedSubjectIsNeverSent(t *testing.T) {
	t.Parallel()
	s := startServer(t, server.Options{})
	tooLong := errors.New("too long")
	c := open(t, s, func(c *Config) { c.CheckSubject = func(string) error { return tooLong } })
	if _, err := c.Subscribe(strings.Repeat("x", 5000), nil); !errors.Is(err, ErrSubject) || !errors.Is(err, tooLong) {
		t.Errorf("got %v", err)
	}
	flush(t, c)
}

func TestRejectedSubscriptionsAreCounted(t *testing.T) {
	t.Parallel()
	s := startServer(t, server.Options{MaxSubs: 2})
	c := open(t, s, nil)
	for i := range 5 {
		if _, err := c.Subscribe(fmt.Sprint("s", i), nil); err != nil {
			t.Fatal(err)
		}
	}
	flush(t, c)
	if st := c.Status(); !st.Up || st.Rejections != 3 || st.Rejection != "maximum subscriptions exceeded" {
		t.Errorf("status %+v", st)
	}
}

func TestConnectionThatKeepsFallingIsUnstable(t *testing.T) {
	t.Parallel()
	s := startServer(t, server.Options{})
	ids := make(chan uint64, unstableLosses+1)
	c := open(t, s, func(c *Config) { c.Connected = func(id uint64) { ids <- id } })
	for i := range uint64(unstableLosses) {
		if st := c.Status(); st.Unstable {
			t.Fatalf("status %+v", st)
		}
		if err := s.DisconnectClientByID(<-ids); err != nil {
			t.Fatal(err)
		}
		poll.Within(t, testTimeout, "up again", func() bool { st := c.Status(); return st.Up && st.Losses == i+1 })
	}
	if st := c.Status(); !st.Unstable || st.Err == nil {
		t.Errorf("status %+v", st)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.st.history.unstable(time.Now().Add(unstableWindow)) {
		t.Error("still unstable after a quiet period")
	}
}
