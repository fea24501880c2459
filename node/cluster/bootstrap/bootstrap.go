package bootstrap

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/node/secret"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// A Bootstrapper creates the first configuration of a cluster together with the other initial voters.
type Bootstrapper struct {
	cfg     *config.Settings
	log     *zap.Logger
	host    *replication.Host
	meta    *cluster.Meta
	peers   *cluster.Peers
	view    *cluster.View
	secured bool // there is a cluster secret
	// joinOnly is why this node must join a cluster and never takes part in a bootstrap, or "".
	joinOnly string

	proposing atomic.Bool            // this node is about to write the first configuration
	objection atomic.Pointer[string] // why another node held up the latest attempt
	mismatch  atomic.Pointer[string] // the latest result of describeGroupMismatch
	logged    string                 // the blockers logged last; used by the bootstrap loop only
}

// New returns the bootstrapper of a node. keyring is nil without a cluster secret.
func New(cfg *config.Settings, view *cluster.View, keyring *secret.Keyring) *Bootstrapper {
	return &Bootstrapper{
		cfg: cfg, log: cfg.Logger, host: view.Host, meta: view.Meta, peers: view.Peers, view: view, secured: keyring != nil,
	}
}

// JoinOnly keeps the node out of every bootstrap, for a reason that it reports while it has no cluster. It must precede
// HandleCalls.
func (b *Bootstrapper) JoinOnly(reason string) { b.joinOnly = reason }

// HandleCalls serves the calls with which nodes agree on a bootstrap.
func (b *Bootstrapper) HandleCalls() {
	t := b.host.Transport()
	t.Handle(cluster.CallIdentity, b.onIdentity)
	t.Handle(cluster.CallBegun, b.onBegun)
	t.Handle(cluster.CallGroups, b.onGroups)
	t.Handle(cluster.CallCluster, func(context.Context, string, uint32, []byte) ([]byte, error) {
		return []byte(b.host.ClusterID()), nil
	})
}

// Start begins a bootstrap if the node has no cluster and its settings call for one. It does not wait for other nodes.
func (b *Bootstrapper) Start(ctx context.Context, tasks *task.Group) error {
	switch {
	case b.host.ClusterID() != "":
	case b.host.Lost(): // it learns its cluster from the other nodes
		b.log.Warn("NODE file is corrupt; skipping bootstrap and waiting for peers")
	case b.joinOnly != "":
		tasks.Go(func(ctx context.Context) {
			task.Every(ctx, cluster.MembershipTick, func() bool {
				b.rejoinFixedPeers(ctx)
				return b.host.ClusterID() == ""
			})
		})
	case len(b.cfg.Peers) > 0:
		tasks.Go(func(ctx context.Context) { b.runBootstrap(ctx, b.votersFromPeers) })
	case b.cfg.BootstrapExpect > 1, b.cfg.BootstrapExpect == 1 && len(b.cfg.Join) > 0:
		tasks.Go(func(ctx context.Context) { b.runBootstrap(ctx, b.votersUnlessBlocked) })
	case len(b.cfg.Join) > 0: // the cluster's leader adds this node
	case b.listensFirst():
		tasks.Go(b.bootstrapUnlessClaimed)
	default:
		return b.host.BootstrapSingle(ctx)
	}
	return nil
}

// Expect returns how many nodes this one waits for. It is 0 if the NODE file was lost: the node already has a cluster.
// It is also 0 after JoinOnly. A seedless node expects only itself, which keeps its joiners from a bootstrap of their own.
func (b *Bootstrapper) Expect() int {
	if b.host.Lost() || b.joinOnly != "" {
		return 0
	}
	if b.cfg.IsSeedless() && b.view.IsOriginal() {
		return 1
	}
	return b.cfg.BootstrapExpect
}

// runBootstrap writes the first configuration of every group once the initial voters are known. Only the lowest node ID
// writes it, so that nodes with different views cannot write different ones. An interrupted bootstrap is finished by
// that node or by the metadata leader, because the first node may have returned without its files.
func (b *Bootstrapper) runBootstrap(ctx context.Context, voters func(context.Context) []replication.Founder) {
	task.Every(ctx, cluster.MembershipTick, func() bool {
		if b.host.ClusterID() != "" {
			return false
		}
		list := b.storedVoters()
		if list == nil && b.rejoinFixedPeers(ctx) {
			return true
		}
		begun := list != nil
		if begun && b.peers.SeesMember() {
			return true // the configuration is that of a running cluster, whose ID has not arrived yet
		}
		agreed := b.checkGroupCounts(b.fetchGroupCounts(ctx))
		if !begun {
			if !agreed {
				return true
			}
			list = voters(ctx)
		}
		mine := len(list) > 0 && list[0].Node == b.cfg.NodeID
		if !mine && (!begun || !b.meta.Leading()) {
			b.setObjection("")
			return true
		}
		// Set before the others are asked: of two nodes that try at once, at least one sees the other.
		b.proposing.Store(true)
		defer b.proposing.Store(false)
		if !begun && (b.othersObject(ctx, list) || !slices.Equal(list, voters(ctx))) {
			return true
		}
		if err := b.createCluster(ctx, list); err != nil && ctx.Err() == nil {
			b.log.Warn("bootstrap failed; retrying", zap.Error(err))
			return true
		}
		return false
	})
}

