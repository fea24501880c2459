package saved

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs/journal"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/storage/codec"
)

const (
	// scanRows is how many rows are read at once. Each has up to 32 KiB.
	scanRows = 128
)

// kinds are the first bytes of the keys that count as saved state. The Counter's row has a size for each, in this order.
var kinds = [...]byte{ //nolint:gochecknoglobals // never changed
	rowkind.Saved, rowkind.BatchResult, rowkind.StepCheckpoint, rowkind.StepSignals, rowkind.JournalState,
	rowkind.FailureRecord, rowkind.FailureCheckpoint,
}

// sizeOf returns the bytes that a row counts. Package journal keeps the sum of journals and mailboxes in one row, so only
// that row counts for them. This spares each step of a workflow a read.
func sizeOf(key, value []byte) uint64 {
	if key[0] == rowkind.JournalState {
		return journal.SizeIn(value)
	}
	return uint64(len(key) + len(value))
}

// Counter tracks the size of the saved state of a stream that this node leads. It is nil for a stream without jobs.
type Counter struct {
	stream   *leader.Stream
	rows     *plan.JobRows
	scanning bool // a scanOp is pending

	// The row.
	total         uint64
	exemptUpTo    uint64 // the jobs up to this sequence were accepted before saved state counted, so no quota stops them
	sizes         [len(kinds)]uint64
	uncountedFrom []byte // the keys from this one on are not counted yet; empty once all are
}

// Count returns the Counter of a stream that has a plan.Indexer.
func Count(st *leader.Stream) *Counter {
	c := &Counter{stream: st, rows: st.Plan().JobRows(0)}
	st.Plan().WatchJobRows(c)
	c.Reload()
	return c
}

func (c *Counter) encodedFields() []*uint64 {
	all := []*uint64{&c.total, &c.exemptUpTo}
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
	value, ok := c.rows.Get([]byte{rowkind.SavedSize})
	r := codec.Reader{Rest: value}
	r.Uvarints(c.encodedFields()...)
	c.uncountedFrom = r.Rest
	if !ok {
		c.uncountedFrom = kinds[:1]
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
func (c *Counter) saveRow() {
	stored := c.total > 0
	c.total = 0
	for _, size := range c.sizes {
		c.total += size
	}
	if c.total > 0 {
		var value []byte
		for _, n := range c.encodedFields() {
			value = binary.AppendUvarint(value, *n)
		}
		c.rows.Put([]byte{rowkind.SavedSize}, append(value, c.uncountedFrom...))
		return
	}
	c.exemptUpTo = 0
	if stored {
		c.rows.Delete([]byte{rowkind.SavedSize})
	}
}

func (c *Counter) isCounted(key []byte) bool {
	return len(c.uncountedFrom) == 0 || bytes.Compare(key, c.uncountedFrom) < 0
}

// Changing is called by the plan before it sets a row, or with a nil value deletes it.
func (c *Counter) Changing(key, value []byte) {
	i := slices.Index(kinds[:], key[0])
	if i >= 0 && !c.isCounted(key) {
		c.countNextRows()
	}
	if i < 0 || !c.isCounted(key) {
		return
	}
	if old, ok := c.rows.Get(key); ok {
		c.sizes[i] -= sizeOf(key, old)
	}
	if value != nil {
		c.sizes[i] += sizeOf(key, value)
	}
	c.saveRow()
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
					if c.isCounted(key) {
						c.sizes[i] -= sizeOf(key, value)
					}
				})
			}
		}
	}
	c.saveRow()
}

// countNextRows counts the next rows that were stored without being counted.
func (c *Counter) countNextRows() {
	for i, kind := range kinds {
		if len(c.uncountedFrom) == 0 || c.uncountedFrom[0] != kind {
			continue
		}
		c.uncountedFrom = c.rows.Scan(c.uncountedFrom, []byte{kind + 1}, scanRows, func(key, value []byte) {
			c.sizes[i] += sizeOf(key, value)
			if kind < rowkind.JournalState { // state of a kind that release 0.4.0 stored without a quota
				c.exemptUpTo = cmp.Or(c.exemptUpTo, c.stream.Plan().State().LastSeq)
			}
		})
		if c.uncountedFrom[0] != kind { // this kind is complete, so continue with the next one, if there is any
			c.uncountedFrom = kinds[i+1 : min(i+2, len(kinds))]
		}
	}
	c.saveRow()
}

// continueScan schedules the next scanOp, while rows are uncounted.
func (c *Counter) continueScan() {
	if c.scanning || len(c.uncountedFrom) == 0 || c.stream.Gone {
		return
	}
	op := &scanOp{counter: c}
	c.scanning = true
	c.stream.Yield(op)
}

// scanOp is one step of the count in the background.
type scanOp struct {
	plan.OpBase
	counter *Counter
}

// Plan implements plan.Op.
func (o *scanOp) Plan(*plan.Planner) uint64 {
	st := o.counter.stream
	if st.Gone || st.Plan() == nil {
		o.counter.uncountedFrom = nil
		return 0
	}
	o.counter.countNextRows()
	return st.DependsOn()
}

// Done implements plan.Op.
func (o *scanOp) Done(*plan.Planner) {
	o.counter.scanning = false
	o.counter.continueScan()
}

// Fail implements plan.Op. The next leader continues.
func (*scanOp) Fail(bool) {}
