package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Keys of the metadata rows that describe the membership.
const (
	MembershipKey    = "membership"
	InitialVotersKey = "founders"
	LeavePrefix      = "leave/" // followed by the node ID; the value is the replica that must leave
	// RestoredKey exists from a restore until the cluster has its voters. It holds the source cluster's ID.
	RestoredKey = "restored"
)

// Meta implements ports.Meta on the metadata group.
type Meta struct {
	host *replication.Host
	log  *zap.Logger

	leads leads

	mu   sync.Mutex
	next chan struct{} // closed at the next change; guarded by mu
}

// Changed implements ingress.Meta.
func (m *Meta) Changed() <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.next
}

// Get implements ingress.Meta.
func (m *Meta) Get(key string) (record.MetaRow, bool) {
	row, err := m.host.Meta().Get(key)
	m.logReadError(key, err)
	return row, err == nil && row.Version != 0
}

// Scan implements ingress.Meta.
func (m *Meta) Scan(prefix string, f func(record.MetaRow) bool) {
	m.logReadError(prefix, m.host.Meta().Scan(prefix, f))
}

// logReadError logs a failed read, unless the replica is closed or corrupt. Corruption is already logged.
func (m *Meta) logReadError(key string, err error) {
	if err != nil && !errors.Is(err, record.ErrDamaged) && !errors.Is(err, record.ErrClosed) {
		m.log.Error("cannot read the metadata group", zap.String("key", key), zap.Error(err))
	}
}

// Write implements ingress.Meta.
func (m *Meta) Write(ctx context.Context, conds []record.MetaCond, writes []record.MetaWrite) error {
	return m.host.Meta().Write(ctx, conds, writes)
}

// Leading implements ingress.Meta.
func (m *Meta) Leading() bool {
	t := m.host.Group(replication.Metadata).Term()
	return t != nil && t.Check() == nil
}

// GroupLeader implements ingress.Meta.
func (m *Meta) GroupLeader(group uint32) (leader string, heard time.Time) {
	g := m.host.Group(group)
	if g != nil {
		leader, heard = g.Leader()
	}
	// A replica knows nothing before it is added and after it is removed, and nothing new while it receives a snapshot.
	l, ok := m.leads.get(group)
	if ok && l.at.After(heard) && (g == nil || l.node == leader || (g.Term() == nil && l.Term >= g.Status().Term)) {
		return l.node, l.at
	}
	return leader, heard
}

// Leader returns the leader of any group, or "" if none is known. For another node, heard is when it was last known to
// lead: from the local replica, or from its announcements.
func (v *View) Leader(group uint32) (node string, heard time.Time) { return v.Meta.GroupLeader(group) }

// Members returns the replicas of any group: the local configuration, or else what the group's leader last registered.
func (v *View) Members(group uint32) []replication.Member { return v.groupMembers(group) }

// watchMeta returns a Meta that watches the metadata group until tasks end.
func watchMeta(tasks *task.Group, host *replication.Host, log *zap.Logger) *Meta {
	m := &Meta{host: host, log: log}
	m.next = make(chan struct{})
	changes, stop := host.Meta().Watch()
	tasks.Go(func(ctx context.Context) {
		defer stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-changes:
			}
			m.mu.Lock()
			close(m.next)
			m.next = make(chan struct{})
			m.mu.Unlock()
		}
	})
	return m
}

// commitIndexWait is how long a follower waits for the commit index before it asks for it. A busy leader sends it with
// the next entry, but an idle one takes up to a second.
const commitIndexWait = 5 * time.Millisecond

// ReadIndex returns when this replica has applied everything that the group's leader has applied now.
func (v *View) ReadIndex(ctx context.Context, group uint32) error {
	index, err := v.Host.LeaderApplied(ctx, group)
	if err != nil {
		return err
	}
	g := v.Host.Group(group)
	if g == nil {
		return fmt.Errorf("%w: group %d", record.ErrNotFound, group)
	}
	return v.awaitApplied(ctx, g, index)
}

// awaitApplied returns when this replica has applied an entry that the group's leader has applied.
func (v *View) awaitApplied(ctx context.Context, g *replication.Group, index uint64) error {
	brief, cancel := context.WithTimeout(ctx, commitIndexWait)
	err := g.WaitApplied(brief, index)
	cancel()
	if !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	if leader, _ := g.Leader(); leader != "" {
		// If the call fails, the commit index still comes in time.
		_, _ = v.Host.Transport().Call(ctx, leader, g.ID(), CallSendCommit, nil)
	}
	return g.WaitApplied(ctx, index)
}

// HandleSendCommit serves CallSendCommit, with one barrier per group at a time: barriers share a queue with proposals.
func (v *View) HandleSendCommit() {
	var busy sync.Map // the groups with a barrier in progress
	v.Host.Transport().Handle(CallSendCommit, func(ctx context.Context, _ string, group uint32, _ []byte) ([]byte, error) {
		g := v.Host.Group(group)
		if g == nil {
			return nil, record.ErrNotFound
		}
		t := g.Term()
		if t == nil {
			return nil, record.ErrNotLeader
		}
		if _, taken := busy.LoadOrStore(group, true); taken {
			return nil, nil
		}
		defer busy.Delete(group)
		return nil, t.Barrier(ctx)
	})
}
