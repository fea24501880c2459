package storage

import (
	"errors"
	"fmt"
	"math"
	"runtime"

	"github.com/cockroachdb/pebble/v2"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// The cost of a read is measured in rows. Every visited key counts as one row, deleted keys included.
const (
	seekCost    = 8       // a lookup, or the start of a scan
	bytesPerRow = 1 << 10 // this many bytes of a value count as one more row
	// yieldEvery is how often a snapshot read lets other goroutines run and checks for cancellation.
	yieldEvery = 1024
)

// ReadLimited returns a view whose reads together cost at most about this many rows; after that they fail with a
// *record.LimitError. Deleted rows that compaction has not dropped yet count too, so the time is bounded even after a
// large purge. The view is not a snapshot.
//
//nolint:ireturn // the interface hides the writing methods of the Store behind it
func (s *Store) ReadLimited(rows int) (record.View, error) {
	h, err := s.acquire()
	if err != nil {
		return nil, err
	}
	return newView(&meter{owner: s, h: h, rows: h.db, limit: rows}), nil
}

// ReadSnapshot returns a view of the state as it is now, for long reads on another goroutine. They fail with
// record.ErrClosed once cancel is closed.
//
//nolint:ireturn // the interface hides the writing methods of the Store behind it
func (s *Store) ReadSnapshot(cancel <-chan struct{}) (record.View, error) {
	h, err := s.acquire()
	if err != nil {
		return nil, err
	}
	snap := h.db.NewSnapshot()
	return newView(&meter{owner: s, h: h, rows: snap, snap: snap, limit: math.MaxInt, cancel: cancel}), nil
}

// meteredView reuses the readers of Store, which go through its meter if it has one.
type meteredView struct{ *Store }

func newView(m *meter) meteredView {
	m.forward[0] = math.MaxUint8
	return meteredView{&Store{meter: m}}
}

// Used implements record.View.
func (v meteredView) Used() int { return v.meter.used }

// ReadStream is Stream for callers that cannot import this package.
func (v meteredView) ReadStream(id record.StreamID) (description []byte, st record.StreamState, err error) {
	row, err := v.Stream(id)
	return row.Description, row.State, err
}

// ReadConsumers is Consumers for callers that cannot import this package.
func (v meteredView) ReadConsumers(id record.StreamID, f func(record.ConsumerID, []byte, record.ConsumerState) bool) error {
	return v.Consumers(id, func(c ConsumerRow) bool { return f(c.ID, c.Description, c.State) })
}

// Close implements record.View.
func (v meteredView) Close() error {
	m := v.meter
	err := m.closeIterators()
	if m.snap != nil {
		err = errors.Join(err, m.snap.Close())
	}
	m.owner.release(m.h)
	return m.h.wrap(err)
}

// meter counts the rows that a view reads and stops its iterators.
//
// Pebble skips any number of tombstones in one step, and can limit a step only by key. However, it passes each key to
// SkipPoint, and compares the next key with the caller's limit slice. The meter therefore counts keys in SkipPoint, with
// limits that lie beyond all keys. To stop the iterator in the middle of a step, it overwrites them with the opposite end.
type meter struct {
	owner  *Store
	h      *handle
	rows   pebble.Reader
	snap   *pebble.Snapshot // nil for a limited view
	cancel <-chan struct{}
	idle   []*pebble.Iterator // for reuse: a seek costs a fraction of a new iterator

	used, limit, yielded int     // in rows
	forward, backward    [1]byte // the key limits that the iterators share
	stopped              error
}

func (m *meter) closeIterators() (err error) {
	for _, it := range m.idle {
		err = errors.Join(err, it.Close())
	}
	return err
}

// charge adds to the cost, and stops the meter at its limit or on cancellation. key is the visited row, or nil.
func (m *meter) charge(rows int, key []byte) {
	m.used += rows
	switch {
	case m.stopped != nil:
	case m.used >= m.limit:
		m.stop(limitAt(key))
	case m.snap != nil && m.used-m.yielded >= yieldEvery:
		m.yielded = m.used
		select {
		case <-m.cancel:
			m.stop(fmt.Errorf("storage: snapshot read canceled: %w", record.ErrClosed))
		default:
			runtime.Gosched()
		}
	}
}

func (m *meter) stop(err error) {
	m.stopped = err
	m.forward[0], m.backward[0] = 0, math.MaxUint8
}

// limitErrorAt returns the record.LimitError that tells the caller to continue after key.
func limitAt(key []byte) error {
	switch {
	case len(key) == messageKeySize && key[0] == prefixMessage:
		return &record.LimitError{Seq: lastWord(key)}
	case len(key) == timerKeySize && key[0] == prefixTimer:
		return &record.LimitError{Timer: parseTimerKey(key)}
	case len(key) >= jobPrefixSize && key[0] == prefixJob:
		return &record.LimitError{JobKey: string(key[jobPrefixSize:])}
	case len(key) > 5 && key[0] == prefixStat:
		return &record.LimitError{Subject: string(key[5:])}
	case len(key) > 5 && key[0] == prefixSubject:
		subject, seq, err := parseSubjectKey(key)
		if err != nil {
			return err
		}
		return &record.LimitError{Subject: string(subject), Seq: seq}
	}
	return &record.LimitError{}
}

func (m *meter) get(key []byte, f func(val []byte) error) (ok bool, err error) {
	m.charge(seekCost, nil)
	if m.stopped != nil {
		return false, m.stopped
	}
	return m.h.getFrom(m.rows, key, func(val []byte) error {
		m.charge(len(val)/bytesPerRow, nil)
		return f(val)
	})
}

func (m *meter) iterate(lower, upper []byte, f func(c walker) error) (err error) {
	m.charge(seekCost, nil)
	if m.stopped != nil {
		return m.stopped
	}
	c := walker{h: m.h, meter: m, forward: m.forward[:], backward: m.backward[:]}
	if n := len(m.idle); n > 0 {
		c.it, m.idle = m.idle[n-1], m.idle[:n-1]
		c.it.SetBounds(lower, upper)
	} else {
		chargeKey := func(key []byte) (skip bool) {
			m.charge(1, key)
			return false
		}
		c.it, err = m.rows.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper, SkipPoint: chargeKey})
		if err != nil {
			return m.h.wrap(err)
		}
	}
	err = f(c)
	m.idle = append(m.idle, c.it)
	return errors.Join(err, m.h.wrap(c.it.Error()))
}

