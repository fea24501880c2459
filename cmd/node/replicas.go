package node

import (
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/replication/transport"
)

// cluster describes a group that this node leads, for stream and consumer info. A single node shows only its name.
//
// A replica is current if it replies and is close enough to the leader to be given a vote. Under load a healthy
// replica always lacks the few entries that are in flight, so a lag of zero would flicker.
func (n *Node) cluster(group uint32) *jsapi.ClusterInfo {
	g := n.host.Group(group)
	if g == nil {
		return nil
	}
	st := g.Status()
	info := &jsapi.ClusterInfo{Leader: st.Leader}
	if len(st.Members) < 2 {
		return info
	}
	info.Name = n.hub.ClusterName()
	settings := n.cfg.MembershipRules()
	for _, m := range cluster.ReplicaStates(g, st.Members, st.LastLog) {
		if m.Node == st.Leader {
			continue
		}
		info.Replicas = append(info.Replicas, jsapi.PeerInfo{
			Name: m.Node, Peer: m.Node, Active: max(m.Contact, 0), Lag: m.Behind,
			Current: m.Problem(settings) == "", Offline: n.offline(&m, settings),
		})
	}
	return info
}

// offline reports whether a replica is down. One that has yet to reply to a new leader is not, if its node is heard.
func (n *Node) offline(m *membership.Member, s membership.Settings) bool {
	if !m.Offline(s) || m.OutOfService {
		return m.OutOfService
	}
	return !slices.ContainsFunc(n.host.Transport().Peers(), func(p transport.PeerStats) bool {
		return p.NodeID == m.Node && time.Since(p.Heard) <= s.Contact
	})
}
