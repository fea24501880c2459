package quota

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Replica is this node's applied state of a group. See ingress.Rows for the methods.
type Replica interface {
	Stream(id record.StreamID) (description []byte, st record.StreamState, err error)
	All(
		stream func(id record.StreamID, description []byte, st *record.StreamState),
		consumer func(id record.StreamID, description []byte),
	) error
}

// changeTracker is a Replica that knows which streams changed since the previous call. Any other is read in full.
type changeTracker interface {
	TakeChangedStreams() (ids []record.StreamID, known bool)
}

// kind is the storage setting of a stream.
type kind uint8

const (
	file kind = iota
	memory
	kinds
)

func kindOf(cfg *jsapi.StreamConfig) kind {
	if cfg.Storage == jsapi.MemoryStorage {
		return memory
	}
	return file
}

// charge is a number of bytes as an account and as the server count it.
type charge struct{ account, server int64 }

// chargeOf saturates, because max_bytes may be any int64.
func chargeOf(bytes int64, replicas int) charge {
	bytes, n := max(bytes, 0), int64(max(replicas, 1))
	if bytes > math.MaxInt64/n {
		return charge{account: math.MaxInt64, server: bytes}
	}
	return charge{account: bytes * n, server: bytes}
}

// balance is what an account or the server uses and has reserved of one kind of storage.
type balance struct {
	used     int64
	reserved sum
}

// books are the balances of an account or of the server.
type books struct {
	of     [kinds]balance
	warned time.Time
}

// entry is one stream in the ledger.
type entry struct {
	account  *books
	group    uint32
	kind     kind
	replicas int
	maxBytes int64
	hash     uint64 // of the description that the fields above are from
	stored   int64
	planned  int64
	led      bool // planned counts instead of stored
}

func (e *entry) used() charge {
	if e.led {
		return chargeOf(e.planned, e.replicas)
	}
	return chargeOf(e.stored, e.replicas)
}

func (e *entry) reserved() charge { return chargeOf(e.maxBytes, e.replicas) }

// Ledger holds a node's limits and, while one of them bounds bytes, what all streams use. Safe for concurrent use.
type Ledger struct {
	log      *zap.Logger
	read     func(group uint32) Replica
	seed     maphash.Seed
	limits   atomic.Pointer[Limits]
	metering atomic.Bool
	rowsRead atomic.Int64 // since the last poll
	wake     chan struct{}
	setting  sync.Mutex
	groups   []groupSync // group 1 first

	mu       sync.Mutex
	streams  map[record.StreamID]*entry
	accounts map[string]*books
	server   books
}

// groupSync serializes the reads of one replica, so that an older one never overwrites a newer one.
type groupSync struct {
	sync.Mutex
	complete bool // the ledger lacks only what the replica reports as changed
}

// NewLedger returns a ledger without limits for the stream groups 1 to groups.
func NewLedger(groups uint32, read func(group uint32) Replica, log *zap.Logger) *Ledger {
	return &Ledger{
		log: log, read: read, seed: maphash.MakeSeed(), wake: make(chan struct{}, 1), groups: make([]groupSync, groups),
		streams: make(map[record.StreamID]*entry), accounts: make(map[string]*books),
	}
}

// Limits returns the limits in force. It is nil if there are none, or if l is nil.
func (l *Ledger) Limits() *Limits {
	if l == nil {
		return nil
	}
	return l.limits.Load()
}

// SetLimits puts limits in force. The first byte limit makes it read every stream's row.
func (l *Ledger) SetLimits(limits *Limits) {
	l.setting.Lock()
	defer l.setting.Unlock()
	metering := limits.boundsAnyBytes()
	if metering && !l.metering.Load() {
		l.unlead(func(*entry) bool { return true }) // planned sizes were not kept current
		_ = l.Sync()                                // Run tries again
	}
	l.limits.Store(limits)
	l.metering.Store(metering)
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

const (
	// pollEvery is the shortest pause between two reads of the replicas.
	pollEvery = 10 * time.Millisecond
	// pausePerRow lengthens the pause, up to a second, when many streams are changing. It is not derived from the time
	// that a read took, because a busy machine would then poll least when usage grows fastest.
	pausePerRow = 50 * time.Microsecond
)

// Run keeps the ledger current until ctx ends. It is idle while no limit bounds bytes.
func (l *Ledger) Run(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-l.wake:
		case <-timer.C:
		}
		if l.metering.Load() {
			_ = l.Sync() // the node reports a replica that it cannot read; its streams keep their last sizes
			timer.Reset(min(max(pollEvery, pausePerRow*time.Duration(l.rowsRead.Swap(0))), time.Second))
		}
	}
}

