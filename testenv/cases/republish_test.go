package cases

import (
	"fmt"
	"os"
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

// TestAMillionMessagesExpireAtOnce logs how long that takes, and how long a publish waits meanwhile.
func TestAMillionMessagesExpireAtOnce(t *testing.T) {
	if os.Getenv("SOAK") == "" {
		t.Skip("takes a minute; set SOAK=1")
	}
	const total = 1_000_000
	c := connect(t, testcluster.Start(t, 1, testcluster.Options{}), 0)
	s := c.stream(&jetstream.StreamConfig{Name: "MANY", Subjects: []string{"many.>"}, AllowMsgTTL: true})
	due := time.Now().Add(30 * time.Second)
	for i := range total {
		m := nats.NewMsg(fmt.Sprint("many.", i))
		m.Header.Set(jetstream.MsgTTLHeader, max(time.Until(due), time.Second).String())
		if _, err := c.js.PublishMsgAsync(m, jetstream.WithStallWait(time.Minute)); err != nil {
			t.Fatal(err)
		}
	}
	<-c.js.PublishAsyncComplete()
	t.Logf("%d messages are stored %v before they are due", c.state(s).Msgs, time.Until(due))
	<-time.After(time.Until(due) - time.Second)
	var slowest time.Duration
	began, plain := time.Now(), uint64(0)
	for c.state(s).Msgs > plain {
		if time.Since(began) > 10*time.Minute {
			t.Fatalf("%d messages have not expired", c.state(s).Msgs-plain)
		}
		sent := time.Now()
		c.publish("many.plain", "x")
		slowest, plain = max(slowest, time.Since(sent)), plain+1
	}
	t.Logf("expired in %v; the slowest of %d publishes took %v", time.Since(began), plain, slowest)
}
