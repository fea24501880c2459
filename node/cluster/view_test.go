package cluster

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/node/nodetest"
	"github.com/holdfast-mq/holdfast/replication"
)

// TestReplicaOfANode checks that gossip overrides the registry only for a live or unregistered node.
func TestReplicaOfANode(t *testing.T) {
	t.Parallel()
	cfg := nodetest.Settings(t)
	host, tasks := nodetest.Cluster(t, cfg)
	v := NewView(cfg, host, NewPeers(cfg), tasks)
	nodetest.Put(t, host, replication.NodeKey("known"), replication.NodeRow{
		ID: "known", Incarnation: "registered", Servers: map[uint32]string{0: "known/registered"},
	})
	for _, c := range []struct {
		id     string
		status discovery.Status
		want   string
	}{
		{"known", discovery.Alive, "known/gossiped"},
		{"known", discovery.Failed, "known/registered"},
		{"known", discovery.Left, "known/registered"},
		{"unknown", discovery.Alive, "unknown/gossiped"},
		{"unknown", discovery.Failed, "unknown/gossiped"},
	} {
		v.Peers.Update([]discovery.Member{{
			NodeID: c.id, Status: c.status, Tags: discovery.Tags{Incarnations: "gossiped"}, Since: time.Now(),
		}})
		if got := v.Replica(c.id, replication.Metadata); got != c.want {
			t.Errorf("%s, %v: %q, want %q", c.id, c.status, got, c.want)
		}
	}
}
