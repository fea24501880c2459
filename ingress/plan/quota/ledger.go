package quota

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Replica is the part of plan.Store that a Ledger reads.
type Replica interface {
	Stream(id record.StreamID) (record.StoredStream, error)
	Streams(f func(record.StoredStream) bool) error
	TakeChangedStreams() (ids []record.StreamID, known bool)
	JobRow(stream record.StreamID, key []byte) (value []byte, ok bool, err error)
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

func (k kind) serverSetting() string  { return [kinds]string{"max_file_store", "max_memory_store"}[k] }
func (k kind) accountSetting() string { return [kinds]string{"max_file", "max_mem"}[k] }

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
	used     int64 // by messages
	saved    int64 // by the saved state of jobs
	reserved sum
}

func (b *balance) total() int64    { return b.used + b.saved }
func (b *balance) messages() int64 { return b.used }

// books are the balances of an account or of the server.
type books struct {
	name   string // of the account
	of     [kinds]balance
	warned time.Time
}

// entry is one copy of a stream in the ledger.
type entry struct {
	account  *books
	group    *groupBooks
	name     string
	kind     kind
	replicas int
	maxBytes int64
	hash     uint64 // of the description that the fields above are from
	stored   int64
	planned  int64
	led      bool // planned counts instead of stored
	foreign  bool // the stream is moving, and another group owns it
	partner  bool // a dead-letter or history stream
	history  bool
	rate     rate

	hasSaved                  bool // never changes
	storedSaved, plannedSaved int64
}

// counts reports whether the entry is part of the balances.
func (e *entry) counts() bool { return !e.foreign && e.group.announced == nil }

func (e *entry) size() charge {
	if e.led {
		return chargeOf(e.planned, e.replicas)
	}
	return chargeOf(e.stored, e.replicas)
}

func (e *entry) reserved() charge { return chargeOf(e.maxBytes, e.replicas) }

// Sources are what a Ledger reads.
type Sources struct {
	// Groups returns the stream groups that exist.
	Groups func() []uint32
	// Read returns this node's replica of a group, or nil if it holds none.
	Read func(group uint32) Replica
	// Owner returns the group that the directory names for a stream, or 0. nil = streams do not move.
	Owner func(account, name string, id record.StreamID) uint32
	// RateWindow is the time constant of message rates. 0 = 5 min.
	RateWindow time.Duration
}

// Ledger holds a node's limits and, while one of them bounds bytes, what all streams use. Safe for concurrent use.
type Ledger struct {
	log      *zap.Logger
	sources  Sources
	seed     maphash.Seed
	limits   atomic.Pointer[Limits]
	metering atomic.Bool
	rowsRead atomic.Int64 // since the last poll
	wake     chan struct{}
	setting  sync.Mutex

	mu       sync.Mutex
	groups   map[uint32]*groupBooks
	accounts map[string]*books
	server   books
}

// groupBooks is one group in the ledger.
type groupBooks struct {
	id uint32

	// reading serializes the reads of the replica, so that an older one never overwrites a newer one.
	reading  sync.Mutex
	complete bool // the ledger lacks only what the replica reports as changed; guarded by reading

	// Ledger.mu guards these.
	streams   map[record.StreamID]*entry // of this node's replica
	announced totals                     // by another node that leads; unless nil, they count instead of streams
	leading   bool
}

// NewLedger returns a ledger without limits.
func NewLedger(sources Sources, log *zap.Logger) *Ledger {
	return &Ledger{
		log: log, sources: sources, seed: maphash.MakeSeed(), wake: make(chan struct{}, 1),
		groups: make(map[uint32]*groupBooks), accounts: make(map[string]*books),
	}
}

