package saved

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/internal/feature"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/journal"
	"github.com/holdfast-mq/holdfast/ingress/internal/leader"
	"github.com/holdfast-mq/holdfast/ingress/internal/quota"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

const (
	// scanRows is how many rows are read at once. Each has up to 32 KiB.
	scanRows = 128
	// levelPoll is how often an idle Counter checks whether the cluster has reached its feature level.
	levelPoll = time.Minute
)

// kinds are the first bytes of the keys that count as saved state. The Counter's row has a size for each, in this order.
var kinds = [...]byte{ //nolint:gochecknoglobals // never changed
	1,      // the checkpoints and signals of dead letters
	57,     // kept results
	97, 98, // checkpoints and signals
	journal.SizeKind,
	177, 178, // what failure jobs know of their failed jobs
}

// sizeOf returns the bytes that a row counts. Package journal keeps the sum of journals and mailboxes in one row, so only
// that row counts for them. This spares each step of a workflow a read.
func sizeOf(key, value []byte) uint64 {
	if key[0] == journal.SizeKind {
		return journal.SizeIn(value)
	}
	return uint64(len(key) + len(value))
}

// Counter tracks the size of the saved state of a stream that this node leads. It is nil for a stream without jobs.
type Counter struct {
	st       *leader.Stream
	rows     *plan.JobRows
	scanning bool // a scanOp is pending

	// The row.
	total  uint64
	exempt uint64 // the jobs up to this sequence were accepted before saved state counted, so no quota stops them
	sizes  [len(kinds)]uint64
	next   []byte // the keys from this one on are not counted yet; empty once all are
}

// Count returns the Counter of a stream that has a plan.Indexer.
func Count(st *leader.Stream) *Counter {
	c := &Counter{st: st, rows: st.Plan().JobRows(0)}
	st.Plan().WatchJobRows(c)
	c.Reload()
	return c
}

func (c *Counter) numbers() []*uint64 {
	all := []*uint64{&c.total, &c.exempt}
	for i := range c.sizes {
		all = append(all, &c.sizes[i])
	}
	return all
}

// Reload discards the planned count, after the plan was rebuilt.
func (c *Counter) Reload() {
	if c == nil {
		return
	}
	value, ok := c.rows.Get([]byte{quota.SavedKind})
	for _, n := range c.numbers() {
		var size int
		*n, size = binary.Uvarint(value)
		value = value[max(size, 0):]
	}
	c.next = value
	if !ok {
		c.next = kinds[:1]
	}
	c.continueScan()
}

// Bytes returns the planned size.
func (c *Counter) Bytes() uint64 {
	if c == nil {
		return 0
	}
	return c.total
}

// saveRow updates the total, and stores the row. It deletes the row if there is no saved state.
func (c *Counter) store() {
	stored := c.total > 0
	c.total = 0
	for _, size := range c.sizes {
		c.total += size
	}
	if c.total > 0 {
		var value []byte
		for _, n := range c.numbers() {
			value = binary.AppendUvarint(value, *n)
		}
		c.rows.Put([]byte{quota.SavedKind}, append(value, c.next...))
		return
	}
	c.exempt = 0
	if stored {
		c.rows.Delete([]byte{quota.SavedKind})
	}
}

func (c *Counter) counted(key []byte) bool { return len(c.next) == 0 || bytes.Compare(key, c.next) < 0 }

// Changing is called by the plan before it sets a row, or with a nil value deletes it.
func (c *Counter) Changing(key, value []byte) {
	i := slices.Index(kinds[:], key[0])
	if i >= 0 && !c.counted(key) && c.enabled() {
		c.scan()
	}
	if i < 0 || !c.counted(key) {
		return
	}
	if old, ok := c.rows.Get(key); ok {
		c.sizes[i] -= sizeOf(key, old)
	}
	if value != nil {
		c.sizes[i] += sizeOf(key, value)
	}
	c.store()
}

// Deleting is called by the plan before it deletes a range: either of whole kinds, as in a purge, or within one kind.
func (c *Counter) Deleting(from, to []byte) {
	for i, kind := range kinds {
		switch {
		case c.sizes[i] == 0:
		case bytes.Compare(from, []byte{kind}) <= 0 && kind < to[0]:
			c.sizes[i] = 0
		case bytes.HasPrefix(from, []byte{kind}):
			for at := from; bytes.Compare(at, to) < 0; {
				at = c.rows.Scan(at, to, scanRows, func(key, value []byte) {
					if c.counted(key) {
						c.sizes[i] -= sizeOf(key, value)
					}
				})
			}
		}
	}
	c.store()
}

func (c *Counter) enabled() bool {
	level := c.st.Group.Features
	return level == nil || level() >= feature.SavedStateSize
}

// scan counts the next rows that were stored without being counted.
func (c *Counter) scan() {
	for i, kind := range kinds {
		if len(c.next) == 0 || c.next[0] != kind {
			continue
		}
		c.next = c.rows.Scan(c.next, []byte{kind + 1}, scanRows, func(key, value []byte) {
			c.sizes[i] += sizeOf(key, value)
			if kind < journal.SizeKind { // state of a kind that release 0.4.0 stored without a quota
				c.exempt = cmp.Or(c.exempt, c.st.Plan().State().LastSeq)
			}
		})
		if c.next[0] != kind { // this kind is complete, so continue with the next one, if there is any
			c.next = kinds[i+1 : min(i+2, len(kinds))]
		}
	}
	c.store()
}

// continueScan schedules the next scanOp, while rows are uncounted. Below the feature level, it only polls for that level.
func (c *Counter) continueScan() {
	if c.scanning || len(c.next) == 0 || c.st.Gone {
		return
	}
	op := &scanOp{c: c}
	c.scanning = true
	if c.enabled() {
		c.st.Yield(op)
	} else {
		c.st.Group.Later(levelPoll, func() { op.Done(nil) })
	}
}

// scanOp is one step of the count in the background.
type scanOp struct {
	plan.OpBase
	c *Counter
}

// Plan implements plan.Op.
func (o *scanOp) Plan(*plan.Planner) uint64 {
	st := o.c.st
	if st.Gone || st.Plan() == nil {
		o.c.next = nil
		return 0
	}
	o.c.scan()
	return st.DependsOn()
}

// Done implements plan.Op.
func (o *scanOp) Done(*plan.Planner) {
	o.c.scanning = false
	o.c.continueScan()
}

// Fail implements plan.Op. The next leader continues.
func (*scanOp) Fail(bool) {}
