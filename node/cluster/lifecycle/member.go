package lifecycle

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Node holds the parts of the node that a Member uses.
type Node struct {
	// Addresses are those of the embedded NATS server.
	Addresses interface {
		AdvertisedClientAddr() string
		RouteAddr() string
	}
	// TransferAll transfers the leadership of every group that this node leads.
	TransferAll func(context.Context)
	// Ready reports whether the node serves clients.
	Ready func() bool
	// Census asks all nodes for their state.
	Census func(context.Context) *cluster.Census
}

// A Member keeps this node registered in its cluster, and handles its joining and leaving.
type Member struct {
	cfg   *config.Settings
	log   *zap.Logger
	host  *replication.Host
	meta  *cluster.Meta
	peers *cluster.Peers
	view  *cluster.View
	state *State
	node  Node
	guard *guard

	registered atomic.Bool // the registry names this process's replicas
	leaving    atomic.Bool // the node is leaving its cluster at its own request
	evacuated  atomic.Bool // Evacuate has run
	isNew      bool        // the node belonged to no cluster when it started

	leaveRequested chan struct{} // buffered
	left           chan struct{}
	closeLeft      sync.Once
}

// NewMember returns the membership of a node.
func NewMember(cfg *config.Settings, view *cluster.View, state *State, node Node) *Member {
	return &Member{
		cfg: cfg, log: cfg.Logger, host: view.Host, meta: view.Meta, peers: view.Peers, view: view, state: state, node: node,
		isNew: view.Host.ClusterID() == "", leaveRequested: make(chan struct{}, 1), left: make(chan struct{}),
		guard: &guard{
			cfg: cfg, log: cfg.Logger, host: view.Host, peers: view.Peers, view: view, fail: state.Fail, ready: node.Ready,
		},
	}
}

// HandleCalls serves the calls about the membership, phase and address of nodes.
func (m *Member) HandleCalls() {
	t := m.host.Transport()
	t.Handle(cluster.CallMember, m.onMember)
	t.Handle(cluster.CallGivenUp, m.guard.onEvicted)
	t.Handle(cluster.CallPhase, m.onPhase)
	t.Handle(cluster.CallMoved, m.onMoved)
}

// Start runs the loops that register the node, make it ready, and fail it if it must not be in the cluster.
func (m *Member) Start(tasks *task.Group) {
	for _, loop := range []func(context.Context){
		m.guard.failIfForeign, m.guard.failIfDuplicate, m.keepConnected, m.failIfRemoved, m.guard.notifyEvicted,
		m.watchLevel, m.announceAddress, m.keepRegistered, m.becomeReady, m.leaveInBackground,
		m.guard.failIfClaimed, m.inviteSeedless,
	} {
		tasks.Go(loop)
	}
}

// keepRegistered keeps this node's registry row current while it is a member of every group. It also announces the
// cluster ID in gossip and, after the loss of the NODE file, the new incarnation once that is registered.
func (m *Member) keepRegistered(ctx context.Context) {
	tagged := false
	named := !m.host.Lost()
	version := m.cfg.Version
	var last time.Time
	task.Every(ctx, cluster.FastTick, func() bool {
		if m.registered.Load() && time.Since(last) < cluster.MembershipTick { // readiness waits for the first time
			return true
		}
		last = time.Now()
		clusterID := m.host.ClusterID()
		if !tagged && m.peers.Gossip() != nil && clusterID != "" {
			err := m.setTags(func(t *discovery.Tags) { t.ClusterID = clusterID })
			tagged = err == nil
		}
		ctx, cancel := context.WithTimeout(ctx, cluster.ChangeTimeout)
		defer cancel()
		row := replication.NodeRow{
			Raft: m.view.RaftAddr(), Serf: m.serfAddr(),
			NATS: m.node.Addresses.AdvertisedClientAddr(), Route: m.node.Addresses.RouteAddr(),
			Admin: m.cfg.AdminAddr(), Version: version, Feature: m.cfg.MaxFeatureLevel(),
			Held: m.cfg.MaxFeatureLevel() < replication.FeatureLevel, Zone: m.cfg.Zone, Copies: m.cfg.Copies,
			Seedless: m.cfg.IsSeedless() && m.cfg.HasSecret(),
		}
		if err := m.host.Register(ctx, row); err != nil {
			m.log.Debug("not registered yet", zap.Error(err))
			return true
		}
		if clusterID == "" { // a new cluster accepts the row before it has its ID, and until then gossip admits any node
			return true
		}
		if !m.registered.Load() {
			m.view.TryRaiseLevel(ctx)
		}
		m.registered.Store(true)
		if !named {
			named = !m.host.Lost() && (m.peers.Gossip() == nil ||
				m.setTags(func(t *discovery.Tags) { t.Incarnations = m.host.Incarnation() }) == nil)
		}
		return true
	})
}

