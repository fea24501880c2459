package replication

import (
	"context"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// leaderlessLimit is how long a replica must be without a leader before it asks whether it has been displaced.
const leaderlessLimit = 5 * time.Second

// A leaderlessTimer measures how long a replica has been without a leader. That may mean that it has been displaced: the
// group has replaced it with another replica of the same node ID (see evictIfDisplaced).
type leaderlessTimer struct{ since time.Time }

// update advances the timer, and reports whether the replica should ask if it has been displaced.
//
// A removed replica cannot find that out through Raft: the leader no longer contacts it, and the others reject its
// elections because they have a leader. The timer does not run for a replica that was never in the group, which waits
// to be added however long that takes, nor for a corrupt one.
func (p *leaderlessTimer) update(st Status, now time.Time) bool {
	exempt := st.Damage.awaitsQuarantine() || len(st.Members) == 0
	hasLeader := st.Role == RoleLeader || st.Leader != ""
	switch {
	case exempt || hasLeader:
		p.since = time.Time{}
	case p.since.IsZero():
		p.since = now
	}
	return !p.since.IsZero() && now.Sub(p.since) >= leaderlessLimit
}

// watchDisplacement calls evictIfDisplaced for each replica at an interval.
func (h *Host) watchDisplacement(ctx context.Context) {
	tick := time.NewTicker(topologyCheck)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		for _, g := range h.Groups() {
			if err := h.evictIfDisplaced(ctx, g); err != nil && ctx.Err() == nil {
				h.log.Debug("cannot check whether a replica was displaced", zap.Uint32("group", g.id), zap.Error(err))
			}
		}
	}
}

// evictIfDisplaced detects that the group has replaced this replica with another replica of the same node. That one
// belonged to a second process with this node's ID, or to newer files that an old copy has since overwritten. This
// replica may have forgotten its votes, so it must not return under its server ID. It is treated as corrupt: its files
// are quarantined, and an empty replica joins.
//
// The metadata group names the node's current replica, but its rows may reflect a change that was never committed. The
// group's own leader must therefore confirm that a majority is healthy and that this replica is not in the group.
func (h *Host) evictIfDisplaced(ctx context.Context, g *Group) error {
	if h.ClusterID() == "" || !g.leaderless.update(g.Status(), time.Now()) {
		return nil
	}
	mine := g.Server()
	answer, err := h.askLeader(ctx, Metadata, kindCurrentReplica, fmt.Appendf(nil, "%d %s", g.id, mine))
	theirs := string(answer)
	if err != nil || theirs == "" || theirs == mine {
		return err
	}
	if _, err := h.askLeader(ctx, g.id, kindMayReplace, []byte(mine)); err != nil || g.Server() != mine {
		return err
	}
	g.takeOutOfService(record.Damaged(g.cfg.Dir,
		"replica %s is no longer in the group: it was replaced by %s, which has other files", mine, theirs))
	return nil
}

// serveCurrentReplica replies with the replica of the caller's node that should be in a group. That is the caller's
// own, if the group's row lists it.
func (h *Host) serveCurrentReplica(_ context.Context, from string, _ uint32, payload []byte) ([]byte, error) {
	if t := h.meta.group.Load().Term(); t == nil || t.Check() != nil {
		return nil, errTermOver
	}
	var group uint32
	var server string
	if _, err := fmt.Sscanf(string(payload), "%d %s", &group, &server); err != nil {
		return nil, fmt.Errorf("%w: %q is not a group and a replica: %w", record.ErrFormat, payload, err)
	}
	members, _, err := Row[GroupRow](h.meta, GroupKey(group))
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(members.Members, func(m Member) bool { return m.Server == server }) {
		return []byte(server), nil
	}
	row, _, err := Row[NodeRow](h.meta, NodeKey(from))
	if theirs := row.Servers[group]; theirs != "" || err != nil {
		return []byte(theirs), err
	}
	for _, m := range members.Members {
		if m.Node == from {
			return []byte(m.Server), nil
		}
	}
	return nil, nil
}
