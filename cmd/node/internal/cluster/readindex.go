package cluster

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// commitPatience is how long a follower waits for the commit index before it asks for it. A busy leader sends it with
// the next entry, but an idle one takes up to a second.
const commitPatience = 5 * time.Millisecond

// ReadIndex returns when this replica has applied everything that the group's leader has applied now.
func (v *View) ReadIndex(ctx context.Context, group uint32) error {
	index, err := v.Host.LeaderApplied(ctx, group)
	if err != nil {
		return err
	}
	return v.awaitApplied(ctx, v.Host.Group(group), index)
}

// awaitApplied returns when this replica has applied an entry that the group's leader has applied.
func (v *View) awaitApplied(ctx context.Context, g *replication.Group, index uint64) error {
	brief, cancel := context.WithTimeout(ctx, commitPatience)
	err := g.WaitApplied(brief, index)
	cancel()
	if !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	if leader, _ := g.Leader(); leader != "" {
		// If the call fails, as it does on an older release, the commit index still comes in time.
		_, _ = v.Host.Transport().Call(ctx, leader, g.ID(), CallSendCommit, nil)
	}
	return g.WaitApplied(ctx, index)
}

// HandleSendCommit serves CallSendCommit, with one barrier per group at a time: barriers share a queue with proposals.
func (v *View) HandleSendCommit() {
	busy := make([]sync.Mutex, len(v.Host.Groups()))
	v.Host.Transport().Handle(CallSendCommit, func(ctx context.Context, _ string, group uint32, _ []byte) ([]byte, error) {
		g := v.Host.Group(group)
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
