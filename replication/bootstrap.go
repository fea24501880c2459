package replication

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/holdfast-mq/holdfast/replication/transport"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Founder is an initial voter: a member of the first configuration of every group.
type Founder struct {
	Node        string
	Incarnation string // its Host.Incarnation
}

// Bootstrap writes the first configuration of every group on this node, with founders as its voters. Each of them may
// call it, with the same list, but only one calls MintCluster. It skips groups that have a log, and fails if the node is
// Lost.
func (h *Host) Bootstrap(founders []Founder) error {
	if h.Lost() {
		return fmt.Errorf("%w: %s was corrupt, so this node already belongs to a cluster",
			record.ErrRefused, h.identity.path)
	}
	conf := raft.Configuration{}
	for _, f := range founders {
		addr := transport.Address(f.Node, f.Incarnation)
		if node, err := transport.NodeOf(addr); err != nil || node != f.Node {
			return fmt.Errorf(
				"%w: initial voter %q with incarnation %q has the server ID %q, which is not \"nodeID/incarnation\"",
				errConfig,
				f.Node,
				f.Incarnation,
				addr,
			)
		}
		conf.Servers = append(conf.Servers, raft.Server{ID: raft.ServerID(addr), Address: addr})
	}
	for _, g := range h.Groups() {
		if err := g.bootstrap(conf); err != nil {
			return fmt.Errorf("group %d: bootstrap: %w", g.id, err)
		}
		if g.isEmpty() { // Raft does not bootstrap a replica that has voted
			g.pendingBootstrap.Store(&conf)
			g.requestRestart("the replica voted in an interrupted bootstrap and lacks the first configuration")
		}
	}
	return nil
}

// bootstrap stores the first configuration of a group without any state.
func (g *Group) bootstrap(c raft.Configuration) error {
	in := g.instance.Load()
	if in == nil {
		if d := g.damage.Load(); d != nil {
			return d.err()
		}
		return fmt.Errorf("%w: no Raft instance", record.ErrClosed)
	}
	if len(in.raft.GetConfiguration().Configuration().Servers) > 0 {
		return nil // Raft validates the new configuration first, and it may name another incarnation
	}
	f := in.raft.BootstrapCluster(c)
	releaseOn(f, in.stopped)
	if err := f.Error(); err != nil && !errors.Is(err, raft.ErrCantBootstrap) {
		return err
	}
	in.electIfOnlyVoter()
	return nil
}

// writePendingBootstrap stores the configuration that Bootstrap could not pass to Raft, unless a leader has sent
// entries meanwhile. It keeps the term and the vote. No Raft instance may be running.
func (g *Group) writePendingBootstrap() error {
	conf := g.pendingBootstrap.Swap(nil)
	if last, _ := g.LastEntry(); conf == nil || last != 0 {
		return nil
	}
	entry := raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(*conf)}
	return g.replica.Load().logStore.StoreLog(&entry)
}

// BootstrapSingle creates a cluster of this node alone, unless the node already belongs to one. It returns when the
// cluster ID is stored.
func (h *Host) BootstrapSingle(ctx context.Context) error {
	if h.ClusterID() != "" {
		return nil
	}
	if err := h.Bootstrap([]Founder{{Node: h.cfg.NodeID, Incarnation: h.identity.Incarnation}}); err != nil {
		return err
	}
	return h.MintCluster(ctx)
}
