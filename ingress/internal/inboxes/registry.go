package inboxes

import (
	"context"
	"encoding/json"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// Limits of a Registry.
const (
	// MaxRows is the most inboxes recorded for one group.
	MaxRows = 1 << 17
	// MaxSubject is the longest reply subject that is recorded, in bytes.
	MaxSubject = 512
	// WriteEvery is the shortest pause between two batches of writes.
	WriteEvery = 100 * time.Millisecond
	// SweepEvery is how often rows are checked for expiry.
	SweepEvery = 5 * time.Second

	// gatherFor delays the first write after a quiet period, so that the subscription reaches the interest table.
	gatherFor = 5 * time.Millisecond
	// rowsPerWrite keeps one write well below the limit of the metadata group.
	rowsPerWrite = 512
)

// Inbox is a reply subject in an account.
type Inbox struct{ Account, Subject string }

// Pull describes the pull requests of an inbox.
type Pull struct {
	// Batch and Bytes are the size of the request.
	Batch int `json:"batch"`
	Bytes int `json:"bytes,omitempty"`
	// Heartbeat is set if the request asks for idle heartbeats, as continuous consumers do.
	Heartbeat bool `json:"heartbeat,omitempty"`
	// Keep is how long the row is kept after the last request.
	Keep time.Duration `json:"keep"`
}

// Store is the metadata group.
type Store interface {
	Scan(prefix string, f func(record.MetaRow) bool)
	Write(ctx context.Context, conds []record.MetaCond, writes []record.MetaWrite) error
}

type entry struct {
	pull   Pull
	seen   time.Time
	stored bool
	// stale is set while the worker may still count on a request that an earlier leader held.
	stale bool
}

// Registry holds the inboxes of one group for one leadership term. It is safe for concurrent use.
type Registry struct {
	prefix     string
	store      Store
	subscribed func(Inbox) bool
	log        *zap.Logger
	added      chan struct{}

	mu       sync.Mutex
	entries  map[Inbox]*entry
	unstored []Inbox
	warned   bool
}

// New returns an empty registry. subscribed reports whether an inbox may have a subscriber.
func New(group uint32, store Store, subscribed func(Inbox) bool, log *zap.Logger) *Registry {
	return &Registry{
		prefix: "inbox/" + strconv.FormatUint(uint64(group), 10) + "/", store: store, subscribed: subscribed, log: log,
		added: make(chan struct{}, 1), entries: make(map[Inbox]*entry),
	}
}

// Note records a pull request. It does not wait for the write.
func (r *Registry) Note(in Inbox, p Pull) {
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	if e := r.entries[in]; e != nil {
		e.seen = now
		// A request of full size means that the worker counts on no earlier one.
		e.stale = e.stale && (p.Batch < e.pull.Batch || p.Bytes < e.pull.Bytes)
		return
	}
	if len(r.entries) >= MaxRows || len(in.Subject) > MaxSubject {
		if !r.warned {
			r.warned = true
			r.log.Warn("too many workers, or a reply subject is too long; "+
				"some will resume late if this leader crashes", zap.Int("max_workers", MaxRows),
				zap.Int("max_subject_bytes", MaxSubject))
		}
		return
	}
	in.Subject = strings.Clone(in.Subject)
	r.entries[in] = &entry{pull: p, seen: now}
	r.unstored = append(r.unstored, in)
	select {
	case r.added <- struct{}{}:
	default:
	}
}

// Load adopts the rows of earlier leaders and marks their workers as stale. A row that was adopted before is skipped,
// so Load may be called again when the local replica has caught up.
func (r *Registry) Load() {
	now := time.Now()
	r.store.Scan(r.prefix, func(row record.MetaRow) bool {
		escaped, subject, _ := strings.Cut(strings.TrimPrefix(row.Key, r.prefix), "/")
		account, err := url.PathUnescape(escaped)
		var p Pull
		if err != nil || json.Unmarshal(row.Value, &p) != nil {
			r.log.Warn("skipping an inbox row that cannot be decoded", zap.String("key", row.Key))
			return true
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		if in := (Inbox{account, subject}); r.entries[in] == nil {
			r.entries[in] = &entry{pull: p, seen: now, stored: true, stale: true}
		}
		return true
	})
}

// TakeStale returns the stale inboxes that have a subscriber, each once, and how many stale ones remain.
func (r *Registry) TakeStale() (stale map[Inbox]Pull, left int) {
	stale = make(map[Inbox]Pull)
	r.mu.Lock()
	defer r.mu.Unlock()
	for in, e := range r.entries {
		switch {
		case !e.stale:
		case r.subscribed(in):
			e.stale, stale[in] = false, e.pull
		default:
			left++
		}
	}
	return stale, left
}

// Run writes new rows and deletes expired ones until ctx ends.
func (r *Registry) Run(ctx context.Context) {
	sweep := time.NewTicker(SweepEvery)
	defer sweep.Stop()
	var due <-chan time.Time // nil while nothing is to be written
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.added:
			if due == nil {
				due = time.After(gatherFor)
			}
		case <-due:
			writes, more := r.takeUnstored()
			r.write(ctx, writes)
			if due = nil; more || len(writes) > 0 {
				due = time.After(WriteEvery)
			}
		case <-sweep.C:
			r.write(ctx, r.takeExpired())
		}
	}
}

// takeUnstored returns the rows to add, and whether any inbox is left for the next batch.
func (r *Registry) takeUnstored() (writes []record.MetaWrite, more bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	inboxes := r.unstored
	r.unstored = nil
	for _, in := range inboxes {
		switch e := r.entries[in]; {
		case r.subscribed(in):
			value, _ := json.Marshal(e.pull) // plain numbers
			e.stored = true
			writes = append(writes, record.MetaWrite{Key: r.key(in), Value: value})
		case time.Since(e.seen) < WriteEvery: // its subscription may still be on its way
			r.unstored = append(r.unstored, in)
		default:
			delete(r.entries, in)
		}
	}
	return writes, len(r.unstored) > 0
}

// takeExpired forgets the stored inboxes that are no longer in use and returns the deletions of their rows.
func (r *Registry) takeExpired() (writes []record.MetaWrite) {
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	for in, e := range r.entries {
		// One idle period lets a worker reconnect.
		if idle := now.Sub(e.seen); e.stored && idle >= SweepEvery && (idle > e.pull.Keep || !r.subscribed(in)) {
			delete(r.entries, in)
			writes = append(writes, record.MetaWrite{Key: r.key(in)})
		}
	}
	return writes
}

func (r *Registry) key(in Inbox) string {
	return r.prefix + url.PathEscape(in.Account) + "/" + in.Subject
}

// write applies the writes in bounded batches, repeating one that fails until ctx ends.
func (r *Registry) write(ctx context.Context, writes []record.MetaWrite) {
	for len(writes) > 0 && ctx.Err() == nil {
		n := min(len(writes), rowsPerWrite)
		err := r.store.Write(ctx, nil, writes[:n])
		if err == nil {
			writes = writes[n:]
			continue
		}
		r.log.Debug("inbox rows not written; retrying", zap.Error(err))
		select {
		case <-ctx.Done():
		case <-time.After(time.Second):
		}
	}
}
