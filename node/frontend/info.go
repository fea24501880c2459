package frontend

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/hub"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan/quota"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/monitor"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/replication/transport"
)

// groupInfo describes the replicas of a group as the JetStream API shows them.
type groupInfo struct {
	cfg  *config.Settings
	host *replication.Host
	view *cluster.View
	hub  *hub.Hub
	gate *Gate
}

// ClusterInfo describes a group as its leader sees it, or as this node does if the leader does not reply.
func (f *Frontend) ClusterInfo(ctx context.Context, group uint32) *jsapi.ClusterInfo {
	return f.groups.DescribeFromLeader(ctx, group)
}

// DescribeGroup describes a group that this node leads, for stream and consumer info. A single node shows only its name.
//
// A replica is current if it replies and is close enough to the leader to be given a vote. Under load a healthy replica
// always lacks the few entries that are in flight, so a lag of zero would flicker.
// DescribeGroup implements ports.Cluster.
func (i *groupInfo) DescribeGroup(group uint32) *jsapi.ClusterInfo {
	g := i.host.Group(group)
	var st replication.Status
	if g != nil {
		st = g.Status()
	}
	placedWithoutLeader := st.Leader == "" && group != replication.Metadata && i.view.Layout().Placed
	if placedWithoutLeader || g == nil {
		return i.describeUnheld(group)
	}
	info := &jsapi.ClusterInfo{Leader: st.Leader}
	if len(st.Members) < 2 {
		return info
	}
	info.Name, info.RaftGroup = i.hub.ClusterName(), fmt.Sprint(group)
	stored, _ := i.gate.ledSince.Load(group)
	if since, ok := stored.(time.Time); ok && g.Term() != nil {
		info.LeaderSince = &since
	}
	settings := i.cfg.MembershipRules()
	for _, m := range cluster.ReplicaStates(g, st.Members, st.LastLog) {
		if m.Node == st.Leader {
			continue
		}
		info.Replicas = append(info.Replicas, jsapi.PeerInfo{
			Name: m.Node, Peer: m.Node, Active: max(m.Contact, 0), Lag: m.Behind,
			Current: m.Problem(settings) == "", Offline: i.isOffline(&m, settings),
		})
	}
	return info
}

// describeUnheld describes a group without using a local replica. No replica is known to be current.
func (i *groupInfo) describeUnheld(group uint32) *jsapi.ClusterInfo {
	if !i.view.Layout().Has(group) {
		return nil
	}
	info, members := new(jsapi.ClusterInfo), i.view.Members(group)
	info.Leader, _ = i.view.Leader(group)
	if len(members) < 2 {
		return info
	}
	info.Name, info.RaftGroup = i.hub.ClusterName(), fmt.Sprint(group)
	for _, m := range members {
		if m.Node != info.Leader {
			info.Replicas = append(info.Replicas, jsapi.PeerInfo{Name: m.Node, Peer: m.Node})
		}
	}
	return info
}

// isOffline reports whether a replica is down. A replica that has not replied to a new leader yet is not, if its node
// has sent a frame recently.
func (i *groupInfo) isOffline(m *membership.Member, s membership.Settings) bool {
	if !m.Offline(s) || m.OutOfService {
		return m.OutOfService
	}
	return !slices.ContainsFunc(i.host.Transport().Peers(), func(p transport.PeerStats) bool {
		return p.NodeID == m.Node && time.Since(p.Heard) <= s.Contact
	})
}

// clusterInfoTimeout bounds how long a stream list waits for another leader.
const clusterInfoTimeout = time.Second

// DescribeFromLeader implements ports.Cluster. If the leader does not reply, the result is this node's own
// view, in which no replica is known to be current.
func (i *groupInfo) DescribeFromLeader(ctx context.Context, group uint32) *jsapi.ClusterInfo {
	own := i.DescribeGroup(group)
	if own == nil || own.Leader == "" || own.Leader == i.cfg.NodeID {
		return own
	}
	ctx, cancel := context.WithTimeout(ctx, clusterInfoTimeout)
	defer cancel()
	var leaders *jsapi.ClusterInfo
	b, err := i.host.Transport().Call(ctx, own.Leader, group, cluster.CallClusterInfo, nil)
	if err != nil || json.Unmarshal(b, &leaders) != nil || leaders == nil {
		return own
	}
	return leaders
}

// onClusterInfo serves CallClusterInfo.
func (i *groupInfo) onClusterInfo(_ context.Context, _ string, group uint32, _ []byte) ([]byte, error) {
	return json.Marshal(i.DescribeGroup(group))
}

// Quotas returns the limits of the NATS configuration file, as last loaded.
func (f *Frontend) Quotas() *quota.Limits {
	q := f.Hub.Quotas()
	out := &quota.Limits{
		MaxStore: q.Server.MaxStore, MaxMemory: q.Server.MaxMemory, MaxAckPending: q.Server.MaxAckPending,
		MaxRequestBatch: q.Server.MaxRequestBatch, DefaultMaxConsumers: q.Server.DefaultMaxConsumers,
		MaxDuplicates: q.Server.DuplicateWindow, Accounts: make(map[string]jsapi.AccountLimits, len(q.Accounts)),
	}
	out.Batch.MaxPerStream, out.Batch.MaxTotal = q.Server.MaxBatchesPerStream, q.Server.MaxBatches
	out.Batch.MaxMessages, out.Batch.Timeout = q.Server.MaxBatchMessages, q.Server.BatchTimeout
	for name, a := range q.Accounts {
		out.Accounts[name] = jsapi.AccountLimits{
			MaxMemory: a.MaxMemory, MaxStore: a.MaxStore, MaxStreams: a.MaxStreams, MaxConsumers: a.MaxConsumers,
			MaxAckPending: a.MaxAckPending, MemoryMaxStreamBytes: a.MemoryMaxStreamBytes,
			StoreMaxStreamBytes: a.StoreMaxStreamBytes, MaxBytesRequired: a.MaxBytesRequired,
		}
	}
	return out
}

// serveReports returns the node's source of reports, and makes it available to the other nodes.
func (f *Frontend) serveReports() *monitor.Source {
	source := &monitor.Source{
		Node: f.cfg.NodeID, Groups: f.servingGroups, Held: f.heldGroups, Local: f.Server,
		Now: func() time.Time { return time.Unix(0, f.node.Clocks.Now()).UTC() },
		Leader: func(group uint32) string {
			id, _ := f.view.Leader(group)
			return id
		},
		Call: func(ctx context.Context, to string, group uint32, request []byte) ([]byte, error) {
			reply, err := f.host.Transport().Call(ctx, to, group, cluster.CallStreams, request)
			return reply, err
		},
	}
	serve := func(ctx context.Context, _ string, group uint32, query []byte) ([]byte, error) {
		return source.Serve(ctx, group, query)
	}
	f.host.Transport().Handle(cluster.CallStreams, serve)
	return source
}
