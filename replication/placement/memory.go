package placement

import (
	"slices"
	"time"
)

// Memory is what Place carries from one call to the next. The zero value starts all waiting times again, so a new
// metadata leader needs nothing from its predecessor.
type Memory struct {
	active       []string // the nodes that are meant to stay, sorted
	stableSince  time.Time
	surplusSince time.Time // since when there have been too many groups, or zero
	groups       map[uint32]groupMemory
	progress     map[replica]progress
	avoided      map[replica]time.Time // until when each copy that got stuck is held against its node
}

type groupMemory struct {
	firstSeen  time.Time
	emptySince time.Time
	// leader has led the group since ledSince. Its rates cover only that time.
	leader   string
	ledSince time.Time
	// asked is when a stream move out of it was last requested, and units is its Load.Units at that time.
	asked time.Time
	units int
	// moving says that it was in a stream move after the last round, and moved is when its last move was seen to be over.
	moving bool
	moved  time.Time
	// shedding says, by measure, that it has exceeded the upper bound and not yet reached the lower one.
	shedding [measures]bool
}

type replica struct {
	group uint32
	node  string
}

// progress is the last advance of a replica that should be a healthy voter and is not.
type progress struct {
	at     time.Time
	leader string
	sent   int64
	behind uint64 // the lowest so far
}

const (
	// avoidFactor is how long a node is avoided after a copy to it got stuck, in multiples of Settings.Stuck.
	avoidFactor = 5
	// verifyRate is a low estimate of the bytes per second at which a node verifies a snapshot that it has received.
	verifyRate = 8 << 20
)

// restoreMemory starts the round's memory from the previous one.
func (r *round) restoreMemory() {
	r.memory = Memory{
		stableSince: r.before.stableSince, surplusSince: r.before.surplusSince,
		groups: make(map[uint32]groupMemory, len(r.groups)), progress: make(map[replica]progress),
		avoided: make(map[replica]time.Time),
	}
	for _, n := range r.nodes {
		if n.active() {
			r.memory.active = append(r.memory.active, n.ID)
		}
	}
	if r.memory.stableSince.IsZero() || !slices.Equal(r.memory.active, r.before.active) {
		r.memory.stableSince = r.Now
	}
	for key, until := range r.before.avoided {
		if r.Now.Before(until) {
			r.memory.avoided[key] = until
			r.node(key.node).avoided = true
		}
	}
	for _, g := range r.groups {
		g.memory = r.before.groups[g.newRow.Group]
		if g.memory.firstSeen.IsZero() {
			g.memory.firstSeen = r.Now
		}
		if g.Leader != "" && g.Leader != g.memory.leader {
			g.memory.leader, g.memory.ledSince = g.Leader, r.Now
		}
		if g.Moving || g.memory.moving { // its load may have been measured before the move ended
			g.memory.moved = r.Now
		}
	}
}

// avoid records that a node failed to provide a replica of a group.
func (r *round) avoid(g *group, n *node) {
	r.memory.avoided[replica{g.newRow.Group, n.ID}] = r.Now.Add(avoidFactor * r.Stuck)
	n.avoided = true
}

// failedBefore reports whether a recent copy of a group to a node got stuck.
func (r *round) failedBefore(g *group, n *node) bool {
	return n.avoided && !r.memory.avoided[replica{g.newRow.Group, n.ID}].IsZero()
}

// trackProgress returns the desired voters that have no vote or do not reply, and have made no progress for too long. A
// voter that only lags is left alone: a copy would add to the load that it cannot keep up with. It also records the
// progress of each such voter for the next round.
func (r *round) trackProgress(g *group) (stalled []*node) {
	for _, n := range g.desired {
		m, member := g.member(n)
		if m.Voter && (m.Healthy || m.Lagging) {
			continue
		}
		if !member {
			m.Behind = ^uint64(0) // the maximum, so that being added counts as progress
		}
		key := replica{g.newRow.Group, n.ID}
		p := r.before.progress[key]
		if p.leader != g.Leader || p.sent != m.Sent || m.Behind < p.behind {
			p = progress{at: r.Now, leader: g.Leader, sent: m.Sent, behind: m.Behind}
		}
		r.memory.progress[key] = p
		limit := r.Stuck
		if m.Sent == m.Total { // it has the whole snapshot, and reports no progress while it verifies that
			limit += time.Duration(m.Total/verifyRate) * time.Second
		}
		if r.Now.Sub(p.at) >= limit {
			stalled = append(stalled, n)
		}
	}
	return stalled
}
