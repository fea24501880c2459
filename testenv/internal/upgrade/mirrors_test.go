package upgrade

import (
	"context"
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

// writeMirrors stores messages in a log, which has a mirror, and in a work queue. A third stream has both as sources.
func (w *workload) writeMirrors(round int) {
	log := w.stream(jetstream.StreamConfig{Name: "ORIGIN", Subjects: []string{"origin"}})
	w.stream(jetstream.StreamConfig{Name: "INBOX", Subjects: []string{"inbox"}, Retention: jetstream.WorkQueuePolicy})
	if round == 0 { // the mirror begins with a gap
		must(w.t, log.DeleteMsg(bounded(w.t), w.publish(&nats.Msg{Subject: "origin"})))
	}
	w.stream(jetstream.StreamConfig{Name: "MIRROR", Mirror: &jetstream.StreamSource{Name: "ORIGIN"}})
	w.stream(jetstream.StreamConfig{Name: "SOURCED", Sources: []*jetstream.StreamSource{{Name: "ORIGIN"}, {Name: "INBOX"}}})
	checkMirrors(w.t, w.js)
}

// checkMirrors publishes to the origins of writeMirrors, and expects the copies to have every message once.
func checkMirrors(t *testing.T, js jetstream.JetStream) {
	ctx := bounded(t)
	for _, subject := range []string{"origin", "inbox", "origin"} {
		_, err := js.Publish(ctx, subject, []byte(subject))
		must(t, err)
	}
	read := func(name string) (messages []message, last uint64) {
		s, err := js.Stream(bounded(t), name)
		must(t, err)
		last = s.CachedInfo().State.LastSeq
		return readMessages(t, s, last), last
	}
	origin, _ := read("ORIGIN")
	must(t, process.Until(ctx, func() error {
		inbox, inboxLast := read("INBOX")
		mirror, _ := read("MIRROR")
		if diff := cmp.Diff(origin, mirror); diff != "" {
			return fmt.Errorf("the mirror (-origin +mirror):\n%s", diff)
		}
		sourced, _ := read("SOURCED")
		got, want := map[string]int{}, map[string]int{"origin": len(origin), "inbox": int(inboxLast)}
		for _, m := range sourced {
			got[m.Subject]++
		}
		if !cmp.Equal(got, want) || len(inbox) > 0 {
			return fmt.Errorf("sourced %v, want %v; the work queue still has %d messages", got, want, len(inbox))
		}
		return nil
	}))
}

// startCopies creates a mirror of the client's stream, and a stream that has it as its source.
func (c *client) startCopies(t *testing.T) {
	t.Helper()
	origin := &jetstream.StreamSource{Name: c.name}
	for _, cfg := range []jetstream.StreamConfig{
		{Name: c.name + "_MIRROR", Mirror: origin}, {Name: c.name + "_SOURCE", Sources: []*jetstream.StreamSource{origin}},
	} {
		poll.For(t, c.name+", creating "+cfg.Name, func(ctx context.Context) error {
			_, err := c.js.CreateStream(ctx, cfg)
			return err
		})
		c.copies = append(c.copies, cfg.Name)
	}
}

// awaitCopies waits until the copies have the acknowledged messages.
func (c *client) awaitCopies(t *testing.T) {
	t.Helper()
	want := uint64(len(c.acked.clone()))
	for _, name := range c.copies {
		poll.For(t, c.name+", waiting for "+name, func(ctx context.Context) error {
			s, err := c.js.Stream(ctx, name)
			if err == nil && s.CachedInfo().State.Msgs < want {
				err = fmt.Errorf("it has %d of %d messages", s.CachedInfo().State.Msgs, want)
			}
			return err
		})
	}
}

// checkCopies expects each acknowledged message at its original sequence, so none was lost or repeated.
func (c *client) checkCopies(t *testing.T) {
	t.Helper()
	want := c.acked.clone()
	for _, name := range c.copies {
		var read sequences
		t.Cleanup(c.consume(t, name, "reader", &read))
		poll.For(t, c.name+", reading "+name, func() error { return read.contains(want) })
	}
}
