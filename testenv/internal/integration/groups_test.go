package integration

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/node"
	nodecluster "github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// Gossip, a release's data, a kill and a backup are tested in ../upgrade.
func TestMoreGroupsTakeBusyStreams(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			t.Parallel()
			c := testcluster.Start(t, nodes, testcluster.Options{Configure: func(cfg *node.Config) {
				cfg.PlacementTuning = "stable=1s,window=5s,min-rate=1"
			}})
			js := testcluster.Connect(t, c.Nodes[0].URL())
			loads := map[jetstream.Stream]*testcluster.Load{}
			for _, name := range []string{"A", "B"} {
				s, err := js.CreateStream(bounded(t), jetstream.StreamConfig{Name: name})
				if err != nil {
					t.Fatal(err)
				}
				loads[s] = testcluster.StartLoad(t, js, name)
			}
			for _, count := range []string{"0", "65", "two"} {
				err := c.Admin("n1", http.MethodPost, "/groups?count="+count, nil)
				if err == nil || !strings.Contains(err.Error(), "give a number from 1") {
					t.Errorf("the count %s: %v", count, err)
				}
			}
			poll.Until(t, func() error { return c.Admin("n1", http.MethodPost, "/groups?count=2", nil) })
			poll.For(t, "each group has one stream", func() bool {
				var a nodecluster.Availability
				return c.Admin("n1", http.MethodGet, "/availability", &a) == nil && len(a.Groups) == 3 &&
					a.Groups[1].Placement.Streams == 1 && a.Groups[2].Placement.Streams == 1
			})
			for s, load := range loads {
				count := load.Acked() + 10
				poll.Until(t, func() bool { return load.Acked() >= count })
				load.Stop()
				load.Check(t, s, count)
			}
		})
	}
}
