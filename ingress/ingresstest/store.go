package ingresstest

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// ReadProbe counts the rows that an engine scans in a store.
type ReadProbe struct {
	Direct   atomic.Int64 // without a limit, on the engine's goroutine
	Passed   atomic.Int64 // sequences that searches for the next message of a subject went over
	Lookups  atomic.Int64 // of single messages
	Limited  atomic.Int64
	Snapshot atomic.Int64
	Gate     atomic.Pointer[chan struct{}] // if set, a snapshot read ends only when it is closed
	Corrupt  atomic.Bool                   // reads of job rows fail
}

var ReadProbes sync.Map // by *storage.Store

func (v Store) probe() *ReadProbe {
	found, _ := ReadProbes.Load(v.Store)
	if p, ok := found.(*ReadProbe); ok {
		return p
	}
	return new(ReadProbe)
}

func (v Store) Message(id record.StreamID, seq uint64) (record.Message, error) {
	v.probe().Lookups.Add(1)
	return v.Store.Message(id, seq)
}

var errChecksum = errors.New("checksum mismatch")

func (v Store) JobRow(id record.StreamID, key []byte) ([]byte, bool, error) {
	if v.probe().Corrupt.Load() {
		return nil, false, errChecksum
	}
	return v.Store.JobRow(id, key)
}

func (v Store) JobRows(id record.StreamID, from, to []byte, rows int, f func(key, value []byte) bool) ([]byte, error) {
	if v.probe().Corrupt.Load() {
		return nil, errChecksum
	}
	return v.Store.JobRows(id, from, to, rows, f)
}

func (v Store) Scan(id record.StreamID, from uint64, f func(uint64, []byte) bool) error {
	p := v.probe()
	return v.Store.Scan(id, from, func(seq uint64, b []byte) bool { p.Direct.Add(1); return f(seq, b) })
}

func (v Store) ScanKeys(id record.StreamID, from uint64, f func(uint64) bool) error {
	return v.Scan(id, from, func(seq uint64, _ []byte) bool { return f(seq) })
}

func (v Store) ScanSubject(id record.StreamID, subject string, from uint64, f func(uint64) bool) error {
	p := v.probe()
	return v.Store.ScanSubject(id, subject, from, func(seq uint64) bool { p.Direct.Add(1); return f(seq) })
}

func (v Store) Subjects(id record.StreamID, prefix, after string, f func(string, record.SubjectStat) bool) error {
	p := v.probe()
	return v.Store.Subjects(id, prefix, after, func(s string, st record.SubjectStat) bool { p.Direct.Add(1); return f(s, st) })
}

func (v Store) NextBySubject(id record.StreamID, subject string, from uint64) (uint64, bool, error) {
	seq, ok, err := v.Store.NextBySubject(id, subject, from)
	if ok {
		v.probe().Passed.Add(int64(seq - from))
	}
	return seq, ok, err
}

type probedView struct {
	record.View
	rows *atomic.Int64
	gate *chan struct{}
	stop <-chan struct{}
}

func (v probedView) Close() error {
	if v.gate != nil {
		select {
		case <-*v.gate:
		case <-v.stop:
		}
	}
	v.rows.Add(int64(v.Used()))
	return v.View.Close()
}

func (v Store) ReadLimited(rows int) (record.View, error) {
	view, err := v.Store.ReadLimited(rows)
	return probedView{View: view, rows: &v.probe().Limited}, err
}

func (v Store) ReadSnapshot(cancel <-chan struct{}) (record.View, error) {
	view, err := v.Store.ReadSnapshot(cancel)
	p := v.probe()
	return probedView{view, &p.Snapshot, p.Gate.Load(), cancel}, err
}

// Store is a store whose reads a ReadProbe counts.
type Store struct{ *storage.Store }

func (v Store) Consumers(id record.StreamID, f func(record.StoredConsumer) bool) error {
	rows := 0
	return v.Store.Consumers(id, func(r record.StoredConsumer) bool {
		rows++
		readSlowly(rows, r.Description)
		return f(r)
	})
}

const ManyConsumers = 100

// readSlowly takes a second of virtual time for the last of the consumers that failOverWithManyConsumers creates.
func readSlowly(row int, description []byte) {
	if row == ManyConsumers && strings.Contains(string(description), "slow to read") {
		<-time.After(time.Second)
	}
}
