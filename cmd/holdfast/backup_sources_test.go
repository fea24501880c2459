package main

import (
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

func TestRestoredMirrorsAndSourcesContinue(t *testing.T) {
	t.Parallel()
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	ctx, q := t.Context(), queueTest{t: t}
	connect := func(n *testenv.Node) jetstream.JetStream {
		nc := value(nats.Connect(n.URL()))(t)
		t.Cleanup(nc.Close)
		return value(jetstream.New(nc, jetstream.WithDefaultTimeout(time.Minute)))(t)
	}
	publishAndAwait := func(js jetstream.JetStream, text string, count uint64) {
		value(js.Publish(ctx, "LOG", []byte(text)))(t)
		for _, name := range []string{"COPY", "ALL"} {
			s := value(js.Stream(ctx, name))(t)
			poll.Until(t, func() bool { return value(s.Info(ctx))(t).State.Msgs >= count })
			state := s.CachedInfo().State
			if m, err := s.GetMsg(ctx, state.LastSeq); err != nil || string(m.Data) != text || state.Msgs != count {
				t.Fatalf("%s has %d messages up to %+v, %v; want %d up to %q", name, state.Msgs, m, err, count, text)
			}
		}
	}
	old := testenv.Start(t, func(c *node.Config) { c.AdminListen = "127.0.0.1:0" })
	js, origin := connect(old), &jetstream.StreamSource{Name: "LOG"}
	for _, cfg := range []jetstream.StreamConfig{
		{Name: "LOG", AllowDirect: true}, {Name: "COPY", Mirror: origin}, {Name: "ALL", Sources: []*jetstream.StreamSource{origin}},
	} {
		value(js.CreateStream(ctx, cfg))(t)
	}
	publishAndAwait(js, "before", 1)

	file, dir := filepath.Join(t.TempDir(), "backup"), t.TempDir()
	wantRun(t, shell.ExitOK, []string{"backup", file, "--admin", value(old.Running())(t).AdminURL()})
	wantRun(t, shell.ExitOK, []string{"restore", file, "--data-dir", dir, "--node-id", "r1"})
	js = connect(testenv.Start(t, func(c *node.Config) { c.NodeID, c.DataDir = "r1", dir }))
	publishAndAwait(js, "after", 2)

	q.must(js.DeleteStream(ctx, "LOG"))
	if reply, err := js.Conn().Request("$JS.API.DIRECT.GET.LOG.LOG", nil, time.Minute); err != nil || string(reply.Data) != "after" {
		t.Errorf("the restored mirror replies for its origin with %+v, %v", reply, err)
	}
}
