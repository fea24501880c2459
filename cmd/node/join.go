package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/task"
	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// join starts what makes this node a member: gossip, and, where there is no state
// anywhere, the first configuration. It does not wait for the others.
func (n *Node) join(ctx context.Context) error {
	n.host.Transport().Handle(cluster.CallIdentity, n.onIdentity)
	n.host.Transport().Handle(cluster.CallMember, n.isMember)
	n.host.Transport().Handle(cluster.CallGivenUp, n.onGivenUp)
	n.host.Transport().Handle(cluster.CallBegun, n.onBegun)
	n.host.Transport().Handle(cluster.CallGroups, n.onGroups)
	n.surveyor.HandleCalls()
	n.host.Transport().Handle(cluster.CallPending, n.onPending)
	n.host.Transport().Handle(cluster.CallTransfer, n.onForwardedTransfer)
	n.host.Transport().Handle(cluster.CallPhase, n.onPhase)
	n.host.Transport().Handle(cluster.CallMoved, n.onMoved)
	n.clocks.HandleCalls()
	n.host.Transport().Handle(cluster.CallCluster, func(context.Context, string, uint32, []byte) ([]byte, error) {
		return []byte(n.host.ClusterID()), nil
	})
	if len(n.cfg.Peers) == 0 && n.cfg.SerfListen != "" {
		if err := n.startGossip(); err != nil {
			return err
		}
	}
	switch {
	case n.host.ClusterID() != "":
	case n.host.Lost(): // the others say to which cluster it belongs
		n.log.Warn("NODE file is corrupt; skipping bootstrap and waiting for peers")
	case len(n.cfg.Peers) > 0:
		n.tasks.Go(func(ctx context.Context) { n.found(ctx, n.fixedFounders) })
	case n.cfg.BootstrapExpect > 1 || n.cfg.BootstrapExpect == 1 && len(n.cfg.Join) > 0:
		n.tasks.Go(func(ctx context.Context) { n.found(ctx, n.unblockedFounders) })
	case len(n.cfg.Join) > 0: // the cluster's leader adds this node
	default:
		if err := n.host.BootstrapSingle(ctx); err != nil {
			return err
		}
	}
	n.tasks.Go(n.refuseForeign)
	n.tasks.Go(n.refuseTwin)
	n.tasks.Go(n.meet)
	n.tasks.Go(n.refuseRemoved)
	n.tasks.Go(n.tellGivenUp)
	n.tasks.Go(n.watchLevel)
	n.tasks.Go(n.tellAddress)
	n.tasks.Go(n.register)
	n.tasks.Go(n.control)
	n.tasks.Go(n.arrive)
	n.tasks.Go(n.watchLink)
	return nil
}

func (n *Node) startGossip() error {
	profile := discovery.LAN
	if n.cfg.Profile == "local" {
		profile = discovery.Local
	}
	book := openAddressBook(n.cfg.FileSystem(), n.cfg.DataDir, n.cfg.NodeID, n.log)
	if len(book.addrs) == 0 && len(n.view.Configured()) > 1 {
		book.fillFromLog()
	}
	g, err := discovery.Start(n.tasks.Context(), n.auth.SecureGossip(discovery.Config{
		NodeID: n.cfg.NodeID, BindAddr: n.cfg.SerfListen, AdvertiseAddr: n.cfg.SerfAdvertise,
		Join: n.seeds(book), SnapshotPath: filepath.Join(n.cfg.DataDir, "gossip"), Profile: profile,
		Tags: discovery.Tags{
			ClusterID: n.host.ClusterID(), NodeID: n.cfg.NodeID, Expect: n.expect(),
			RaftAddr: n.view.RaftAddr(), RouteAddr: n.hub.RouteAddr(), AdminAddr: n.cfg.AdminAddr(),
			ClientAddr: n.hub.AdvertisedClientAddr(), Version: BuildVersion(), Incarnations: n.host.Incarnation(),
			Feature: n.cfg.MaxFeatureLevel(), Level: n.view.Level(),
		},
		LookupHost: n.cfg.LookupHost, Incomplete: n.missesNodes, Forgotten: n.peers.Forgotten, Restarting: n.restarting,
		Logger: n.log.Named("gossip"),
	}))
	if err != nil {
		return fmt.Errorf("gossip: %w", err)
	}
	n.gossip = g
	n.peers.SetGossip(g)
	n.tasks.Go(func(context.Context) {
		for members := range g.Changes() {
			n.peers.Update(members)
		}
	})
	n.tasks.Go(func(ctx context.Context) { // apart from the loop above, which must not wait for the disk
		task.Every(ctx, cluster.FastTick, func() bool {
			book.update(n.peers.Members(), n.peers.Forgotten)
			return true
		})
	})
	return nil
}

