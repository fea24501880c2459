package replication

import (
	"context"
	"errors"
	"fmt"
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
	case d.awaitsQuarantine() && !g.replica.Load().isPlaceholder():
		if d.Waits == diskTooFullToRepair {
			return g.closeCorruptReplica() // the disk was too full for the marker
		}
		return nil // supervise has yet to close the replica
	case d.awaitsQuarantine():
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
	updated := *d
	updated.Aside = aside
	g.damage.Store(&updated)
	return g.startReplacement(ctx, &updated)
}

// startReplacement opens an empty replica in place of the quarantined one, and starts Raft on it.
func (g *Group) startReplacement(ctx context.Context, d *Damage) error {
	if g.replica.Load().isPlaceholder() {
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
		updated := *d
		updated.Waits = why
		g.damage.CompareAndSwap(d, &updated)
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
	oldRemains := false
	servers := in.raft.GetConfiguration().Configuration().Servers
	for i := range servers {
		s := &servers[i]
		node, _ := transport.NodeOf(s.Address)
		switch {
		case s.Address == in.replica.server:
			self = s
		case node == g.host.cfg.NodeID:
			oldRemains = true
		}
	}
	switch {
	case self == nil:
		return
	case !oldRemains && (self.Suffrage == raft.Voter || time.Since(g.replacedAt) > nonVoterAfter):
		g.log.Info("the new replica has replaced the corrupt one", zap.String("aside", d.Aside))
		g.damage.CompareAndSwap(d, nil)
		g.notifyChanged()
	case self.Suffrage == raft.Voter:
		g.setWaitReason(d, "the corrupt replica is still in the configuration")
	default:
		g.setWaitReason(d, "the new replica is not a voter yet")
	}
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
	return []byte(replyConfirmed), t.Check()
}
