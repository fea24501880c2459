package lifecycle

import (
	"cmp"
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/placement"
)

// With a number of copies, exit and readiness wait for the data as well as for the votes.

const (
	// replaceTimeout bounds the wait of a stopping node for copies that no group needs for its majority.
	replaceTimeout = 20 * time.Second
	// censusTick is the pause between two censuses of a node that waits.
	censusTick = 250 * time.Millisecond
	// stayReminder is the pause between two warnings of a node that cannot exit.
	stayReminder = time.Minute
)

// Evacuate follows State.BeginStop. It transfers the node's leaderships, and waits up to replaceTimeout for its vote and
// copies to be replaced. After that it waits only while a group needs the node; see cluster.Census.Needs.
func (m *Member) Evacuate(ctx context.Context) {
	if m.peers.Gossip() == nil || m.state.Failure() != nil || m.evacuated.Swap(true) {
		return
	}
	announced := m.announceStop()
	defer announced()
	defer m.state.staying.Store(nil)
	began, why := time.Now(), ""
	remind := began.Add(replaceTimeout)
	task.Every(ctx, censusTick, func() bool {
		first, now := why == "", m.reasonToStay(ctx, began)
		if ctx.Err() != nil {
			return false // the census was interrupted
		}
		why = now
		if why == "" {
			return false
		}
		m.state.staying.Store(&now)
		switch {
		case first:
			m.log.Info("waiting for other nodes to take over before stopping", zap.String("reason", why))
			m.node.TransferAll(ctx)
		case time.Now().After(remind):
			remind = time.Now().Add(stayReminder)
			m.log.Warn("not stopping yet: the cluster needs this node; add nodes or disk space, "+
				"or send a second signal to stop anyway", zap.String("reason", why))
		}
		return true
	})
	if why != "" {
		m.log.Warn("stopping before other nodes have taken over", zap.String("reason", why))
	}
}

// reasonToStay returns why a node that began to stop at the given time should not exit yet, or "".
func (m *Member) reasonToStay(ctx context.Context, began time.Time) string {
	c, vote := m.node.Census(ctx), ""
	if c.AllStopping() {
		return ""
	}
	if time.Since(began) < retireTimeout {
		vote = m.pendingVote(ctx) // the reply follows a round of placement that knows of this stop
		if vote == "" && !m.votesAreFixed() && m.majorityConnected() {
			brief, cancel := context.WithTimeout(ctx, cluster.CallTimeout)
			m.catchUp(brief, replication.Metadata) // with older rows the node only misses the optional wait
			cancel()
			c = m.node.Census(ctx)
		}
	}
	needed := c.Needs(m.cfg.NodeID)
	if time.Since(began) >= replaceTimeout {
		return needed
	}
	return cmp.Or(needed, c.Replacing(m.cfg.NodeID), vote)
}

// mustCatchUp reports whether readiness waits for the local replica of a group. It does not wait for a copy that placement
// is still making, nor for long for a placed group without a leader.
func (m *Member) mustCatchUp(group uint32) bool {
	layout := m.view.Layout()
	if group == replication.Metadata || !layout.Placed {
		return true
	}
	row := layout.Placement(group)
	arriving := slices.ContainsFunc(row.Moves, func(move placement.Move) bool { return move.To == m.cfg.NodeID })
	leader, _ := m.meta.GroupLeader(group)
	return (row.Uniform || row.Has(m.cfg.NodeID)) && !arriving && row.State != placement.New &&
		(leader != "" || time.Since(m.state.started) < promotionTimeout)
}

// awaitMissingCopies keeps a new node unready while a group lacks a copy that it could take. A node that restarts does not
// wait: after an outage, that would keep most of the cluster from its clients.
func (m *Member) awaitMissingCopies(ctx context.Context) {
	var wait cluster.CopyWait
	task.Every(ctx, censusTick, func() bool {
		if !m.isNew || !m.view.Layout().Limited() {
			return false
		}
		return m.state.delayReadiness(wait.Reason(m.node.Census(ctx), m.cfg.NodeID, time.Now()))
	})
}
