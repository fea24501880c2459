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
	return newView(&meter{owner: s, handle: h, reader: h.db, limit: rows}), nil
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
	return newView(&meter{owner: s, handle: h, reader: snap, snapshot: snap, limit: math.MaxInt, cancel: cancel}), nil
}

// meteredView reuses the readers of Store, which go through its meter if it has one.
type meteredView struct{ *Store }

func newView(m *meter) meteredView {
	m.forwardLimit[0] = math.MaxUint8
	return meteredView{&Store{meter: m}}
}

// Used implements record.View.
func (v meteredView) Used() int { return v.meter.used }

// Close implements record.View.
func (v meteredView) Close() error {
	m := v.meter
	err := m.closeIterators()
	if m.snapshot != nil {
		err = errors.Join(err, m.snapshot.Close())
	}
	m.owner.release(m.handle)
	return m.handle.wrapCorruption(err)
}

// meter counts the rows that a view reads and stops its iterators.
//
// Pebble skips any number of tombstones in one step, and can limit a step only by key. However, it passes each key to
// SkipPoint, and compares the next key with the caller's limit slice. The meter therefore counts keys in SkipPoint, with
// limits that lie beyond all keys. To stop the iterator in the middle of a step, it overwrites them with the opposite end.
type meter struct {
	owner         *Store
	handle        *handle
	reader        pebble.Reader
	snapshot      *pebble.Snapshot // nil for a limited view
	cancel        <-chan struct{}
	idleIterators []*pebble.Iterator // for reuse: a seek costs a fraction of a new iterator

	used, limit, usedAtLastYield int     // in rows
	forwardLimit, backwardLimit  [1]byte // the key limits that the iterators share
	stopErr                      error
}

func (m *meter) closeIterators() (err error) {
	for _, it := range m.idleIterators {
		err = errors.Join(err, it.Close())
	}
	return err
}

// charge adds to the cost, and stops the meter at its limit or on cancellation. key is the visited row, or nil.
func (m *meter) charge(rows int, key []byte) {
	m.used += rows
	switch {
	case m.stopErr != nil:
	case m.used >= m.limit:
		m.stop(limitErrorAt(key))
	case m.snapshot != nil && m.used-m.usedAtLastYield >= yieldEvery:
		m.usedAtLastYield = m.used
		select {
		case <-m.cancel:
			m.stop(fmt.Errorf("storage: snapshot read canceled: %w", record.ErrClosed))
		default:
			runtime.Gosched()
		}
	}
}

func (m *meter) stop(err error) {
	m.stopErr = err
	m.forwardLimit[0], m.backwardLimit[0] = 0, math.MaxUint8
}

// limitErrorAt returns the record.LimitError that tells the caller to continue after key.
func limitErrorAt(key []byte) error {
	switch {
	case len(key) == messageKeySize && key[0] == prefixMessage:
		return &record.LimitError{Seq: trailingUint64(key)}
	case len(key) == timerKeySize && key[0] == prefixTimer:
		return &record.LimitError{Timer: parseTimerKey(key)}
	case len(key) >= jobPrefixSize && key[0] == prefixJob:
		return &record.LimitError{JobKey: string(key[jobPrefixSize:])}
	case len(key) > streamPrefixSize && key[0] == prefixStat:
		return &record.LimitError{Subject: string(key[streamPrefixSize:])}
	case len(key) > streamPrefixSize && key[0] == prefixSubject:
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
	if m.stopErr != nil {
		return false, m.stopErr
	}
	return m.handle.getFrom(m.reader, key, func(val []byte) error {
		m.charge(len(val)/bytesPerRow, nil)
		return f(val)
	})
}

func (m *meter) iterate(lower, upper []byte, f func(c rowIterator) error) (err error) {
	m.charge(seekCost, nil)
	if m.stopErr != nil {
		return m.stopErr
	}
	c := rowIterator{handle: m.handle, meter: m, forwardLimit: m.forwardLimit[:], backwardLimit: m.backwardLimit[:]}
	if n := len(m.idleIterators); n > 0 {
		c.iter, m.idleIterators = m.idleIterators[n-1], m.idleIterators[:n-1]
		c.iter.SetBounds(lower, upper)
	} else {
		chargeKey := func(key []byte) (skip bool) {
			m.charge(1, key)
			return false
		}
		c.iter, err = m.reader.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper, SkipPoint: chargeKey})
		if err != nil {
			return m.handle.wrapCorruption(err)
		}
	}
	err = f(c)
	m.idleIterators = append(m.idleIterators, c.iter)
	return errors.Join(err, m.handle.wrapCorruption(c.iter.Error()))
}

// rowIterator is an iterator that a meter can stop. Without a meter the limits are nil.
type rowIterator struct {
	iter                        *pebble.Iterator
	handle                      *handle
	meter                       *meter
	forwardLimit, backwardLimit []byte
}

func (c rowIterator) seek(key []byte) pebble.IterValidityState {
	return c.iter.SeekGEWithLimit(key, c.forwardLimit)
}

func (c rowIterator) seekBelow(key []byte) pebble.IterValidityState {
	return c.iter.SeekLTWithLimit(key, c.backwardLimit)
}

func (c rowIterator) next() pebble.IterValidityState {
	if c.meter != nil {
		c.meter.charge(len(c.iter.Value())/bytesPerRow, c.iter.Key())
	}
	return c.iter.NextWithLimit(c.forwardLimit)
}

// stopError returns the meter's error if the iterator stopped at its limit, and otherwise nil.
func (c rowIterator) stopError(state pebble.IterValidityState) error {
	if state == pebble.IterAtLimit {
		return c.meter.stopErr
	}
	return nil
}

// iterate calls f with an iterator over the rows with keys in [lower, upper).
func (s *Store) iterate(lower, upper []byte, f func(c rowIterator) error) error {
	if s.meter != nil {
		return s.meter.iterate(lower, upper, f)
	}
	return s.withHandle(func(h *handle) error {
		it, err := h.db.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
		if err != nil {
			return h.wrapCorruption(err)
		}
		return errors.Join(f(rowIterator{iter: it, handle: h}), h.wrapCorruption(errors.Join(it.Error(), it.Close())))
	})
}
