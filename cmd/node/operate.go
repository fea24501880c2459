package node

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
)

// readiness says why this node does not serve; nothing if it does.
func (n *Node) readiness() []string {
	why := append(n.boot.WaitingFor(), n.boot.WaitingAfterRestore()...)
	if n.host.ClusterID() == "" {
		why = append(why, "not a member of a cluster yet")
	}
	if text := n.boot.Disagreement(); text != "" {
		why = append(why, text)
	}
	for _, g := range n.host.Groups() {
		st := g.Status()
		if st.Damage != nil {
			why = append(why, cluster.DescribeDamage(st.Damage))
			continue
		}
		if !st.Replicating {
			why = append(why, fmt.Sprintf("group %d has no active leader", g.ID()))
		}
	}
	for _, id := range n.view.MissingInitialVoters() {
		why = append(why, "initial voter "+id+" has not received the initial configuration yet")
	}
	why = append(why, n.front.Readiness()...)
	if text := n.state.Transition(); text != "" && (len(why) == 0 || n.state.Stopping()) {
		why = append(why, text)
	}
	if len(why) == 0 && n.awaitsLevel() {
		why = append(why, "the cluster's feature level is being raised")
	}
	if len(why) == 0 {
		n.wasReady.Store(true)
	}
	return why
}

// open says whether streams may be created: the cluster is founded, and every founder
// holds the first configuration. The list of founders is older than the cluster's id.
func (n *Node) open() bool {
	return n.host.ClusterID() != "" && len(n.view.MissingInitialVoters()) == 0 && !n.awaitsLevel() && !n.view.Restoring()
}
