package node

import (
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/replication"
)

// cluster describes a group by node ids; a node alone shows only its name.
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
	info.Name = "holdfast"
	progress := make(map[string]replication.Progress)
	for _, p := range g.Progress() {
		progress[p.Server] = p
	}
	for _, m := range st.Members {
		if m.Node == st.Leader {
			continue
		}
		p := progress[m.Server]
		peer := jsapi.PeerInfo{Name: m.Node, Peer: m.Node, Active: max(p.Contact, 0)}
		peer.Lag = st.LastLog - min(p.Match, st.LastLog)
		peer.Current = peer.Lag == 0
		info.Replicas = append(info.Replicas, peer)
	}
	return info
}
