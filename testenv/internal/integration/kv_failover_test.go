package integration

import (
	"errors"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// Only the leader and the client's own node receive a get, so the latter must pass it on when the leader changes.
func TestKeyValueGetsOutlastLeaderChanges(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 3, testcluster.Options{Failover: true})
	conns := clients(t, c)
	kv, err := conns[0].CreateKeyValue(bounded(t), jetstream.KeyValueConfig{Bucket: "B", Replicas: 3})
	noError(t, err)
	_, err = kv.PutString(bounded(t), "key", "value")
	noError(t, err)
	var buckets []jetstream.KeyValue
	for _, js := range conns {
		kv, err := js.KeyValue(bounded(t), "B")
		noError(t, err)
		buckets = append(buckets, kv)
	}
	getThrough := func(event string, except *testenv.Node) {
		var wg sync.WaitGroup
		for i, kv := range buckets {
			if c.Nodes[i] == except {
				continue
			}
			wg.Go(func() {
				if e, err := kv.Get(bounded(t), "key"); err != nil || string(e.Value()) != "value" {
					t.Errorf("%s, node %d: got %v, %v", event, i, e, err)
				}
				_, err := conns[i].Conn().RequestWithContext(bounded(t), "$JS.API.DIRECT.GET.KV_none.$KV.none.key", nil)
				if !errors.Is(err, nats.ErrNoResponders) {
					t.Errorf("%s, node %d: a missing bucket gave %v", event, i, err)
				}
			})
		}
		wg.Wait()
	}
	getThrough("start", nil)
	poll.For(t, "the leader steps down", func() bool {
		reply, err := conns[0].Conn().RequestWithContext(bounded(t), "$JS.API.STREAM.LEADER.STEPDOWN.KV_B", nil)
		return err == nil && strings.Contains(string(reply.Data), `"success":true`)
	})
	getThrough("step-down", nil)
	s, err := conns[0].Stream(bounded(t), "KV_B")
	noError(t, err)
	old := c.Get(s.CachedInfo().Cluster.Leader)
	stop(t, old.Kill)
	getThrough("crash", old)
}
