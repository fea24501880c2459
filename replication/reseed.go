package replication

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/replication/transport"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// repairEvery, in heartbeat timeouts, is the interval of advanceRepair. It is also how recent a voter's last reply
	// must be for it to count as healthy in serveMayReplace.
	mendEvery = 2
	// nonVoterAfter is the age at which a replacement replica without a vote is assumed to stay a non-voter, which
	// completes its repair once the corrupt replica has been removed.
	followAfter = time.Minute
)

// noHealthyMajority is a value of Damage.Waits.
const noHealthyMajority = "the replica cannot be replaced until a leader with a healthy majority replies: " +
	"bring the other nodes back, or stop this node and use holdfast salvage"

// diskTooFullToRepair is a value of Damage.Waits.
const noRoomToMend = "the disk is too full to record the corruption or to create a new replica; " +
	"the repair continues automatically when space is free"

// advanceRepair takes the next step in the replacement of a corrupt replica. Once a leader confirms that a majority is
// healthy without it, its files are quarantined, and an empty replica with a new incarnation starts in their place.
func (g *Group) mend(ctx context.Context) error {
	d := g.hurt.Load()
	switch {
	case d == nil:
		return nil
	case d.Aside == "" && g.rep.Load().logs != nil:
		if d.Waits == noRoomToMend {
			return g.retreat() // the disk was too full for the marker
		}
		return nil // supervise has yet to close the replica
	case d.Aside == "":
		return g.setAside(ctx, d)
	case g.inst.Load() == nil:
		return g.takePlace(ctx, d)
	}
	g.healed(d)
	return nil
}

// quarantineAndReplace quarantines the files of a corrupt replica and starts its replacement, if the group's leader
// confirms that a majority is healthy without it.
func (g *Group) setAside(ctx context.Context, d *Damage) error {
	if _, err := g.host.ask(ctx, g.id, kindReseed, nil); err != nil {
		g.log.Info("the corrupt replica cannot be replaced yet", zap.Error(err))
		g.waits(d, noHealthyMajority)
		return nil
	}
	aside, err := setAside(g.cfg.FS, g.cfg.Dir, time.Now())
	if err != nil {
		return g.whenRoom(d, fmt.Errorf("group %d: %w", g.id, err))
	}
	g.log.Warn("quarantined the corrupt files; an empty replica replaces them", zap.String("aside", aside))
	now := *d
	now.Aside = aside
	g.hurt.Store(&now)
	return g.takePlace(ctx, &now)
}

// startReplacement opens an empty replica in place of the quarantined one, and starts Raft on it.
func (g *Group) takePlace(ctx context.Context, d *Damage) error {
	if g.rep.Load().logs == nil {
		r, err := g.openReplica("")
		if err != nil {
			return g.whenRoom(d, fmt.Errorf("group %d: %w", g.id, err))
		}
		g.rep.Store(r)
	}
	g.emptied = time.Now()
	g.waits(d, "the new replica is empty and is waiting to become a member")
	g.host.trans.Unquarantine(g.id)
	return g.create(ctx)
}

// retryIfDiskFull returns nil if err is ENOSPC, so that advanceRepair repeats the step while the node's other groups
// continue. It returns any other error.
func (g *Group) whenRoom(d *Damage, err error) error {
	if !errors.Is(err, syscall.ENOSPC) {
		return err
	}
	if d.Waits != noRoomToMend {
		g.log.Error("cannot replace a corrupt replica: the disk is full", zap.Error(err))
	}
	g.waits(d, noRoomToMend)
	return nil
}

// setWaitReason publishes what the repair is waiting for in Damage.Waits.
func (g *Group) waits(d *Damage, why string) {
	if d.Waits != why {
		now := *d
		now.Waits = why
		g.hurt.CompareAndSwap(d, &now)
		g.changed()
	}
}

// finishRepair clears the group's Damage once the old replica has left the configuration, and the new one is a voter or
// has stayed a non-voter for nonVoterAfter.
func (g *Group) healed(d *Damage) {
	in := g.inst.Load()
	if in == nil {
		return
	}
	var self *raft.Server
	old := false
	servers := in.raft.GetConfiguration().Configuration().Servers
	for i := range servers {
		s := &servers[i]
		node, _ := transport.NodeOf(s.Address)
		switch {
		case s.Address == in.rep.server:
			self = s
		case node == g.host.cfg.NodeID:
			old = true
		}
	}
	switch {
	case self == nil:
		return
	case self.Suffrage == raft.Voter && !old, !old && time.Since(g.emptied) > followAfter:
		g.log.Info("the new replica has replaced the corrupt one", zap.String("aside", d.Aside))
		g.hurt.CompareAndSwap(d, nil)
		g.changed()
	case self.Suffrage == raft.Voter:
		g.waits(d, "the corrupt replica is still in the configuration")
	default:
		g.waits(d, "the new replica is not a voter yet")
	}
}

// askLeader makes a call to the leader of a group, which this node need not hold. It tries one node after the other,
// the likely leaders first. The error is the leader's rejection or, without one, the errors of all nodes.
func (h *Host) ask(ctx context.Context, group uint32, kind uint8, payload []byte) (answer []byte, err error) {
	var failed []error
	for _, node := range h.candidates(group) {
		call, cancel := context.WithTimeout(ctx, 2*h.cfg.Timeouts.Heartbeat)
		answer, err := h.trans.Call(call, node, group, kind, payload)
		cancel()
		if err == nil {
			return answer, nil
		}
		failed = append(failed, fmt.Errorf("%s: %w", node, err))
		if ofLeader(err) || ctx.Err() != nil {
			break
		}
	}
	return nil, telling(failed)
}