// group returns the books of a group, adding empty ones if there are none. l.mu is held.
func (l *Ledger) group(id uint32) *groupBooks {
	g := l.groups[id]
	if g == nil {
		g = &groupBooks{id: id, streams: make(map[record.StreamID]*entry)}
		l.groups[id] = g
	}
	return g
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

// BeginTerm reads the replicas, so that the first publishes of a group's term count what earlier terms stored.
func (l *Ledger) BeginTerm(group uint32) {
	if l.metering.Load() {
		_ = l.Sync() // as in Run
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	g := l.group(group)
	g.leading = true
	l.setAnnounced(g, nil)
}

// EndTerm returns the streams of a group to their stored sizes.
func (l *Ledger) EndTerm(group uint32) {
	l.mu.Lock()
	l.group(group).leading = false
	l.mu.Unlock()
	if l.metering.Load() {
		_ = l.Sync() // as in Run
	}
	l.unlead(func(e *entry) bool { return e.group.id == group })
}

func (l *Ledger) unlead(match func(*entry) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, g := range l.groups {
		for _, e := range g.streams {
			if e.led && match(e) {
				l.change(e, func() { e.led = false })
			}
		}
	}
}

// Sync reads what has changed in this node's replicas, and drops the groups that no longer exist.
func (l *Ledger) Sync() error {
	groups := l.sources.Groups()
	var errs []error
	for _, id := range groups {
		if err := l.syncGroup(id); err != nil {
			errs = append(errs, fmt.Errorf("group %d: %w", id, err))
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, g := range l.groups {
		if _, exists := slices.BinarySearch(groups, id); !exists && !g.leading {
			l.setAnnounced(g, totals{}) // a read that is still running then changes no balance
			delete(l.groups, id)
		}
	}
	return errors.Join(errs...)
}

func (l *Ledger) syncGroup(group uint32) (err error) {
	l.mu.Lock()
	g := l.group(group)
	l.mu.Unlock()
	g.reading.Lock()
	defer g.reading.Unlock()
	replica := l.sources.Read(group)
	if replica == nil {
		g.complete = false
		l.retain(g, nil)
		return nil
	}
	if ids, known := replica.TakeChangedStreams(); known && g.complete {
		err = l.readStreams(g, replica, ids)
	} else {
		err = l.readAll(g, replica)
	}
	g.complete = err == nil
	return err
}

func (l *Ledger) readStreams(g *groupBooks, replica Replica, ids []record.StreamID) error {
	for _, id := range ids {
		row, err := replica.Stream(id)
		switch {
		case errors.Is(err, record.ErrNotFound):
			l.mu.Lock()
			l.remove(g, id)
			l.mu.Unlock()
		case err != nil:
			return err
		default:
			l.store(g, id, row.Description, &row.State)
			l.readSaved(g, replica, id)
		}
	}
	return nil
}

func (l *Ledger) readAll(g *groupBooks, replica Replica) error {
	seen := make(map[record.StreamID]bool)
	err := replica.Streams(func(row record.StoredStream) bool {
		seen[row.ID] = true
		l.store(g, row.ID, row.Description, &row.State)
		l.readSaved(g, replica, row.ID)
		return true
	})
	if err == nil {
		l.retain(g, seen)
	}
	return err
}

// retain drops the streams of a group that are not in keep.
func (l *Ledger) retain(g *groupBooks, keep map[record.StreamID]bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id := range g.streams {
		if !keep[id] {
			l.remove(g, id)
		}
	}
}

// store records a stream as the replica has it.
func (l *Ledger) store(g *groupBooks, id record.StreamID, description []byte, state *record.StreamState) {
	l.rowsRead.Add(1)
	hash := maphash.Bytes(l.seed, description)
	l.mu.Lock()
	if e := g.streams[id]; e != nil && e.hash == hash {
		l.change(e, func() {
			e.stored, e.rate.lastSeq = int64(state.Bytes), max(e.rate.lastSeq, state.LastSeq)
		})
		l.mu.Unlock()
		return
	}
	l.mu.Unlock() // publishes do not wait for decoding
	d, err := plan.ParseStreamDescription(description)
	if err != nil {
		return // no node can serve the stream, and its leader reports that
	}
	var owner uint32
	if l.sources.Owner != nil {
		owner = l.sources.Owner(d.Account, d.Config.Name, id)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.entry(d.Account, g, id, d.Config)
	l.change(e, func() {
		e.hash, e.stored, e.replicas, e.maxBytes = hash, int64(state.Bytes), d.Config.Replicas, d.Config.MaxBytes
		e.history = d.Config.HistoryFor() != ""
		e.partner = d.Config.DeadLetterFor() != "" || e.history
		e.foreign, e.rate.lastSeq = owner != 0 && owner != g.id, max(state.LastSeq, d.Skipped.Last) // a skip is no load
	})
}

// Moved records that a stream has another owner. Only the copy in that group counts from now on.
func (l *Ledger) Moved(id record.StreamID, to uint32) {
	l.mu.Lock()
	groups := slices.Collect(maps.Values(l.groups))
	l.mu.Unlock()
	for _, g := range groups {
		g.reading.Lock() // a read in progress may have seen the previous owner
		l.mu.Lock()
		if e := g.streams[id]; e != nil {
			l.change(e, func() { e.foreign = g.id != to })
		}
		l.mu.Unlock()
		g.reading.Unlock()
	}
}

// entry returns a stream's entry, adding an empty one if there is none. l.mu is held.
func (l *Ledger) entry(account string, g *groupBooks, id record.StreamID, cfg *jsapi.StreamConfig) *entry {
	e := g.streams[id]
	if e == nil {
		e = &entry{account: l.books(account), group: g, name: cfg.Name, kind: kindOf(cfg), replicas: cfg.Replicas}
		g.streams[id], e.hasSaved = e, HasSaved(cfg)
	}
	return e
}

// books returns the balances of an account. l.mu is held.
func (l *Ledger) books(account string) *books {
	b := l.accounts[account]
	if b == nil {
		b = &books{name: account}
		l.accounts[account] = b
	}
	return b
}

// remove drops a stream. l.mu is held.
func (l *Ledger) remove(g *groupBooks, id record.StreamID) {
	if e := g.streams[id]; e != nil {
		l.post(e, -1)
		delete(g.streams, id)
	}
}

// change runs edit, which modifies e, and adjusts the balances. l.mu is held.
func (l *Ledger) change(e *entry, edit func()) {
	l.post(e, -1)
	edit()
	l.post(e, +1)
}

// post adds an entry to the balances, or with sign -1 subtracts it. l.mu is held.
func (l *Ledger) post(e *entry, sign int64) {
	if !e.counts() {
		return
	}
	used, saved, reserved := e.size(), e.saved(), e.reserved()
	account, server := &e.account.of[e.kind], &l.server.of[e.kind]
	account.used += sign * used.account
	server.used += sign * used.server
	account.saved += sign * saved.account
	server.saved += sign * saved.server
	account.reserved.add(sign * reserved.account)
	server.reserved.add(sign * reserved.server)
}
