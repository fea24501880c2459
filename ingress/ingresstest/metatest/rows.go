package metatest

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// Rows holds the rows of group 0. While it is in use, access its fields inside Set.
type Rows struct {
	All map[string]record.MetaRow
	// Fail, if set, is called before every write.
	Fail func(writes []record.MetaWrite) error
	// Gate, if set, blocks every write until it is closed.
	Gate chan struct{}
	// Gets and Scanned count reads of stream rows.
	Gets, Scanned int

	mu      sync.Mutex
	version uint64
	changed chan struct{}
}

// New returns an empty group.
func New() *Rows { return &Rows{All: make(map[string]record.MetaRow), changed: make(chan struct{})} }

// Notify signals a change. Call it inside Set.
func (m *Rows) Notify() {
	close(m.changed)
	m.changed = make(chan struct{})
}

// Get implements ingress.Meta.
func (m *Rows) Get(key string) (record.MetaRow, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if strings.HasPrefix(key, "stream/") {
		m.Gets++
	}
	r, ok := m.All[key]
	return r, ok
}

// Scan implements ingress.Meta.
func (m *Rows) Scan(prefix string, f func(record.MetaRow) bool) {
	m.mu.Lock()
	var rows []record.MetaRow
	for k, r := range m.All {
		if strings.HasPrefix(k, prefix) {
			rows = append(rows, r)
		}
	}
	if strings.HasPrefix(prefix, "stream/") {
		m.Scanned += len(rows)
	}
	m.mu.Unlock()
	slices.SortFunc(rows, func(a, b record.MetaRow) int { return cmp.Compare(a.Key, b.Key) })
	for _, r := range rows {
		if !f(r) {
			return
		}
	}
}

// Write implements ingress.Meta.
func (m *Rows) Write(ctx context.Context, conds []record.MetaCond, writes []record.MetaWrite) error {
	m.mu.Lock()
	gate := m.Gate
	m.mu.Unlock()
	if gate != nil {
		select {
		case <-gate:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return err
	}
	if m.Fail != nil {
		if err := m.Fail(writes); err != nil {
			return err
		}
	}
	for _, c := range conds {
		if m.All[c.Key].Version != c.Version {
			return record.ErrConflict
		}
	}
	m.version++
	for _, w := range writes {
		if w.Value == nil {
			delete(m.All, w.Key)
			continue
		}
		m.All[w.Key] = record.MetaRow{Key: w.Key, Value: w.Value, Version: m.version}
	}
	m.Notify()
	return nil
}

// Changed implements ingress.Meta.
func (m *Rows) Changed() <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.changed
}

// Set runs f under the lock.
func (m *Rows) Set(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}