// rejoinFixedPeers reports whether the nodes in --peers already have a cluster. If so, this node has lost its data
// directory, and announces its new replicas instead of bootstrapping.
func (b *Bootstrapper) rejoinFixedPeers(ctx context.Context) bool {
	for id := range b.cfg.FixedPeers {
		if id == b.cfg.NodeID {
			continue
		}
		reply, err := b.view.Ask(ctx, id, cluster.CallCluster, nil)
		if err != nil || len(reply) == 0 {
			continue
		}
		if err := b.host.Announce(ctx); err != nil && ctx.Err() == nil {
			b.log.Info("this node has lost its data, and the cluster does not know its new replicas yet", zap.Error(err))
		}
		return true
	}
	return false
}

// storedVoters returns the members of the local first configuration, or nil. They come from an interrupted bootstrap by
// this node, or from another node's bootstrap whose cluster ID has not arrived yet.
func (b *Bootstrapper) storedVoters() []replication.Founder {
	var out []replication.Founder
	for _, m := range b.host.Group(replication.Metadata).Status().Members {
		_, incarnation, _ := strings.Cut(m.Server, "/")
		out = append(out, replication.Founder{Node: m.Node, Incarnation: incarnation})
	}
	slices.SortFunc(out, func(x, y replication.Founder) int { return cmp.Compare(x.Node, y.Node) })
	return out
}

// othersObject reports whether another waiting node objects to a bootstrap or does not reply. If two nodes each wrote a
// first configuration, there would be two clusters.
func (b *Bootstrapper) othersObject(ctx context.Context, voters []replication.Founder) bool {
	ids := make([]string, 0, len(voters))
	for _, f := range voters {
		ids = append(ids, f.Node)
	}
	if len(b.cfg.FixedPeers) == 0 {
		ids = append(ids, b.otherWaitingNodes()...)
	}
	slices.Sort(ids)
	for _, id := range slices.Compact(ids) {
		if id == b.cfg.NodeID {
			continue
		}
		reply, err := b.view.Ask(ctx, id, cluster.CallBegun, nil)
		var reason string
		switch {
		case err != nil:
			reason = "no answer from the Raft port of node " + id
		case string(reply) == isBlocked:
			reason = "node " + id + " cannot rule out that a cluster exists; see its log"
		case string(reply) != notBegun:
			reason = "node " + id + " has begun a bootstrap"
		default:
			continue
		}
		if b.setObjection(reason) {
			b.log.Info("bootstrap is waiting", zap.String("reason", reason), zap.Error(err))
		}
		return true
	}
	b.setObjection("")
	return false
}

// setObjection records why another node holds up the bootstrap, and reports whether the reason is new.
func (b *Bootstrapper) setObjection(reason string) bool {
	old := b.objection.Swap(&reason)
	return old == nil || *old != reason
}

// Replies to CallBegun.
const (
	hasBegun  = "begun"
	notBegun  = "not begun"
	isBlocked = "blocked"
)

func (b *Bootstrapper) onBegun(context.Context, string, uint32, []byte) ([]byte, error) {
	switch {
	case b.proposing.Load() || b.storedVoters() != nil || b.host.Lost() || b.joinOnly != "" || b.cfg.IsSeedless():
		return []byte(hasBegun), nil
	case len(b.listBlockers()) > 0:
		return []byte(isBlocked), nil
	}
	return []byte(notBegun), nil
}

func (b *Bootstrapper) createCluster(ctx context.Context, voters []replication.Founder) error {
	ids := make([]string, 0, len(voters))
	for _, f := range voters {
		ids = append(ids, f.Node)
	}
	b.log.Info("bootstrapping a cluster", zap.Strings("founders", ids))
	if err := b.host.Bootstrap(voters); err != nil {
		return err
	}
	value, err := json.Marshal(ids)
	if err != nil {
		return err
	}
	// Write the list before the cluster ID, so that no node is ready without it.
	const key = cluster.InitialVotersKey
	err = b.meta.Write(ctx, []record.MetaCond{{Key: key}}, []record.MetaWrite{{Key: key, Value: value}})
	if _, ok := b.meta.Get(key); err != nil && !ok {
		return err
	}
	if err := b.view.AdmitPeers(ctx, ids); err != nil {
		return err
	}
	if err := b.awaitGroupLeaders(ctx); err != nil {
		return err
	}
	if err := b.host.MintCluster(ctx); err != nil {
		return err
	}
	b.view.TryRaiseLevel(ctx)
	return nil
}

// groupLeaderWait is how long awaitGroupLeaders waits before the bootstrap is retried.
const groupLeaderWait = 5 * time.Second

// awaitGroupLeaders returns once every stream group has had a leader, which proves that a majority holds its first
// configuration. The cluster gets its ID only afterwards, so that any metadata leader still finishes the bootstrap if
// the only node with a group's configuration loses its files.
func (b *Bootstrapper) awaitGroupLeaders(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, groupLeaderWait)
	defer cancel()
	var err error
	task.Every(ctx, cluster.MembershipTick, func() bool {
		err = nil
		for _, g := range b.host.Groups()[1:] {
			row, _, rerr := replication.Row[replication.GroupRow](b.host.Meta(), replication.GroupKey(g.ID()))
			if rerr != nil || row.Term == 0 {
				err = errors.Join(err, rerr, fmt.Errorf("group %d: no leader yet", g.ID()))
			}
		}
		return err != nil
	})
	return err
}
