package node

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// callSendCommit asks a group's leader to append a barrier, which carries its commit index to the followers.
const callSendCommit = replication.FirstFreeKind + 45

// commitPatience is how long a follower waits for the commit index before it asks for it. A busy leader sends it with
// the next entry, but an idle one takes up to a second.
const commitPatience = 5 * time.Millisecond

// awaitApplied returns when this replica has applied an entry that the group's leader has applied.
func (n *Node) awaitApplied(ctx context.Context, g *replication.Group, index uint64) error {
	brief, cancel := context.WithTimeout(ctx, commitPatience)
	err := g.WaitApplied(brief, index)
	cancel()
	if !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	if leader, _ := g.Leader(); leader != "" {
		// If the call fails, as it does on an older release, the commit index still comes in time.
		_, _ = n.host.Transport().Call(ctx, leader, g.ID(), callSendCommit, nil)
	}
	return g.WaitApplied(ctx, index)
}

// handleSendCommit serves callSendCommit, with one barrier per group at a time: barriers share a queue with proposals.
func (n *Node) handleSendCommit() {
	busy := make([]sync.Mutex, len(n.host.Groups()))
	n.host.Transport().Handle(callSendCommit, func(ctx context.Context, _ string, group uint32, _ []byte) ([]byte, error) {
		g := n.host.Group(group)
		if g == nil {
			return nil, record.ErrNotFound
		}
		t := g.Term()
		if t == nil {
			return nil, record.ErrNotLeader
		}
		if !busy[group].TryLock() {
			return nil, nil
		}
		defer busy[group].Unlock()
		return nil, t.Barrier(ctx)
	})
}