// seeds returns the gossip addresses to try: those of --join, then the stored ones, those of the voters first.
func (n *Node) seeds(book *addressBook) []string {
	seeds := slices.Clone(n.cfg.Join)
	add := func(addr string) {
		if len(seeds) < discovery.MaxSeeds && !slices.Contains(seeds, addr) {
			seeds = append(seeds, addr)
		}
	}
	if n.host.ClusterID() != "" || n.host.Lost() { // an old address that never replies would hold up a bootstrap
		for _, m := range n.host.Group(replication.Metadata).Status().Members {
			if addr, ok := book.addrs[m.Node]; ok && m.Voter {
				add(addr.String())
			}
		}
		for _, addr := range book.addrs {
			add(addr.String())
		}
	}
	n.meta.Scan(replication.NodePrefix, func(r record.MetaRow) bool {
		var row replication.NodeRow
		if json.Unmarshal(r.Value, &row) == nil && row.ID != n.cfg.NodeID && row.Serf != "" {
			add(row.Serf)
		}
		return true
	})
	slices.Sort(seeds)
	return slices.Compact(seeds)
}

// expect is how many founders this node waits for: none if it is of a cluster, whichever that is.
func (n *Node) expect() int {
	if n.host.Lost() {
		return 0
	}
	return n.cfg.BootstrapExpect
}

// onIdentity answers CallIdentity. One whose replicas have other ids than its directory founds nothing.
func (n *Node) onIdentity(context.Context, string, uint32, []byte) ([]byte, error) {
	if n.host.Lost() {
		return nil, fmt.Errorf("%w: the NODE file of node %s", record.ErrDamaged, n.cfg.NodeID)
	}
	return []byte(n.host.Incarnation()), nil
}

func (n *Node) serfAddr() string {
	if n.gossip == nil {
		return ""
	}
	return n.gossip.Addr().String()
}

// found makes the first configuration of every group when the founders are known:
// the lowest node id does, and it alone, so that there is one configuration and
// not as many as there are views of the cluster. The others receive it. What was
// begun and interrupted is finished by it, or by whoever leads group 0 then: the
// one that began it may be back without its files, and is no founder then.
func (n *Node) found(ctx context.Context, founders func(context.Context) []replication.Founder) {
	task.Every(ctx, cluster.MembershipTick, func() bool {
		if n.host.ClusterID() != "" {
			return false
		}
		list := n.begun()
		if list == nil && n.comesBack(ctx) {
			return true
		}
		begun := list != nil
		if begun && n.peers.SeesMember() {
			return true // the configuration is that of a running cluster, whose id is on its way
		}
		if agreed := n.agree(n.founderGroups(ctx)); !begun {
			if !agreed {
				return true
			}
			list = founders(ctx)
		}
		mine := len(list) > 0 && list[0].Node == n.cfg.NodeID
		if !mine && (!begun || !n.meta.Leading()) {
			n.bootstrap.waitFor("")
			return true
		}
		// Set before the others are asked: of two nodes that try at once, at least one sees the other.
		n.bootstrap.proposing.Store(true)
		defer n.bootstrap.proposing.Store(false)
		if !begun && (n.othersBegan(ctx, list) || !slices.Equal(list, founders(ctx))) {
			return true
		}
		if err := n.establish(ctx, list); err != nil && ctx.Err() == nil {
			n.log.Warn("bootstrap failed; retrying", zap.Error(err))
			return true
		}
		return false
	})
}

// comesBack says whether the peers of a fixed membership have a cluster already: then
// this node has lost its data directory, founds nothing, and asks for its place.
func (n *Node) comesBack(ctx context.Context) bool {
	for id := range n.cfg.FixedPeers {
		if id == n.cfg.NodeID {
			continue
		}
		b, err := n.view.Ask(ctx, id, cluster.CallCluster, nil)
		if err != nil || len(b) == 0 {
			continue
		}
		if err := n.host.Announce(ctx); err != nil && ctx.Err() == nil {
			n.log.Info("this node has lost its data, and the cluster does not know its new replicas yet", zap.Error(err))
		}
		return true
	}
	return false
}

// begun returns the founders of a bootstrap that has begun: this node's own, which
// a stop interrupted, or another's, whose cluster id is on its way.
func (n *Node) begun() []replication.Founder {
	var out []replication.Founder
	for _, m := range n.host.Group(replication.Metadata).Status().Members {
		_, incarnation, _ := strings.Cut(m.Server, "/")
		out = append(out, replication.Founder{Node: m.Node, Incarnation: incarnation})
	}
	slices.SortFunc(out, func(a, b replication.Founder) int { return cmp.Compare(a.Node, b.Node) })
	return out
}

