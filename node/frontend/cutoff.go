package frontend

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/node/frontend/cutoff"
	"github.com/holdfast-mq/holdfast/replication"
)

func (f *Frontend) startCutOffWatch() {
	f.cutOff = &cutoff.Watcher{
		Hub: f.Hub, Log: f.log, Action: f.cfg.CutOffAction, Problem: f.whyCutOff,
		JetStreamClients: f.Server.JetStreamClients,
	}
	f.tasks.Go(f.cutOff.Run)
}

// CutOff reports whether the node has been without its leaders for longer than an election takes.
func (f *Frontend) CutOff() bool { return f.cutOff != nil && f.cutOff.Active() }

// whyCutOff returns why this node's clients may be better served by another node, or "". As for readiness, one stream
// group is enough once groups are placed.
func (f *Frontend) whyCutOff() string {
	if f.host.ClusterID() == "" || len(f.view.Members(replication.Metadata)) < 2 {
		return "" // there is no other node
	}
	if why := f.whyUnreachable(replication.Metadata); why != "" {
		return why
	}
	placed, why := f.view.Layout().Placed, ""
	for _, group := range f.servingGroups() {
		why = f.whyUnreachable(group)
		if reachable := why == ""; reachable == placed {
			break
		}
	}
	return why
}

// whyUnreachable returns why this node's clients do not reach the leader of a group, or "".
func (f *Frontend) whyUnreachable(group uint32) string {
	leader, _ := f.view.Leader(group)
	if leader == "" {
		return fmt.Sprintf("group %d has no known leader", group)
	}
	if up, _ := f.Hub.Route(leader); !up && leader != f.cfg.NodeID {
		return fmt.Sprintf("no route to %s, the leader of group %d", leader, group)
	}
	return ""
}
