package plan

import "github.com/holdfast-mq/holdfast/storage/record"

const (
	// memoBytes bounds one generation of a memo, in which a row counts as its key and memoRowBytes.
	memoBytes    = 1 << 20
	memoRowBytes = 128
)

type memoKey struct {
	stream record.StreamID
	key    string
}

// A memo caches the planned values of recently read rows, of all streams. Every change is written through, so it is valid
// until the plan is rebuilt. When the map recent is full it replaces older, which evicts the rows that have not been read
// since the previous swap. The zero memo is ready.
type memo[V any] struct {
	recent, older map[memoKey]V
	bytes         int // of recent
}

func (m *memo[V]) get(k memoKey) (v V, ok bool) {
	v, ok = m.recent[k]
	if ok {
		return v, true
	}
	v, ok = m.older[k]
	if ok {
		delete(m.older, k)
		m.add(k, v)
	}
	return v, ok
}

// add remembers a row that get did not find.
func (m *memo[V]) add(k memoKey, v V) {
	if m.bytes >= memoBytes {
		clear(m.older)
		m.recent, m.older = m.older, m.recent
		m.bytes = 0
	}
	if m.recent == nil {
		m.recent = make(map[memoKey]V)
	}
	m.recent[k] = v
	m.bytes += memoRowBytes + len(k.key)
}

// update records the new value of a row, if the memo has that row.
func (m *memo[V]) update(k memoKey, v V) {
	if _, ok := m.recent[k]; ok {
		m.recent[k] = v
	} else {
		delete(m.older, k)
	}
}

// forget drops a row from the memo.
func (m *memo[V]) forget(k memoKey) {
	delete(m.recent, k)
	delete(m.older, k)
}
