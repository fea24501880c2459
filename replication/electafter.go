package replication

import (
	"context"
	"math/rand/v2"
	"time"
)

// raftTimeouts returns the timeouts that Raft gets. They are c.Timeouts, unless a test has extended them with
// Config.ElectAfter so that a busy machine causes no elections.
func (c *groupConfig) raftTimeouts() Timeouts {
	t := c.Timeouts
	if c.ElectAfter <= t.Heartbeat {
		return t
	}
	heartbeat := c.ElectAfter + time.Millisecond // expireFollowerTimer shortens it, and it must not fall below Lease
	return Timeouts{Heartbeat: heartbeat, Election: heartbeat, Lease: c.ElectAfter, Commit: t.Commit}
}

// startFirstElection campaigns after the unextended heartbeat timeout, until the group has had a leader.
func (in *instance) startFirstElection(ctx context.Context) {
	for timeout := in.group.cfg.Timeouts.Heartbeat; ; in.expireFollowerTimer() {
		select {
		case <-ctx.Done():
			return
		case <-time.After(timeout + rand.N(timeout)): //nolint:gosec // jitter
		}
		if _, leader := in.raft.LeaderWithID(); leader != "" {
			return
		}
	}
}
