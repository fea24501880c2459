package frontend

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/config"
	"github.com/holdfast-mq/holdfast/ingress/hub"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/replication/transport"
)

// groupInfo describes the replicas of a group as the JetStream API shows them.
type groupInfo struct {
	cfg  *config.Settings
	host *replication.Host
	hub  *hub.Hub
}

// ClusterInfo describes a group as its leader sees it, or as this node does if the leader does not reply.
func (f *Frontend) ClusterInfo(ctx context.Context, group uint32) *jsapi.ClusterInfo {
	return f.groups.fromLeader(ctx, group)
}

// local describes a group that this node leads, for stream and consumer info. A single node shows only its name.
//
// A replica is current if it replies and is close enough to the leader to be given a vote. Under load a healthy
// replica always lacks the few entries that are in flight, so a lag of zero would flicker.
func (i *groupInfo) local(group uint32) *jsapi.ClusterInfo {
	g := i.host.Group(group)
	if g == nil {
		return nil
	}
	st := g.Status()
	info := &jsapi.ClusterInfo{Leader: st.Leader}
	if len(st.Members) < 2 {
		return info
	}
	info.Name = i.hub.ClusterName()
	settings := i.cfg.MembershipRules()
	for _, m := range cluster.ReplicaStates(g, st.Members, st.LastLog) {
		if m.Node == st.Leader {
			continue
		}
		info.Replicas = append(info.Replicas, jsapi.PeerInfo{
			Name: m.Node, Peer: m.Node, Active: max(m.Contact, 0), Lag: m.Behind,
			Current: m.Problem(settings) == "", Offline: i.offline(&m, settings),
		})
	}
	return info
}

// offline reports whether a replica is down. One that has yet to reply to a new leader is not, if its node is heard.
func (i *groupInfo) offline(m *membership.Member, s membership.Settings) bool {
	if !m.Offline(s) || m.OutOfService {
		return m.OutOfService
	}
	return !slices.ContainsFunc(i.host.Transport().Peers(), func(p transport.PeerStats) bool {
		return p.NodeID == m.Node && time.Since(p.Heard) <= s.Contact
	})
}

// clusterInfoTimeout bounds how long a stream list waits for another leader.
const clusterInfoTimeout = time.Second

// fromLeader implements ingress.Config.LeaderCluster. If the leader does not reply, the result is this node's own
// view, in which no replica is known to be current.
func (i *groupInfo) fromLeader(ctx context.Context, group uint32) *jsapi.ClusterInfo {
	own := i.local(group)
	if own == nil || own.Leader == "" || own.Leader == i.cfg.NodeID {
		return own
	}
	ctx, cancel := context.WithTimeout(ctx, clusterInfoTimeout)
	defer cancel()
	var leaders *jsapi.ClusterInfo
	b, err := i.host.Transport().Call(ctx, own.Leader, group, cluster.CallClusterInfo, nil)
	if err != nil || json.Unmarshal(b, &leaders) != nil {
		return own
	}
	return leaders
}

// onClusterInfo answers CallClusterInfo.
func (i *groupInfo) onClusterInfo(_ context.Context, _ string, group uint32, _ []byte) ([]byte, error) {
	return json.Marshal(i.local(group))
}
