package sysreport

import (
	"cmp"
	"context"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan/quota"
	"github.com/holdfast-mq/holdfast/node/monitor"
	"github.com/holdfast-mq/holdfast/replication"
)

// Replicas are the node's own copies of the streams; see ingress.Replicas.
type Replicas interface {
	Streams(ctx context.Context, group uint32, q engine.ReportQuery) ([]engine.StreamReport, error)
	StreamsWithConsumers(ctx context.Context, group uint32, q engine.ReportQuery) ([]engine.StreamReport, error)
	Usage() quota.Usage
}

// Node holds the parts of the node that the reports use. The functions do not wait for disks or other nodes.
type Node struct {
	DataDir string
	// Leaders is used only for the groups that this node leads.
	Leaders  *monitor.Source
	Replicas Replicas
	// Describe, Group and Raft return this node's view of the server and of a group.
	Describe func() *monitor.Server
	Group    func(id uint32) *jsapi.ClusterInfo
	Raft     func(group uint32) replication.Status
	// ServerNames returns the known server names by node ID.
	ServerNames func() map[string]string
	Limits      func() *quota.Limits
	// Free returns how many more bytes the disk takes.
	Free func() int64
	// Problems lists why the node is unhealthy or does not serve.
	Problems func() []string
}

// Reports implements hub.SystemReports.
type Reports struct {
	node  *Node
	usage usageCache
}

// New returns the reports of a node.
func New(node *Node) *Reports { return &Reports{node: node} }

// forTools returns a group's description with server names, by which tools recognize a leader, in place of node IDs. It
// leaves out the replicas unless this node leads, because it knows nothing about them then.
func (r *Reports) forTools(group *jsapi.ClusterInfo, names map[string]string) *jsapi.ClusterInfo {
	out := &jsapi.ClusterInfo{Name: group.Name, Leader: cmp.Or(names[group.Leader], group.Leader)}
	if group.Leader == r.node.Leaders.Node {
		out.Replicas = slices.Clone(group.Replicas)
		for i := range out.Replicas {
			peer := &out.Replicas[i]
			peer.Name = cmp.Or(names[peer.Name], peer.Name)
		}
	}
	return out
}
