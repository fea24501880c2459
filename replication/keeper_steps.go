package replication

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// This file executes the steps that keeper.nextStep (keeper.go) chooses: it creates, registers, bootstraps and deletes
// replicas.

// errWaiting marks a step that must wait for other nodes.
var errWaiting = errors.New("waiting")

func waitingFor(what string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w for %s: %w", errWaiting, what, err)
}

// runStep takes the next step for a group. It decides again, because the round's situation may predate the previous step.
func (k *keeper) runStep(ctx context.Context, id uint32) error {
	_, next, err := k.decideStep(id)
	switch {
	case err != nil || next == stepNone:
		return err
	case next == stepPurge:
		return k.purgeReplica(id)
	case next == stepAdopt:
		return k.openAndList(ctx, id)
	}
	// The other steps depend on the rows, and this replica's may be arbitrarily old. Once it has what the metadata leader
	// had applied under its lease, a missing row is that leader's confirmation that the group is retired.
	if err := k.host.catchUpMetadata(ctx); err != nil {
		return waitingFor("the metadata leader", err)
	}
	s, next, err := k.decideStep(id)
	if err != nil {
		return err
	}
	g := k.host.Group(id)
	switch next {
	case stepCreate:
		return k.createReplica(ctx, id)
	case stepRegister:
		if err := k.host.announceNew(ctx, g); err != nil {
			return waitingFor("its registration", err)
		}
		return waitingFor("the metadata leader", k.host.catchUpMetadata(ctx))
	case stepBootstrap:
		return k.bootstrapGroup(ctx, g, s.rows[id])
	case stepLeave:
		return k.deleteIfRemoved(ctx, g)
	case stepRetire:
		return k.deleteReplica(g, "its group is retired", func() bool { return true })
	default:
		return nil // the next round takes it
	}
}

func (k *keeper) decideStep(id uint32) (*situation, stepKind, error) {
	s, err := k.readSituation()
	if err != nil || s == nil {
		return nil, stepNone, waitingFor("the placement rows", err)
	}
	return s, k.nextStep(s, id), nil
}

// catchUpMetadata returns once the local rows include every write that was acknowledged before the call.
func (h *Host) catchUpMetadata(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, topologyWrite)
	defer cancel()
	index, err := h.LeaderApplied(ctx, Metadata)
	if err != nil {
		return err
	}
	return h.meta.group.Load().WaitApplied(ctx, index)
}

// createReplica makes an empty replica with a random incarnation. It leaves nothing behind if it fails, as on a full disk.
func (k *keeper) createReplica(ctx context.Context, id uint32) error {
	err := k.openAndList(ctx, id)
	if err == nil {
		k.log.Info("created a replica", zap.Uint32("group", id), zap.String("replica", k.host.Group(id).Server()))
		return nil
	}
	// No other node knows its name yet.
	if !slices.Contains(k.host.listedGroups(), id) && k.host.cfg.discardReplica(id) == nil {
		err = errors.Join(err, k.purgeReplica(id))
	}
	return err
}

// openAndList opens or creates a replica. NODE lists it once its files are durable, and before anybody can use it.
func (k *keeper) openAndList(ctx context.Context, id uint32) error {
	h := k.host
	list := func(held []uint32) []uint32 { return append(held, id) }
	if h.Group(id) != nil {
		return h.editHeld(list)
	}
	h.mu.Lock()
	cfg := h.groupConfig(id)
	h.mu.Unlock()
	h.scaleToReplicaCount(&cfg, id, len(h.Groups())) // the stream groups, with this one
	h.transport.Unquarantine(id)                     // an earlier replica may have been corrupt
	g, err := openGroup(ctx, h, id, cfg, h.handlerFor(id))
	if err != nil {
		return err
	}
	if err := h.editHeld(list); err != nil {
		return errors.Join(err, g.close())
	}
	h.held.add(g)
	return nil
}

