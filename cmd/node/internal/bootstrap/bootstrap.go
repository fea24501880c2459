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

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/config"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/secret"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/task"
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

	proposing atomic.Bool            // this node is about to write the first configuration
	objection atomic.Pointer[string] // why another node held up the latest attempt
	discord   atomic.Pointer[string] // how the initial voters differ, empty if they do not; see agree
	logged    string                 // the blockers logged last; used by the bootstrap loop only
}

// New returns the bootstrapper of a node. keyring is nil without a cluster secret.
func New(cfg *config.Settings, view *cluster.View, keyring *secret.Keyring) *Bootstrapper {
	return &Bootstrapper{
		cfg: cfg, log: cfg.Logger, host: view.Host, meta: view.Meta, peers: view.Peers, view: view, secured: keyring != nil,
	}
}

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
	case b.host.Lost(): // the others say to which cluster it belongs
		b.log.Warn("NODE file is corrupt; skipping bootstrap and waiting for peers")
	case len(b.cfg.Peers) > 0:
		tasks.Go(func(ctx context.Context) { b.found(ctx, b.fixedFounders) })
	case b.cfg.BootstrapExpect > 1 || b.cfg.BootstrapExpect == 1 && len(b.cfg.Join) > 0:
		tasks.Go(func(ctx context.Context) { b.found(ctx, b.unblockedFounders) })
	case len(b.cfg.Join) > 0: // the cluster's leader adds this node
	default:
		return b.host.BootstrapSingle(ctx)
	}
	return nil
}

// Expect is how many founders this node waits for: none if it is of a cluster, whichever that is.
func (b *Bootstrapper) Expect() int {
	if b.host.Lost() {
		return 0
	}
	return b.cfg.BootstrapExpect
}

// found makes the first configuration of every group when the founders are known:
// the lowest node id does, and it alone, so that there is one configuration and
// not as many as there are views of the cluster. The others receive it. What was
// begun and interrupted is finished by it, or by whoever leads group 0 then: the
// one that began it may be back without its files, and is no founder then.
func (b *Bootstrapper) found(ctx context.Context, founders func(context.Context) []replication.Founder) {
	task.Every(ctx, cluster.MembershipTick, func() bool {
		if b.host.ClusterID() != "" {
			return false
		}
		list := b.begun()
		if list == nil && b.comesBack(ctx) {
			return true
		}
		begun := list != nil
		if begun && b.peers.SeesMember() {
			return true // the configuration is that of a running cluster, whose id is on its way
		}
		if agreed := b.agree(b.founderGroups(ctx)); !begun {
			if !agreed {
				return true
			}
			list = founders(ctx)
		}
		mine := len(list) > 0 && list[0].Node == b.cfg.NodeID
		if !mine && (!begun || !b.meta.Leading()) {
			b.waitFor("")
			return true
		}
		// Set before the others are asked: of two nodes that try at once, at least one sees the other.
		b.proposing.Store(true)
		defer b.proposing.Store(false)
		if !begun && (b.othersBegan(ctx, list) || !slices.Equal(list, founders(ctx))) {
			return true
		}
		if err := b.establish(ctx, list); err != nil && ctx.Err() == nil {
			b.log.Warn("bootstrap failed; retrying", zap.Error(err))
			return true
		}
		return false
	})
}

// comesBack says whether the peers of a fixed membership have a cluster already: then
// this node has lost its data directory, founds nothing, and asks for its place.
func (b *Bootstrapper) comesBack(ctx context.Context) bool {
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

// begun returns the founders of a bootstrap that has begun: this node's own, which
// a stop interrupted, or another's, whose cluster id is on its way.
func (b *Bootstrapper) begun() []replication.Founder {
	var out []replication.Founder
	for _, m := range b.host.Group(replication.Metadata).Status().Members {
		_, incarnation, _ := strings.Cut(m.Server, "/")
		out = append(out, replication.Founder{Node: m.Node, Incarnation: incarnation})
	}
	slices.SortFunc(out, func(a, reply replication.Founder) int { return cmp.Compare(a.Node, reply.Node) })
	return out
}

// othersBegan reports whether another node that waits for a cluster objects to a bootstrap, or does not answer.
// A second first configuration beside one that exists would make two clusters.
func (b *Bootstrapper) othersBegan(ctx context.Context, founders []replication.Founder) bool {
	ids := make([]string, 0, len(founders))
	for _, f := range founders {
		ids = append(ids, f.Node)
	}
	if len(b.cfg.FixedPeers) == 0 {
		ids = append(ids, b.otherFounders()...)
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
		if b.waitFor(reason) {
			b.log.Info("bootstrap is waiting", zap.String("reason", reason), zap.Error(err))
		}
		return true
	}
	b.waitFor("")
	return false
}

// waitFor records why another node holds up the bootstrap, and reports whether the reason is new.
func (b *Bootstrapper) waitFor(reason string) bool {
	old := b.objection.Swap(&reason)
	return old == nil || *old != reason
}

// Answers to CallBegun.
const (
	hasBegun  = "begun"
	notBegun  = "not begun"
	isBlocked = "blocked"
)

func (b *Bootstrapper) onBegun(context.Context, string, uint32, []byte) ([]byte, error) {
	switch {
	case b.proposing.Load() || b.begun() != nil || b.host.Lost():
		return []byte(hasBegun), nil
	case len(b.blockers()) > 0:
		return []byte(isBlocked), nil
	}
	return []byte(notBegun), nil
}

func (b *Bootstrapper) establish(ctx context.Context, founders []replication.Founder) error {
	ids := make([]string, 0, len(founders))
	for _, f := range founders {
		ids = append(ids, f.Node)
	}
	b.log.Info("bootstrapping a cluster", zap.Strings("founders", ids))
	if err := b.host.Bootstrap(founders); err != nil {
		return err
	}
	value, err := json.Marshal(ids)
	if err != nil {
		return err
	}
	// Before the cluster has an id, so that nobody is ready before the list is there.
	err = b.meta.Write(ctx, []record.MetaCond{{Key: cluster.InitialVotersKey}}, []record.MetaWrite{{Key: cluster.InitialVotersKey, Value: value}})
	if _, ok := b.meta.Get(cluster.InitialVotersKey); err != nil && !ok {
		return err
	}
	if err := b.formed(ctx); err != nil {
		return err
	}
	if err := b.host.MintCluster(ctx); err != nil {
		return err
	}
	b.view.TryRaiseLevel(ctx)
	return nil
}

// formWait is how long formed waits before the bootstrap is tried again.
const formWait = 5 * time.Second

// formed returns once every event group has had a leader: then a majority holds its first configuration. Before that
// the cluster has no id, so that whoever leads group 0 finishes what was begun: one that began it, gave the cluster an
// id and came back without its files might have been the only one to hold that of a group.
func (b *Bootstrapper) formed(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, formWait)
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
