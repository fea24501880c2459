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
	repairEvery = 2
	// nonVoterAfter is the age at which a replacement replica without a vote is assumed to stay a non-voter, which
	// completes its repair once the corrupt replica has been removed.
	nonVoterAfter = time.Minute
)

// noHealthyMajority is a value of Damage.Waits.
const noHealthyMajority = "the replica cannot be replaced until a leader with a healthy majority replies: " +
	"bring the other nodes back, or stop this node and use holdfast salvage"

// diskTooFullToRepair is a value of Damage.Waits.
const diskTooFullToRepair = "the disk is too full to record the corruption or to create a new replica; " +
	"the repair continues automatically when space is free"

// advanceRepair takes the next step in the replacement of a corrupt replica. Once a leader confirms that a majority is
// healthy without it, its files are quarantined, and an empty replica with a new incarnation starts in their place.
func (g *Group) advanceRepair(ctx context.Context) error {
	d := g.damage.Load()
	switch {
	case d == nil:
		return nil
	case d.Aside == "" && g.replica.Load().logStore != nil:
		if d.Waits == diskTooFullToRepair {
			return g.closeCorruptReplica() // the disk was too full for the marker
		}
		return nil // supervise has yet to close the replica
	case d.Aside == "":
		return g.quarantineAndReplace(ctx, d)
	case g.instance.Load() == nil:
		return g.startReplacement(ctx, d)
	}
	g.finishRepair(d)
	return nil
}

// quarantineAndReplace quarantines the files of a corrupt replica and starts its replacement, if the group's leader
// confirms that a majority is healthy without it.
func (g *Group) quarantineAndReplace(ctx context.Context, d *Damage) error {
	if _, err := g.host.askLeader(ctx, g.id, kindMayReplace, nil); err != nil {
		g.log.Info("the corrupt replica cannot be replaced yet", zap.Error(err))
		g.setWaitReason(d, noHealthyMajority)
		return nil
	}
	aside, err := quarantineFiles(g.cfg.FS, g.cfg.Dir, time.Now())
	if err != nil {
		return g.retryIfDiskFull(d, fmt.Errorf("group %d: %w", g.id, err))
	}
	g.log.Warn("quarantined the corrupt files; an empty replica replaces them", zap.String("aside", aside))
	now := *d
	now.Aside = aside
	g.damage.Store(&now)
	return g.startReplacement(ctx, &now)
}

// startReplacement opens an empty replica in place of the quarantined one, and starts Raft on it.
func (g *Group) startReplacement(ctx context.Context, d *Damage) error {
	if g.replica.Load().logStore == nil {
		r, err := g.openReplica("")
		if err != nil {
			return g.retryIfDiskFull(d, fmt.Errorf("group %d: %w", g.id, err))
		}
		g.replica.Store(r)
	}
	g.replacedAt = time.Now()
	g.setWaitReason(d, "the new replica is empty and is waiting to become a member")
	g.host.transport.Unquarantine(g.id)
	return g.startInstance(ctx)
}

// retryIfDiskFull returns nil if err is ENOSPC, so that advanceRepair repeats the step while the node's other groups
// continue. It returns any other error.
func (g *Group) retryIfDiskFull(d *Damage, err error) error {
	if !errors.Is(err, syscall.ENOSPC) {
		return err
	}
	if d.Waits != diskTooFullToRepair {
		g.log.Error("cannot replace a corrupt replica: the disk is full", zap.Error(err))
	}
	g.setWaitReason(d, diskTooFullToRepair)
	return nil
}

// setWaitReason publishes what the repair is waiting for in Damage.Waits.
func (g *Group) setWaitReason(d *Damage, why string) {
	if d.Waits != why {
		now := *d
		now.Waits = why
		g.damage.CompareAndSwap(d, &now)
		g.notifyChanged()
	}
}