// bootstrapGroup makes a replica the only voter of a new group. The placement row must name its incarnation first:
// should this node lose its files, the replica that it creates next must not start a second history under the same
// number.
func (k *keeper) bootstrapGroup(ctx context.Context, g *Group, row versionedPlacement) error {
	server := g.Server()
	if row.FounderServer != server {
		row.FounderServer = server
		value, err := json.Marshal(row.Row)
		if err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(ctx, topologyWrite)
		defer cancel()
		key := PlacementKey(g.id)
		err = k.host.meta.Write(ctx, []record.MetaCond{{Key: key, Version: row.version}},
			[]record.MetaWrite{{Key: key, Value: value}})
		if err != nil {
			return waitingFor("the placement row to name this replica", err)
		}
	}
	k.log.Info("bootstrapping a new group", zap.Uint32("group", g.id), zap.String("replica", server))
	only := raft.Server{ID: raft.ServerID(server), Address: raft.ServerAddress(server)}
	if err := g.bootstrap(raft.Configuration{Servers: []raft.Server{only}}); err != nil || !g.isEmpty() {
		return err
	}
	return fmt.Errorf("%w: the replica has a term, but no configuration", record.ErrRefused)
}

// deleteIfRemoved deletes a replica once its group's leader confirms that it is removed.
func (k *keeper) deleteIfRemoved(ctx context.Context, g *Group) error {
	before := g.Status().LastLog
	if _, err := k.host.askLeader(ctx, g.id, kindRemoved, nil); err != nil {
		return waitingFor("the group's leader to confirm the removal", err)
	}
	// The group may add the replica again at any time after that reply. It depends on it only for entries that it has
	// acknowledged since.
	unchanged := func() bool { return g.Status().LastLog == before }
	return k.deleteReplica(g, "the group no longer has a copy on this node", unchanged)
}

// deleteReplica closes a replica, and deletes it if unneeded is still true then. If not, the next step opens it again.
func (k *keeper) deleteReplica(g *Group, reason string, unneeded func() bool) error {
	h := k.host
	if !g.pins.TryLock() {
		return waitingFor("a backup", errors.New("it is reading the replica"))
	}
	defer g.pins.Unlock()
	_ = g.evictIfObsolete() // it marks a replica that may hold the only copy of some entries, whose files are then kept
	// First, since a replica that NODE lists is corrupt if it is missing.
	err := h.editHeld(func(held []uint32) []uint32 {
		return slices.DeleteFunc(held, func(id uint32) bool { return id == g.id })
	})
	if err != nil {
		return err
	}
	g.stop() // the handler of its term has returned before the group disappears
	h.held.remove(g)
	if err := g.close(); err != nil {
		g.log.Warn("the replica did not close cleanly", zap.Error(err))
	}
	h.transport.Unquarantine(g.id)
	if !unneeded() {
		return waitingFor("another confirmation", errors.New("the replica has received entries since its removal"))
	}
	if d := g.Damage(); d.awaitsQuarantine() { // a full disk may have had no space for the marker
		if err := d.writeMarker(g.cfg.FS, g.cfg.Dir); err != nil {
			return err
		}
	}
	g.log.Info("deleting a replica", zap.String("replica", g.Server()), zap.String("reason", reason))
	if err := h.cfg.discardReplica(g.id); err != nil {
		return err
	}
	return k.purgeReplica(g.id)
}

func (k *keeper) purgeReplica(id uint32) error {
	kept, err := k.host.cfg.purgeReplica(id)
	if kept != "" {
		k.log.Warn("kept the quarantined files of a deleted replica", zap.Uint32("group", id), zap.String("aside", kept))
	}
	return err
}

// serveRemoved confirms that the caller has no replica in the group, and that this is committed.
func (h *Host) serveRemoved(ctx context.Context, from string, group uint32, _ []byte) ([]byte, error) {
	t := h.servedTerm(group)
	if t == nil {
		return nil, errTermOver
	}
	check := func() error {
		if hasNode(t.Group().Status().Members, from) {
			return fmt.Errorf("%w: node %s is in group %d", record.ErrRefused, from, group)
		}
		return t.Check()
	}
	if err := check(); err != nil {
		return nil, err
	}
	// The latest configuration may be uncommitted, and a later leader would then restore the previous one.
	if err := t.Barrier(ctx); err != nil {
		return nil, err
	}
	return []byte(replyConfirmed), check()
}
