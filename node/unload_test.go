package node

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

func TestANodeWithLittleMemoryUnloadsIdleStreams(t *testing.T) {
	t.Parallel()
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	const groups, excess = 8, 8
	n := startNode(t, func(c *Config) { c.SegmentSize, c.DiskBallast, c.Memory, c.Groups = 2<<20, 0, 256<<20, groups })
	nc, err := nats.Connect(n.ClientURL())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	each := func(call func(ctx context.Context, name string) error) {
		g, ctx := errgroup.WithContext(t.Context())
		g.SetLimit(32)
		for i := range groups*n.cfg.SizeBuffers(ports.Config{}, 0, 0).MaxLoadedStreams + excess {
			g.Go(func() error { return call(ctx, "Q"+strconv.Itoa(i)) })
		}
		if err := g.Wait(); err != nil {
			t.Fatal(err)
		}
	}
	each(func(ctx context.Context, name string) error {
		_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: name})
		return err
	})
	poll.Until(t, func() bool {
		_, body := ask(t, n, http.MethodGet, "/metrics")
		return strings.Contains(body, "holdfast_stream_unloads_total ") &&
			!strings.Contains(body, "holdfast_stream_unloads_total 0\n")
	})
	each(func(ctx context.Context, name string) error {
		ack, err := js.Publish(ctx, name, nil)
		if err == nil && ack.Sequence != 1 {
			return errors.New(name + " did not begin with sequence 1")
		}
		return err
	})
}