// rowIterator is an iterator that a meter can stop. Without a meter the limits are nil.
type walker struct {
	it                *pebble.Iterator
	h                 *handle
	meter             *meter
	forward, backward []byte
}

func (c walker) seek(key []byte) pebble.IterValidityState {
	return c.it.SeekGEWithLimit(key, c.forward)
}

func (c walker) seekBelow(key []byte) pebble.IterValidityState {
	return c.it.SeekLTWithLimit(key, c.backward)
}

func (c walker) next() pebble.IterValidityState {
	if c.meter != nil {
		c.meter.charge(len(c.it.Value())/bytesPerRow, c.it.Key())
	}
	return c.it.NextWithLimit(c.forward)
}

// stopError returns the meter's error if the iterator stopped at its limit, and otherwise nil.
func (c walker) end(at pebble.IterValidityState) error {
	if at == pebble.IterAtLimit {
		return c.meter.stopped
	}
	return nil
}

// iterate calls f with an iterator over the rows with keys in [lower, upper).
func (s *Store) iterate(lower, upper []byte, f func(c walker) error) error {
	if s.meter != nil {
		return s.meter.iterate(lower, upper, f)
	}
	return s.view(func(h *handle) error {
		it, err := h.db.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
		if err != nil {
			return h.wrap(err)
		}
		return errors.Join(f(walker{it: it, h: h}), h.wrap(errors.Join(it.Error(), it.Close())))
	})
}
