package plan

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/holdfast-mq/holdfast/replication/command"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// applyJobRow keeps a deleted row as nil, so that scans pass it as they do in a real store.
func (w *world) applyJobRow(_ record.StreamID, row command.JobRow) {
	if w.jobRows == nil {
		w.jobRows = map[string][]byte{}
	}
	switch row.Op {
	case command.JobPut:
		w.jobRows[string(row.Key)] = row.Value
	case command.JobDelete:
		w.jobRows[string(row.Key)] = nil
	case command.JobDeleteRange:
		maps.DeleteFunc(w.jobRows, func(key string, _ []byte) bool { return key >= string(row.Key) && key < string(row.Value) })
	}
}

func (w *world) JobRow(_ record.StreamID, key []byte) ([]byte, bool, error) {
	return w.jobRows[string(key)], w.jobRows[string(key)] != nil, nil
}

func (w *world) JobRows(_ record.StreamID, from, to []byte, rows int, f func(key, value []byte) bool) ([]byte, error) {
	w.jobScans++
	var keys []string
	for key := range w.jobRows {
		if key >= string(from) && key < string(to) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	for i, key := range keys {
		if value := w.jobRows[key]; value != nil && !f([]byte(key), value) {
			break
		}
		if i == rows {
			return []byte(key), nil
		}
	}
	return nil, nil
}

type noIndexer struct{}

func (noIndexer) Stored(*record.Message)  {}
func (noIndexer) Removed(*record.Message) {}
func (noIndexer) Purged()                 {}
func (noIndexer) Seal()                   {}

func (w *world) jobQueue() *Stream {
	s := w.p.Create(1, []byte("queue"), 1)
	s.SetIndexer(noIndexer{})
	w.p.Flush()
	w.commitAll()
	return s
}

func rowKey(n int) []byte { return fmt.Appendf(nil, "%04d", n) }

func TestJobRowsMatchAMapWhateverIsInFlight(t *testing.T) {
	t.Parallel()
	const keys = 1500
	for seed := range uint64(4) {
		rng, w := rand.New(rand.NewPCG(seed, 0)), newWorld(t, Config{})
		rows, model := w.jobQueue().JobRows(7), make([][]byte, keys)
		for step := range 3000 {
			from := rng.IntN(keys)
			to := min(from+rng.IntN(1+rng.IntN(keys/2)), keys)
			switch op := rng.IntN(100); {
			case op < 2:
				for n := from; n < to; n++ {
					model[n] = nil
					if op == 0 {
						rows.Delete(rowKey(n))
					} else {
						model[n] = rowKey(step)
						rows.Put(rowKey(n), model[n])
					}
				}
			case op < 3:
				clear(model[from:to])
				rows.DeleteRange(rowKey(from), rowKey(to))
			case op < 15:
				model[from] = []byte{}
				rows.Put(rowKey(from), nil)
			case op < 25:
				model[from] = nil
				rows.Delete(rowKey(from))
			case op < 30:
				w.p.Flush()
			case op < 35 && len(w.queue) > 0:
				w.commit()
			case op == 35 && len(w.queue) > 0:
				w.refuse(record.ErrRefused)
				w.commitAll()
				w.p.BarrierDone(nil)
				for n := range model {
					model[n] = w.jobRows[rows.prefix+string(rowKey(n))]
				}
			case op < 50:
				if got, ok := rows.Get(rowKey(from)); ok != (model[from] != nil) || !bytes.Equal(got, model[from]) {
					t.Fatalf("seed %d, step %d: row %d is %q, %v; want %q", seed, step, from, got, ok, model[from])
				}
			default:
				for range 1 + rng.IntN(20) {
					i := slices.IndexFunc(model[from:to], func(v []byte) bool { return v != nil })
					key, value, ok := rows.Seek(rowKey(from), rowKey(to))
					wrongRow := ok && (!bytes.Equal(key, rowKey(from+i)) || !bytes.Equal(value, model[from+i]))
					if ok != (i >= 0) || wrongRow {
						t.Fatalf("seed %d, step %d: seek from %d to %d found %q = %q, want offset %d", seed, step, from, to, key, value, i)
					}
					from += i + 1
				}
			}
		}
	}
}

func TestConsecutiveSeeksShareAScan(t *testing.T) {
	t.Parallel()
	w := newWorld(t, Config{})
	rows := w.jobQueue().JobRows(1)
	for n := range 2000 {
		rows.Put(rowKey(n), nil)
	}
	w.p.Flush()
	w.commitAll()
	for n := range 2000 {
		key, _, _ := rows.Seek(rowKey(n), rowKey(9999))
		rows.Delete(key)
	}
	if w.jobScans > 12 {
		t.Errorf("%d scans for 2000 rows", w.jobScans)
	}
}

func TestRemovingTheNewestJobOfASubjectDoesNotSearch(t *testing.T) {
	t.Parallel()
	w := newWorld(t, Config{TailBytes: 1})
	s := w.jobQueue()
	subjects := []string{"a", "b"}
	for _, subject := range subjects {
		s.Store(subject, nil, nil, "") // a delayed job
	}
	for n := range 100 {
		subject := subjects[n%2]
		older, newer := s.Store(subject, nil, nil, "").Seq, s.Store(subject, nil, nil, "").Seq
		w.p.Flush()
		w.commitAll()
		s.Remove(older)
		s.Remove(newer)
		if got := s.SubjectStat(subject); got.Count != 1 || got.Last != uint64(1+n%2) {
			t.Fatalf("subject %s after round %d: %+v", subject, n, got)
		}
	}
	if w.passed > 0 {
		t.Errorf("searches passed %d sequences", w.passed)
	}
}

// emptier declares a range empty when an envelope is sealed.
type emptier struct {
	noIndexer

	rows     *JobRows
	from, to int
}

func (e emptier) Seal() { e.rows.Emptied(rowKey(e.from), rowKey(e.to)) }

func TestEmptiedRangeReplacesItsDeletes(t *testing.T) {
	t.Parallel()
	w := newWorld(t, Config{})
	s := w.jobQueue()
	rows := s.JobRows(1)
	for n := range 100 {
		rows.Put(rowKey(n), []byte("v"))
	}
	w.p.Flush()
	w.commitAll()
	for n := 10; n < 60; n++ {
		rows.Delete(rowKey(n))
	}
	rows.Delete(rowKey(80))
	s.SetIndexer(emptier{rows: rows, from: 10, to: 60})
	w.p.Flush()
	w.commitAll()
	for n := range 100 {
		value, listed := w.jobRows[rows.prefix+string(rowKey(n))] // a single delete leaves nil
		if inRange := n >= 10 && n < 60; listed == inRange || (value != nil) != (!inRange && n != 80) {
			t.Errorf("row %d is %q, listed %v", n, value, listed)
		}
	}
}
