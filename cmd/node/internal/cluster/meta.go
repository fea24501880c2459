package cluster

import (
	"context"
	"errors"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/task"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Keys of group 0 that belong to the membership of the cluster.
const (
	MembershipKey    = "membership"
	InitialVotersKey = "founders"
	LeavePrefix      = "leave/" // node id follows; the value is the incarnation that is to go
	// RestoredKey exists from a restore until the cluster has its voters. It holds the source cluster's ID.
	RestoredKey = "restored"
)

// Meta shows group 0 as ingress reads and writes it.
type Meta struct {
	host *replication.Host
	log  *zap.Logger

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
	m.unread(key, err)
	return row, err == nil && row.Version != 0
}

// Scan implements ingress.Meta.
func (m *Meta) Scan(prefix string, f func(record.MetaRow) bool) {
	m.unread(prefix, m.host.Meta().Scan(prefix, f))
}

// unread tells of rows that could not be read; that group 0 is damaged was told already.
func (m *Meta) unread(key string, err error) {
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
	if g == nil {
		return "", time.Time{}
	}
	return g.Leader()
}

// watchMeta starts to watch group 0.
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