// watchLevel announces the cluster's feature level in gossip. It fails the node if its cluster, or the one that it is
// joining, has an unsupported level, another number of groups, or a release that cannot run beside this one.
func (m *Member) watchLevel(ctx context.Context) {
	announced := 0
	task.Every(ctx, cluster.MembershipTick, func() bool {
		level := m.view.ClusterRow().Feature // View.Level stops at the highest level that this node accepts
		if m.peers.Gossip() != nil && level > announced {
			if err := m.setTags(func(t *discovery.Tags) { t.Level = level }); err == nil {
				announced = level
			}
		}
		for _, peer := range m.peers.Members() {
			if peer.Status == discovery.Alive {
				level = max(level, peer.Tags.Level)
			}
		}
		err := cmp.Or(m.cfg.CheckLevel(level), m.cfg.CheckGroups(m.view.ClusterRow().Groups), m.view.CheckPeers(ctx))
		if err != nil {
			m.state.Fail(err)
			return false
		}
		return true
	})
}

// dialTick is how often a node dials the nodes to which it has no connection.
const dialTick = time.Second

// keepConnected keeps a connection to every other node, even if no group needs one, so that peers can detect a duplicate
// node ID, and so that a node without its data learns that it has a cluster.
func (m *Member) keepConnected(ctx context.Context) {
	m.recallAddresses()
	task.Every(ctx, dialTick, func() bool {
		ids := slices.AppendSeq(m.peers.Live(), maps.Keys(m.view.Configured()))
		m.meta.Scan(replication.NodePrefix, func(r record.MetaRow) bool {
			ids = append(ids, strings.TrimPrefix(r.Key, replication.NodePrefix))
			return true
		})
		slices.Sort(ids)
		for _, id := range slices.Compact(ids) {
			if id != m.cfg.NodeID && !m.view.Leaving(id) {
				m.host.Transport().Meet(id)
			}
		}
		return true
	})
}

// recallAddresses takes the addresses of members from the log, if the registry lacks any. The log is not applied without a
// leader.
func (m *Member) recallAddresses() {
	unknown := m.view.Configured()
	maps.DeleteFunc(unknown, func(id string, _ bool) bool {
		_, registered := m.meta.Get(replication.NodeKey(id))
		return registered || id == m.cfg.NodeID
	})
	if len(unknown) == 0 || m.peers.Gossip() == nil {
		return
	}
	stored := replication.StoredNodes(m.cfg.FileSystem(), m.cfg.DataDir)
	for id := range unknown {
		if addr := stored[id].Raft; addr != "" {
			m.peers.Remember(id, addr)
		}
	}
}

// announceAddress sends this node's Raft address to the other nodes while no leader reaches it. The address may have
// changed, and updating the registry needs a leader.
func (m *Member) announceAddress(ctx context.Context) {
	task.Every(ctx, removedTick, func() bool {
		if m.host.ClusterID() == "" || m.host.Group(replication.Metadata).Status().Replicating {
			return true
		}
		for _, id := range m.peers.Live() {
			if id == m.cfg.NodeID {
				continue
			}
			// A failed call is repeated in the next round.
			_, _ = m.view.Ask(ctx, id, cluster.CallMoved, []byte(m.view.RaftAddr()))
		}
		return true
	})
}

// onMoved records the address that a registered node reports. It is used only while no node with that ID is alive in
// gossip, so that a duplicate cannot take a live node's place.
func (m *Member) onMoved(_ context.Context, from string, _ uint32, payload []byte) ([]byte, error) {
	if !config.HasPort(string(payload)) {
		return nil, config.NewError("--raft-advertise", "is not an address: "+string(payload), "give host:port")
	}
	if _, ok := m.meta.Get(replication.NodeKey(from)); ok {
		m.peers.SetAddress(from, string(payload))
	}
	return nil, nil
}
