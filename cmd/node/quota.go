package node

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/ingress"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/replication"
)

// quotas returns the limits of the NATS configuration file, as last loaded.
func (n *Node) quotas() *ingress.Quotas {
	q := n.hub.Quotas()
	out := &ingress.Quotas{
		MaxStore: q.Server.MaxStore, MaxMemory: q.Server.MaxMemory, MaxAckPending: q.Server.MaxAckPending,
		MaxRequestBatch: q.Server.MaxRequestBatch, DefaultMaxConsumers: q.Server.DefaultMaxConsumers,
		MaxDuplicates: q.Server.DuplicateWindow, Accounts: make(map[string]jsapi.AccountLimits, len(q.Accounts)),
	}
	for name, a := range q.Accounts {
		out.Accounts[name] = jsapi.AccountLimits{
			MaxMemory: a.MaxMemory, MaxStore: a.MaxStore, MaxStreams: a.MaxStreams, MaxConsumers: a.MaxConsumers,
			MaxAckPending: a.MaxAckPending, MemoryMaxStreamBytes: a.MemoryMaxStreamBytes,
			StoreMaxStreamBytes: a.StoreMaxStreamBytes, MaxBytesRequired: a.MaxBytesRequired,
		}
	}
	return out
}

// apiStatsTimeout bounds how long account info waits for another node's counts.
const apiStatsTimeout = 250 * time.Millisecond

// peerAPIStats implements ingress.Config.PeerAPIStats. It runs on the metadata leader, and leaves out the nodes that
// are not in contact or do not reply.
func (n *Node) peerAPIStats(ctx context.Context, account string) jsapi.APIStats {
	ctx, cancel := context.WithTimeout(ctx, apiStatsTimeout)
	defer cancel()
	peers := make(map[string]*jsapi.APIStats)
	var calls sync.WaitGroup
	g := n.host.Group(replication.Metadata)
	for _, m := range cluster.ReplicaStates(g, g.Status().Members, 0) {
		if m.Node == n.cfg.NodeID || peers[m.Node] != nil || m.Contact < 0 || m.Contact > cluster.SurveyTimeout {
			continue
		}
		stats := new(jsapi.APIStats)
		peers[m.Node] = stats
		calls.Go(func() {
			b, err := n.host.Transport().Call(ctx, m.Node, replication.Metadata, cluster.CallAPIStats, []byte(account))
			if err == nil {
				_ = json.Unmarshal(b, stats) // an unreadable reply counts nothing
			}
		})
	}
	calls.Wait()
	var sum jsapi.APIStats
	for _, stats := range peers {
		sum.Total += stats.Total
		sum.Errors += stats.Errors
	}
	return sum
}

// onAPIStats answers CallAPIStats.
func (n *Node) onAPIStats(_ context.Context, _ string, _ uint32, account []byte) ([]byte, error) {
	return json.Marshal(n.server.APIStats(string(account)))
}