// BeginTerm reads the replicas, so that the first publishes of a term count what earlier terms stored.
func (l *Ledger) BeginTerm() {
	if l.metering.Load() {
		_ = l.Sync() // as in Run
	}
}

// EndTerm returns the streams of a group to their stored sizes.
func (l *Ledger) EndTerm(group uint32) {
	if l.metering.Load() {
		_ = l.Sync() // as in Run
		l.unlead(func(e *entry) bool { return e.group == group })
	}
}

func (l *Ledger) unlead(match func(*entry) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.streams {
		if e.led && match(e) {
			l.change(e, func() { e.led = false })
		}
	}
}

// Sync reads what has changed in this node's replicas.
func (l *Ledger) Sync() error {
	var errs []error
	for i := range l.groups {
		if err := l.syncGroup(uint32(i) + 1); err != nil {
			errs = append(errs, fmt.Errorf("group %d: %w", i+1, err))
		}
	}
	return errors.Join(errs...)
}

func (l *Ledger) syncGroup(group uint32) (err error) {
	g := &l.groups[group-1]
	g.Lock()
	defer g.Unlock()
	replica := l.read(group)
	var ids []record.StreamID
	known := false
	if t, ok := replica.(changeTracker); ok {
		ids, known = t.TakeChangedStreams()
	}
	if known && g.complete {
		err = l.readStreams(group, replica, ids)
	} else {
		err = l.readAll(group, replica)
	}
	g.complete = err == nil
	return err
}

func (l *Ledger) readStreams(group uint32, replica Replica, ids []record.StreamID) error {
	for _, id := range ids {
		description, state, err := replica.Stream(id)
		switch {
		case errors.Is(err, record.ErrNotFound):
			l.mu.Lock()
			l.remove(id)
			l.mu.Unlock()
		case err != nil:
			return err
		default:
			l.store(group, id, description, state.Bytes)
		}
	}
	return nil
}

func (l *Ledger) readAll(group uint32, replica Replica) error {
	seen := make(map[record.StreamID]bool)
	err := replica.All(func(id record.StreamID, description []byte, state *record.StreamState) {
		seen[id] = true
		l.store(group, id, description, state.Bytes)
	}, func(record.StreamID, []byte) {})
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, e := range l.streams {
		if e.group == group && !seen[id] {
			l.remove(id)
		}
	}
	return nil
}

// store records a stream as the replica has it.
func (l *Ledger) store(group uint32, id record.StreamID, description []byte, bytes uint64) {
	l.rowsRead.Add(1)
	hash := maphash.Bytes(l.seed, description)
	l.mu.Lock()
	if e := l.streams[id]; e != nil && e.hash == hash {
		l.change(e, func() { e.stored = int64(bytes) })
		l.mu.Unlock()
		return
	}
	l.mu.Unlock() // publishes do not wait for decoding
	d, err := plan.ParseStreamDescription(description)
	if err != nil {
		return // no node can serve the stream, and its leader reports that
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.entry(d.Account, group, id, d.Config)
	l.change(e, func() {
		e.hash, e.stored, e.replicas, e.maxBytes = hash, int64(bytes), d.Config.Replicas, d.Config.MaxBytes
	})
}

// entry returns a stream's entry, adding an empty one if there is none. l.mu is held.
func (l *Ledger) entry(account string, group uint32, id record.StreamID, cfg *jsapi.StreamConfig) *entry {
	e := l.streams[id]
	if e == nil {
		e = &entry{account: l.books(account), group: group, kind: kindOf(cfg), replicas: cfg.Replicas}
		l.streams[id] = e
	}
	return e
}

// books returns the balances of an account. l.mu is held.
func (l *Ledger) books(account string) *books {
	b := l.accounts[account]
	if b == nil {
		b = new(books)
		l.accounts[account] = b
	}
	return b
}

// remove drops a stream. l.mu is held.
func (l *Ledger) remove(id record.StreamID) {
	if e := l.streams[id]; e != nil {
		l.change(e, func() { e.stored, e.planned, e.maxBytes = 0, 0, 0 })
		delete(l.streams, id)
	}
}

// change runs edit, which modifies e, and adjusts the balances. l.mu is held.
func (l *Ledger) change(e *entry, edit func()) {
	usedBefore, reservedBefore := e.used(), e.reserved()
	edit()
	used, reserved := e.used(), e.reserved()
	account, server := &e.account.of[e.kind], &l.server.of[e.kind]
	account.used += used.account - usedBefore.account
	server.used += used.server - usedBefore.server
	account.reserved.add(reserved.account - reservedBefore.account)
	server.reserved.add(reserved.server - reservedBefore.server)
}
