package node

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/bootstrap"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/task"
	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// join starts what makes this node a member: gossip, and, where there is no state
// anywhere, the first configuration. It does not wait for the others.
func (n *Node) join(ctx context.Context) error {
	n.boot = bootstrap.New(n.cfg, n.view, n.auth.Keyring)
	n.boot.HandleCalls()
	n.host.Transport().Handle(cluster.CallMember, n.isMember)
	n.host.Transport().Handle(cluster.CallGivenUp, n.onGivenUp)
	n.surveyor.HandleCalls()
	n.host.Transport().Handle(cluster.CallPending, n.onPending)
	n.host.Transport().Handle(cluster.CallTransfer, n.onForwardedTransfer)
	n.host.Transport().Handle(cluster.CallPhase, n.onPhase)
	n.host.Transport().Handle(cluster.CallMoved, n.onMoved)
	n.clocks.HandleCalls()
	if len(n.cfg.Peers) == 0 && n.cfg.SerfListen != "" {
		if err := n.startGossip(); err != nil {
			return err
		}
	}
	if err := n.boot.Start(ctx, n.tasks); err != nil {
		return err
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
			ClusterID: n.host.ClusterID(), NodeID: n.cfg.NodeID, Expect: n.boot.Expect(),
			RaftAddr: n.view.RaftAddr(), RouteAddr: n.hub.RouteAddr(), AdminAddr: n.cfg.AdminAddr(),
			ClientAddr: n.hub.AdvertisedClientAddr(), Version: BuildVersion(), Incarnations: n.host.Incarnation(),
			Feature: n.cfg.MaxFeatureLevel(), Level: n.view.Level(),
		},
		LookupHost: n.cfg.LookupHost, Incomplete: n.boot.MissesNodes, Forgotten: n.peers.Forgotten, Restarting: n.restarting,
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

func (n *Node) serfAddr() string {
	if n.gossip == nil {
		return ""
	}
	return n.gossip.Addr().String()
}
