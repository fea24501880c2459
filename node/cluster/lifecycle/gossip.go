package lifecycle

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/cluster/bootstrap"
	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/node/peerauth"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// StartGossip joins gossip through the seeds, and keeps the peers and their stored addresses current.
func (m *Member) StartGossip(tasks *task.Group, auth *peerauth.Auth, boot *bootstrap.Bootstrapper) error {
	profile := discovery.LAN
	if m.cfg.Profile == "local" {
		profile = discovery.Local
	}
	book := openAddressBook(m.cfg.FileSystem(), m.cfg.DataDir, m.cfg.NodeID, m.log)
	if len(book.addrs) == 0 && len(m.view.Configured()) > 1 {
		book.fillFromLog()
	}
	g, err := discovery.Start(tasks.Context(), auth.SecureGossip(discovery.Config{
		NodeID: m.cfg.NodeID, BindAddr: m.cfg.SerfListen, AdvertiseAddr: m.cfg.SerfAdvertise,
		Join: m.seedAddresses(book), SnapshotPath: filepath.Join(m.cfg.DataDir, "gossip"), Profile: profile,
		Tags: discovery.Tags{
			ClusterID: m.host.ClusterID(), NodeID: m.cfg.NodeID, Expect: boot.Expect(),
			RaftAddr: m.view.RaftAddr(), RouteAddr: m.node.Addresses.RouteAddr(), AdminAddr: m.cfg.AdminAddr(),
			ClientAddr: m.node.Addresses.AdvertisedClientAddr(), Version: m.cfg.Version, Incarnations: m.host.Incarnation(),
			Feature: m.cfg.MaxFeatureLevel(), Level: m.view.Level(),
		},
		LookupHost: m.cfg.LookupHost, Incomplete: boot.MissesNodes, Forgotten: m.peers.Forgotten,
		Restarting: m.state.Restarting, Logger: m.log.Named("gossip"),
	}))
	if err != nil {
		return fmt.Errorf("gossip: %w", err)
	}
	m.peers.SetGossip(g)
	tasks.Go(func(context.Context) {
		for members := range g.Changes() {
			m.peers.Update(members)
		}
	})
	tasks.Go(func(ctx context.Context) { // separate from the loop above, which must not wait for the disk
		task.Every(ctx, cluster.FastTick, func() bool {
			book.update(m.peers.Members(), m.peers.Forgotten)
			return true
		})
	})
	return nil
}

// seedAddresses returns the gossip addresses to try: those of --join, then the stored ones, those of the voters first.
func (m *Member) seedAddresses(book *addressBook) []string {
	seeds := slices.Clone(m.cfg.Join)
	add := func(addr string) {
		if len(seeds) < discovery.MaxSeeds && !slices.Contains(seeds, addr) {
			seeds = append(seeds, addr)
		}
	}
	if m.host.ClusterID() != "" || m.host.Lost() { // an old address that never replies would hold up a bootstrap
		for _, peer := range m.host.Group(replication.Metadata).Status().Members {
			if addr, ok := book.addrs[peer.Node]; ok && peer.Voter {
				add(addr.String())
			}
		}
		for _, addr := range book.addrs {
			add(addr.String())
		}
	}
	m.meta.Scan(replication.NodePrefix, func(r record.MetaRow) bool {
		var row replication.NodeRow
		if json.Unmarshal(r.Value, &row) == nil && row.ID != m.cfg.NodeID && row.Serf != "" {
			add(row.Serf)
		}
		return true
	})
	slices.Sort(seeds)
	return slices.Compact(seeds)
}

func (m *Member) serfAddr() string {
	if m.peers.Gossip() == nil {
		return ""
	}
	return m.peers.Gossip().Addr().String()
}

// setTags changes this node's gossip tags, unless it is stopping: a broadcast that gossip can no longer finish would
// hold up the exit until it times out.
func (m *Member) setTags(change func(*discovery.Tags)) error {
	if m.state.stopping.Load() {
		return discovery.ErrStopped
	}
	return m.peers.Gossip().SetTags(change)
}
