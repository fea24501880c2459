package replication

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/holdfast-mq/holdfast/replication/transport"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// newReplica is the payload of kindNewReplica: it names the caller's new replica of a group.
type newReplica struct {
	Group  uint32 `json:"group"`
	Server string `json:"server"`
	// Incarnation is that of the node's data directory. It is empty while Host.Lost is true, and the node's other
	// registered replicas then stay unchanged.
	Incarnation string `json:"incarnation"`
}

// Announce tells the metadata leader about this node's replicas. It is for a node that has returned without its disk:
// its ID is registered in the cluster, but its data directory does not belong to that cluster yet. Repeat it until the
// replicas have been added to their groups.
func (h *Host) Announce(ctx context.Context) error {
	for _, g := range h.Groups() {
		if err := h.announceNew(ctx, g); err != nil {
			return err
		}
	}
	return nil
}

// announceIfInCluster is announceNew for a node that already belongs to a cluster.
func (h *Host) announceIfInCluster(ctx context.Context, g *Group) error {
	if h.ClusterID() == "" && !h.Lost() {
		return nil
	}
	return h.announceNew(ctx, g)
}

// announceNew registers a replica that is not in its group with the metadata leader, so that the group's leader adds it
// in place of the node's previous replica.
func (h *Host) announceNew(ctx context.Context, g *Group) error {
	in := g.instance.Load()
	if in == nil || in.isMember() {
		return nil
	}
	// A replica that has a configuration without itself was removed, or displaced by another process, and must stay
	// out. The exception is the replacement of a corrupt replica, which is announced until its repair is complete.
	d, hasConfiguration := g.damage.Load(), len(in.raft.GetConfiguration().Configuration().Servers) > 0
	if hasConfiguration && (d == nil || d.awaitsQuarantine()) {
		return nil
	}
	b, err := json.Marshal(newReplica{Group: g.id, Server: g.Server(), Incarnation: h.Incarnation()})
	if err != nil {
		return err
	}
	_, err = h.askLeader(ctx, Metadata, kindNewReplica, b)
	return err
}

// parseNewReplica decodes the payload of kindNewReplica, which must name a replica of the sender.
func parseNewReplica(from string, payload []byte) (newReplica, error) {
	var r newReplica
	if err := json.Unmarshal(payload, &r); err != nil {
		return r, fmt.Errorf("%w: %w", record.ErrFormat, err)
	}
	if node, err := transport.NodeOf(raft.ServerAddress(r.Server)); err != nil || node != from {
		return r, fmt.Errorf("%w: server %q does not belong to node %q", record.ErrFormat, r.Server, from)
	}
	return r, nil
}

// replyConfirmed is the reply to a call that has no result but its success. Callers do not read it.
const replyConfirmed = "\x01"

// serveNewReplica writes a node's new replica into its row.
func (h *Host) serveNewReplica(ctx context.Context, from string, _ uint32, payload []byte) ([]byte, error) {
	t := h.meta.group.Load().Term()
	if t == nil || t.Check() != nil {
		return nil, errTermOver
	}
	r, err := parseNewReplica(from, payload)
	if err != nil {
		return nil, err
	}
	for {
		row, at, err := Row[NodeRow](h.meta, NodeKey(from))
		if err != nil {
			return nil, err
		}
		// Gossip names a node's first replicas. A replacement needs a row, which a forgotten node has lost.
		if at.Version == 0 && r.Server == string(transport.Address(from, r.Incarnation)) {
			return nil, fmt.Errorf("node %q: %w", from, record.ErrNotFound)
		}
		row.ID = from
		if r.Incarnation == "" {
			r.Incarnation = row.Incarnation
		}
		if row.Servers[r.Group] == r.Server && row.Incarnation == r.Incarnation {
			return []byte(replyConfirmed), nil
		}
		if row.Servers == nil || row.Incarnation != r.Incarnation {
			// The node has a new data directory, so all its old replicas are gone, including those not yet announced.
			row.Servers = make(map[uint32]string)
		}
		row.Servers[r.Group], row.Incarnation = r.Server, r.Incarnation
		value, err := json.Marshal(row)
		if err != nil {
			return nil, err
		}
		err = h.meta.Write(ctx, []record.MetaCond{{Key: NodeKey(from), Version: at.Version}},
			[]record.MetaWrite{{Key: NodeKey(from), Value: value}})
		if !errors.Is(err, record.ErrConflict) {
			return []byte(replyConfirmed), err
		}
		if err := t.Check(); err != nil { // by now the caller may have announced a newer replica to the next leader
			return nil, err
		}
	}
}
