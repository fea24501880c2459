package cases

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// Copies reach a queue group and another stream, and a TTL fires after the leader has changed.
func copiesAndTimers(t *testing.T, e *testcluster.Cluster) {
	c := connect(t, e, 0)
	workers, err := c.nc.QueueSubscribeSync("copied.>", "workers")
	if err != nil {
		t.Fatal(err)
	}
	copies := c.stream(&jetstream.StreamConfig{ // a copy keeps the TTL and rollup headers
		Name: "COPIES", Subjects: []string{"copied.>"}, AllowMsgTTL: true, AllowRollup: true,
	})
	origin := c.stream(&jetstream.StreamConfig{
		Name: "ORIGIN", Subjects: []string{"origin.>"}, SubjectDeleteMarkerTTL: time.Hour, MaxMsgsPerSubject: 1,
		RePublish: &jetstream.RePublish{Source: "origin.>", Destination: "copied.>"},
	})
	if _, err := c.js.Publish(bounded(t), "origin.a", []byte("x"), jetstream.WithMsgTTL(time.Second)); err != nil {
		t.Fatal(err)
	}
	for i, reason := range []string{"", "MaxAge"} {
		m, err := workers.NextMsgWithContext(bounded(t))
		if err != nil || m.Header.Get(nats.JSSequence) != fmt.Sprint(i+1) || m.Header.Get("Nats-Marker-Reason") != reason {
			t.Fatalf("copy %d: %+v, %v", i+1, m, err)
		}
		if i == 0 {
			move(t, e, origin)
		}
	}
	c.wantHeld(origin, 2)
	poll.Until(t, func() error {
		if last := c.state(copies).LastSeq; last != 2 {
			return fmt.Errorf("the other stream has stored %d copies, want 2", last)
		}
		return nil
	})
}