// finishRepair clears the group's Damage once the old replica has left the configuration, and the new one is a voter or
// has stayed a non-voter for nonVoterAfter.
func (g *Group) finishRepair(d *Damage) {
	in := g.instance.Load()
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
		case s.Address == in.replica.server:
			self = s
		case node == g.host.cfg.NodeID:
			old = true
		}
	}
	switch {
	case self == nil:
		return
	case self.Suffrage == raft.Voter && !old, !old && time.Since(g.replacedAt) > nonVoterAfter:
		g.log.Info("the new replica has replaced the corrupt one", zap.String("aside", d.Aside))
		g.damage.CompareAndSwap(d, nil)
		g.notifyChanged()
	case self.Suffrage == raft.Voter:
		g.setWaitReason(d, "the corrupt replica is still in the configuration")
	default:
		g.setWaitReason(d, "the new replica is not a voter yet")
	}
}

// askLeader makes a call to the leader of a group, which this node need not hold. It tries one node after the other,
// the likely leaders first. The error is the leader's rejection or, without one, the errors of all nodes.
func (h *Host) askLeader(ctx context.Context, group uint32, kind uint8, payload []byte) (answer []byte, err error) {
	var failed []error
	for _, node := range h.leaderCandidates(group) {
		call, cancel := context.WithTimeout(ctx, 2*h.cfg.Timeouts.Heartbeat)
		answer, err := h.transport.Call(call, node, group, kind, payload)
		cancel()
		if err == nil {
			return answer, nil
		}
		failed = append(failed, fmt.Errorf("%s: %w", node, err))
		if isLeaderRejection(err) || ctx.Err() != nil {
			break
		}
	}
	return nil, mostSpecificError(failed)
}

// leaderCandidates returns all known nodes, with the likely leaders of the group first.
func (h *Host) leaderCandidates(group uint32) []string {
	likely := []string{h.recordedLeader(group)}
	if g := h.Group(group); g != nil {
		leader, _ := g.Leader()
		likely = slices.Insert(likely, 0, leader)
	}
	var out []string
	for _, node := range slices.Concat(likely, h.otherNodes(), []string{h.cfg.NodeID}) {
		if node != "" && !slices.Contains(out, node) {
			out = append(out, node)
		}
	}
	return out
}

// isLeaderRejection reports whether err came from the leader: any other node replies with record.ErrNotLeader.
func isLeaderRejection(err error) bool {
	remote, answered := errors.AsType[*transport.RemoteError](err)
	return answered && !strings.Contains(remote.Text, record.ErrNotLeader.Error())
}

// mostSpecificError returns the leader's rejection if there is one, and otherwise all the errors.
func mostSpecificError(failed []error) error {
	for _, err := range failed {
		if isLeaderRejection(err) {
			return err
		}
	}
	return errors.Join(failed...)
}

// otherNodes returns the sorted IDs of all other nodes that Config.Nodes, the transport or the node rows know.
func (h *Host) otherNodes() []string {
	var out []string
	if h.cfg.Nodes != nil {
		out = h.cfg.Nodes()
	}
	for _, p := range h.transport.Peers() {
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
func (h *Host) serveMayReplace(_ context.Context, from string, group uint32, payload []byte) ([]byte, error) {
	t := h.servedTerm(group)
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
		fresh := known && !p.OutOfService && p.Contact >= 0 && p.Contact < repairEvery*h.cfg.Timeouts.Heartbeat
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
	d, known := g.damage.Load(), len(in.raft.GetConfiguration().Configuration().Servers) > 0
	if known && (d == nil || d.Aside == "") {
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
func (h *Host) metadataUsable() bool {
	g := h.meta.group.Load()
	if g == nil {
		return true // being opened
	}
	if g.damage.Load() != nil {
		return false
	}
	in := g.instance.Load()
	return in == nil || h.ClusterID() == "" || in.isMember()
}

// endStreamGroupTerms ends the terms of all stream groups if group, which was just found corrupt, is the metadata
// group.
func (h *Host) endStreamGroupTerms(group uint32) {
	all := h.Groups()
	if group != Metadata || len(all) == 0 {
		return
	}
	for _, g := range all[1:] {
		if in := g.instance.Load(); in != nil {
			if t := in.term.Load(); t != nil {
				t.end()
			}
		}
	}
}
