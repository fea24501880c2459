package node

import (
	"context"
	"encoding/json"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// clusterInfoTimeout bounds how long a stream list waits for another leader.
const clusterInfoTimeout = time.Second

// leaderCluster implements ingress.Config.LeaderCluster. If the leader does not reply, the result is this node's own
// view, in which no replica is known to be current.
func (n *Node) leaderCluster(ctx context.Context, group uint32) *jsapi.ClusterInfo {
	own := n.cluster(group)
	if own == nil || own.Leader == "" || own.Leader == n.cfg.NodeID {
		return own
	}
	ctx, cancel := context.WithTimeout(ctx, clusterInfoTimeout)
	defer cancel()
	var leaders *jsapi.ClusterInfo
	b, err := n.host.Transport().Call(ctx, own.Leader, group, cluster.CallClusterInfo, nil)
	if err != nil || json.Unmarshal(b, &leaders) != nil {
		return own
	}
	return leaders
}

// onClusterInfo answers CallClusterInfo.
func (n *Node) onClusterInfo(_ context.Context, _ string, group uint32, _ []byte) ([]byte, error) {
	return json.Marshal(n.cluster(group))
}