// othersBegan reports whether another node that waits for a cluster objects to a bootstrap, or does not answer.
// A second first configuration beside one that exists would make two clusters.
func (n *Node) othersBegan(ctx context.Context, founders []replication.Founder) bool {
	ids := make([]string, 0, len(founders))
	for _, f := range founders {
		ids = append(ids, f.Node)
	}
	if len(n.cfg.FixedPeers) == 0 {
		ids = append(ids, n.otherFounders()...)
	}
	slices.Sort(ids)
	for _, id := range slices.Compact(ids) {
		if id == n.cfg.NodeID {
			continue
		}
		b, err := n.view.Ask(ctx, id, cluster.CallBegun, nil)
		var reason string
		switch {
		case err != nil:
			reason = "no answer from the Raft port of node " + id
		case string(b) == isBlocked:
			reason = "node " + id + " cannot rule out that a cluster exists; see its log"
		case string(b) != notBegun:
			reason = "node " + id + " has begun a bootstrap"
		default:
			continue
		}
		if n.bootstrap.waitFor(reason) {
			n.log.Info("bootstrap is waiting", zap.String("reason", reason), zap.Error(err))
		}
		return true
	}
	n.bootstrap.waitFor("")
	return false
}

// Answers to CallBegun.
const (
	hasBegun  = "begun"
	notBegun  = "not begun"
	isBlocked = "blocked"
)

func (n *Node) onBegun(context.Context, string, uint32, []byte) ([]byte, error) {
	switch {
	case n.bootstrap.proposing.Load() || n.begun() != nil || n.host.Lost():
		return []byte(hasBegun), nil
	case len(n.bootstrapBlockers()) > 0:
		return []byte(isBlocked), nil
	}
	return []byte(notBegun), nil
}

func (n *Node) establish(ctx context.Context, founders []replication.Founder) error {
	ids := make([]string, 0, len(founders))
	for _, f := range founders {
		ids = append(ids, f.Node)
	}
	n.log.Info("bootstrapping a cluster", zap.Strings("founders", ids))
	if err := n.host.Bootstrap(founders); err != nil {
		return err
	}
	value, err := json.Marshal(ids)
	if err != nil {
		return err
	}
	// Before the cluster has an id, so that nobody is ready before the list is there.
	err = n.meta.Write(ctx, []record.MetaCond{{Key: cluster.InitialVotersKey}}, []record.MetaWrite{{Key: cluster.InitialVotersKey, Value: value}})
	if _, ok := n.meta.Get(cluster.InitialVotersKey); err != nil && !ok {
		return err
	}
	if err := n.formed(ctx); err != nil {
		return err
	}
	if err := n.host.MintCluster(ctx); err != nil {
		return err
	}
	n.view.TryRaiseLevel(ctx)
	return nil
}

// formWait is how long formed waits before the bootstrap is tried again.
const formWait = 5 * time.Second

// formed returns once every event group has had a leader: then a majority holds its first configuration. Before that
// the cluster has no id, so that whoever leads group 0 finishes what was begun: one that began it, gave the cluster an
// id and came back without its files might have been the only one to hold that of a group.
func (n *Node) formed(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, formWait)
	defer cancel()
	var err error
	task.Every(ctx, cluster.MembershipTick, func() bool {
		err = nil
		for _, g := range n.host.Groups()[1:] {
			row, _, rerr := replication.Row[replication.GroupRow](n.host.Meta(), replication.GroupKey(g.ID()))
			if rerr != nil || row.Term == 0 {
				err = errors.Join(err, rerr, fmt.Errorf("group %d: no leader yet", g.ID()))
			}
		}
		return err != nil
	})
	return err
}

// gossipFounders returns the founders once all expected nodes are seen, agree on
// their number, and none belongs to a cluster.
func (n *Node) gossipFounders(context.Context) []replication.Founder {
	var out []replication.Founder
	for _, m := range n.peers.Members() {
		if m.Status != discovery.Alive || m.Tags.Expect == 0 && m.Tags.ClusterID == "" {
			continue
		}
		if m.Tags.ClusterID != "" || m.Tags.Expect != n.cfg.BootstrapExpect { // whether or not it expected anybody
			return nil
		}
		out = append(out, replication.Founder{Node: m.NodeID, Incarnation: m.Tags.Incarnations})
	}
	if len(out) < n.cfg.BootstrapExpect {
		return nil
	}
	slices.SortFunc(out, func(a, b replication.Founder) int { return cmp.Compare(a.Node, b.Node) })
	return out[:n.cfg.InitialVoters(len(out))]
}

// fixedFounders asks the peers of a fixed membership who they are.
func (n *Node) fixedFounders(ctx context.Context) []replication.Founder {
	ids := make([]string, 0, len(n.cfg.FixedPeers))
	for id := range n.cfg.FixedPeers {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	ids = ids[:n.cfg.InitialVoters(len(ids))]
	if len(ids) == 0 || ids[0] != n.cfg.NodeID {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	var out []replication.Founder
	for _, id := range ids {
		b, err := n.host.Transport().Call(ctx, id, replication.Metadata, cluster.CallIdentity, nil)
		if err != nil {
			n.log.Info("bootstrap is waiting for a peer", zap.String("node", id), zap.Error(err))
			return nil
		}
		out = append(out, replication.Founder{Node: id, Incarnation: string(b)})
	}
	return out
}