// leaderCandidates returns all known nodes, with the likely leaders of the group first.
func (h *Host) candidates(group uint32) []string {
	likely := []string{h.recordedLeader(group)}
	if g := h.Group(group); g != nil {
		leader, _ := g.Leader()
		likely = slices.Insert(likely, 0, leader)
	}
	var out []string
	for _, node := range slices.Concat(likely, h.nodes(), []string{h.cfg.NodeID}) {
		if node != "" && !slices.Contains(out, node) {
			out = append(out, node)
		}
	}
	return out
}

// isLeaderRejection reports whether err came from the leader: any other node replies with record.ErrNotLeader.
func ofLeader(err error) bool {
	remote, answered := errors.AsType[*transport.RemoteError](err)
	return answered && !strings.Contains(remote.Text, record.ErrNotLeader.Error())
}

// mostSpecificError returns the leader's rejection if there is one, and otherwise all the errors.
func telling(failed []error) error {
	for _, err := range failed {
		if ofLeader(err) {
			return err
		}
	}
	return errors.Join(failed...)
}

// otherNodes returns the sorted IDs of all other nodes that Config.Nodes, the transport or the node rows know.
func (h *Host) nodes() []string {
	var out []string
	if h.cfg.Nodes != nil {
		out = h.cfg.Nodes()
	}
	for _, p := range h.trans.Peers() {
		out = append(out, p.NodeID)
	}
	if g := h.meta.group.Load(); g != nil {
		_ = g.Reader().ScanMeta(NodePrefix, func(row record.MetaRow) bool { // unreadable rows are skipped
			out = append(out, row.Key[len(NodePrefix):])
			return true
		})
	}
	slices.Sort(out)
	out = slices.Compact(out)
	return slices.DeleteFunc(out, func(id string) bool { return id == h.cfg.NodeID })
}

// serveMayReplace confirms, under the lease, that a majority of the group's voters is healthy without the calling node.
// If the payload names a replica, that replica must also be out of the group.
func (h *Host) serveReseed(_ context.Context, from string, group uint32, payload []byte) ([]byte, error) {
	t := h.term(group)
	if t == nil {
		return nil, errTermOver
	}
	g := t.Group()
	progress := make(map[string]Progress)
	for _, p := range g.Progress() {
		progress[p.Server] = p
	}
	voters, healthy := 0, 0
	for _, m := range g.Status().Members {
		if m.Server == string(payload) {
			return nil, fmt.Errorf("%w: replica %s is in the group", record.ErrRefused, payload)
		}
		if !m.Voter {
			continue
		}
		voters++
		p, known := progress[m.Server]
		fresh := known && !p.OutOfService && p.Contact >= 0 && p.Contact < mendEvery*h.cfg.Timeouts.Heartbeat
		if m.Node != from && (fresh || m.Server == g.Server()) {
			healthy++
		}
	}
	if healthy <= voters/2 {
		return nil, fmt.Errorf("%w: %d of %d voters are healthy without %s", record.ErrRefused, healthy, voters, from)
	}
	return []byte{1}, t.Check()
}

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
func (h *Host) announce(ctx context.Context, g *Group) error {
	if h.ClusterID() == "" && !h.Lost() {
		return nil
	}
	return h.announceNew(ctx, g)
}

// announceNew registers a replica that is not in its group with the metadata leader, so that the group's leader adds it
// in place of the node's previous replica.
func (h *Host) announceNew(ctx context.Context, g *Group) error {
	in := g.inst.Load()
	if in == nil || in.member() {
		return nil
	}
	// A replica that has a configuration without itself was removed, or displaced by another process, and must stay
	// out. The exception is the replacement of a corrupt replica, which is announced until its repair is complete.
	d, known := g.hurt.Load(), len(in.raft.GetConfiguration().Configuration().Servers) > 0
	if known && (d == nil || d.Aside == "") {
		return nil
	}
	b, err := json.Marshal(newReplica{Group: g.id, Server: g.Server(), Incarnation: h.Incarnation()})
	if err != nil {
		return err
	}
	_, err = h.ask(ctx, Metadata, kindReplica, b)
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

// serveReplica writes a node's new replica into its row.
func (h *Host) serveReplica(ctx context.Context, from string, _ uint32, payload []byte) ([]byte, error) {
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
			return []byte{1}, nil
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
			return []byte{1}, err
		}
		if err := t.Check(); err != nil { // by now the caller may have announced a newer replica to the next leader
			return nil, err
		}
	}
}

// metadataUsable reports whether this node's metadata replica is healthy and a member of its group. Otherwise the node
// must not lead a stream group, because the stream directory is in that replica.
func (h *Host) directory() bool {
	g := h.meta.group.Load()
	if g == nil {
		return true // being opened
	}
	if g.hurt.Load() != nil {
		return false
	}
	in := g.inst.Load()
	return in == nil || h.ClusterID() == "" || in.member()
}

// endStreamGroupTerms ends the terms of all stream groups if group, which was just found corrupt, is the metadata
// group.
func (h *Host) directoryLost(group uint32) {
	all := h.Groups()
	if group != Metadata || len(all) == 0 {
		return
	}
	for _, g := range all[1:] {
		if in := g.inst.Load(); in != nil {
			if t := in.term.Load(); t != nil {
				t.end()
			}
		}
	}
}
