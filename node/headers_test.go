package node

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

func TestUnknownHoldfastHeadersAreStoredCountedAndLoggedOnce(t *testing.T) {
	t.Parallel()
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	core, logs := observer.New(zap.WarnLevel)
	n := startNode(t, func(c *Config) { c.SegmentSize, c.DiskBallast, c.Logger = 2<<20, 0, zap.New(core) })
	nc, err := nats.Connect(n.ClientURL())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	stream, err := js.CreateStream(t.Context(), jetstream.StreamConfig{
		Name: "S", Metadata: map[string]string{"Holdfast.min_ack": "Quorum"},
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range []string{"Holdfast-Acks", "Holdfast-Delay", "holdfast-ack"} {
		_, err := js.PublishMsg(t.Context(), &nats.Msg{Subject: "S", Header: nats.Header{key: {"None"}}})
		weak := key == "holdfast-ack"
		rejectedAsWeaker := err != nil && strings.Contains(err.Error(), "weaker")
		if (err != nil) != weak || rejectedAsWeaker != weak {
			t.Errorf("%s: %v", key, err)
		}
	}
	if msg, err := stream.GetMsg(t.Context(), 2); err != nil || msg.Header.Get("Holdfast-Delay") != "None" {
		t.Errorf("the stored message: %+v, %v", msg, err)
	}
	got := logs.FilterFieldKey("header").All()
	if len(got) != 1 || got[0].ContextMap()["stream"] != "S" || !strings.Contains(got[0].Message, "Holdfast-Ack") {
		t.Errorf("warnings: %v", got)
	}
	const metric = "holdfast_publish_unknown_headers_total 2\n"
	if _, body := ask(t, n, http.MethodGet, "/metrics"); !strings.Contains(body, metric) {
		t.Errorf("/metrics lacks %q", metric)
	}
	const warning = "Ignored Holdfast-Acks, Holdfast-Delay on 2 publishes"
	if info, err := nc.Request("$JS.API.STREAM.INFO.S", nil, time.Minute); err != nil || !strings.Contains(string(info.Data), warning) {
		t.Errorf("stream info lacks %q: %v, %v", warning, info, err)
	}
}
