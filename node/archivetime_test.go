package node

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/holdfast-mq/holdfast/ingress/accounts/trail"
	"github.com/holdfast-mq/holdfast/node/backup/shipping"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

// A node whose wall clock is an hour behind the cluster's dates everything by the cluster's. After a repair, the dates leave
// out the clock's offset.
func TestCutsEntriesAndRestoreAtFollowOneClock(t *testing.T) {
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	core, logs := observer.New(zap.InfoLevel)
	n := startNode(t, func(cfg *Config) { cfg.Logger = zap.New(core) })
	nc, err := nats.Connect(n.ClientURL())
	must(err)
	defer nc.Close()
	js, err := jetstream.New(nc)
	must(err)
	stream, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S"})
	must(err)
	lastEntry := func() time.Time {
		g := n.host.Group(1)
		e, err := g.AppliedEntry(g.Reader().Applied().Index)
		must(err)
		return time.Unix(0, e.AppendedAt)
	}
	wantOneClock := func(ahead, offset time.Duration) {
		t.Helper()
		_, err := js.Publish(t.Context(), "S", nil)
		must(err)
		published := lastEntry()
		logs.TakeAll()
		must(stream.Purge(t.Context()))
		poll.For(t, "the trail", func() bool { return logs.FilterMessage(trail.Message).Len() > 0 })
		text, _ := logs.FilterMessage(trail.Message).All()[0].ContextMap()["restore_at"].(string)
		restoreAt, err := time.Parse(time.RFC3339Nano, text)
		must(err)
		purged := lastEntry()
		request, err := http.NewRequestWithContext(t.Context(), http.MethodPost,
			n.AdminURL()+"/archive/cut", strings.NewReader("{}"))
		must(err)
		request.Close = true
		request.Header.Set("Authorization", "Bearer "+testToken)
		reply, err := http.DefaultClient.Do(request)
		must(err)
		var cut shipping.Cut
		must(json.NewDecoder(reply.Body).Decode(&cut))
		must(reply.Body.Close())
		if !published.Before(restoreAt) || !restoreAt.Before(purged) || !purged.Before(cut.Began) {
			t.Errorf("out of order: the publish %v, restore_at %v, the purge %v, the cut %v", published, restoreAt, purged, cut.Began)
		}
		for _, date := range []time.Time{published, cut.Ended} {
			if got := time.Until(date).Round(10 * time.Minute); got != ahead {
				t.Errorf("the date %v is %v ahead of the wall clock, want %v", date, got, ahead)
			}
		}
		if cut.IsWallDated() || cut.ClockOffset.Round(time.Minute) != offset {
			t.Errorf("the cut is %+v, want the offset %v", cut, offset)
		}
	}

	clock := n.host.Group(replication.Metadata).Clock()
	now, _ := clock.Now()
	clock.Observe(now+int64(time.Hour), 0)
	wantOneClock(time.Hour, 0)
	if status, body := ask(t, n, http.MethodPost, "/accept-clock/backwards"); status != http.StatusOK {
		t.Fatalf("/accept-clock/backwards: %d %s", status, body)
	}
	wantOneClock(0, time.Hour)
}
