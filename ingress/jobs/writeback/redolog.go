package writeback

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/storage/codec"
)

// The operations of a record. Each is followed by two strings of bytes with uvarint lengths.
const (
	opPut         = iota + 1 // key, value
	opForget                 // key, nothing: the Store's row of this key is current, so ignore earlier puts
	opForgetRange            // from, to: opForget for a range of keys
)

const (
	// recordBytes is the size at which a record is written before the Flush. The value of a row is below 64 KiB.
	recordBytes = 32 << 10
	// minRecordCost is what a small record counts towards the size of the redo log.
	minRecordCost = 512
	// retireStep is how many rows and records a Flush retires at most, beyond those that it adds.
	retireStep = 1024
	// headEvery is by how many records the head row may lag behind.
	headEvery = 64
)

// ErrCorrupt reports a redo log that cannot be decoded, or that lacks a record.
var ErrCorrupt = errors.New("redo log is corrupt")

// redoLog tracks the records in the Store, and the changes that the next record will hold.
type redoLog struct {
	head  uint64 // the value of the head row, from which Load searches for records; at most first
	first uint64 // the number of the oldest record
	sizes []int  // of the records, oldest first
	size  int    // their sum

	recorded   rowList // dirty rows, ordered by their last record
	unrecorded rowList // dirty rows that have changed since the last record
	ops        []byte  // of the next record; the puts of unrecorded will follow them
	putBytes   int     // about the size of those puts
	added      int     // rows and records since the last retirement
}

func recordKey(n uint64) []byte { return binary.BigEndian.AppendUint64([]byte{rowkind.RedoRecord}, n) }

func appendOp(b []byte, op byte, first, second []byte) []byte {
	return codec.AppendField(codec.AppendField(append(b, op), first), second)
}

// readOp reverses appendOp.
func readOp(r *codec.Reader) (op byte, first, second []byte) {
	return byte(r.BigEndian(1)), r.Field(), r.Field()
}

func (l *redoLog) nextRecord() uint64 { return l.first + uint64(len(l.sizes)) }

func (l *redoLog) countRecord(record []byte) {
	size := max(len(record), minRecordCost)
	l.sizes = append(l.sizes, size)
	l.size += size
}

func (c *contents) writeHead() {
	c.head = c.first
	c.store.Put([]byte{rowkind.RedoHead}, binary.AppendUvarint(nil, c.head))
}

func (c *contents) pushDirty(list *rowList, r *row) {
	if !r.dirty() {
		c.dirtyBytes += r.size()
	}
	list.push(r)
}

// changeRow sets the value of a row, which the next record must hold.
func (c *contents) changeRow(r *row, value []byte) {
	if r.unrecorded {
		c.putBytes -= len(r.data)
	}
	c.setValue(r, value)
	c.pushDirty(&c.unrecorded, r)
	r.unrecorded = true
	c.putBytes += len(r.data)
	c.recordIfLarge()
}

// forgetRow takes a row out of the redo log, because the Store's state of its key is current.
func (c *contents) forgetRow(r *row) {
	if r.record != 0 {
		c.ops = appendOp(c.ops, opForget, r.key(), nil)
	}
	c.markClean(r)
	c.recordIfLarge()
}

// recordIfLarge writes a record early if the changes are large, so that the Store can tell how full the envelope is.
func (c *contents) recordIfLarge() {
	if len(c.ops)+c.putBytes >= recordBytes {
		c.recordChanges()
	}
}

// recordChanges writes the changes since the last record, if there are any.
func (c *contents) recordChanges() {
	n := c.nextRecord()
	for r := c.unrecorded.oldest(); r != nil; r = c.unrecorded.oldest() {
		c.ops = appendOp(c.ops, opPut, r.key(), r.value())
		r.record, r.unrecorded = n, false
		c.recorded.push(r)
		c.added++
		if len(c.ops) >= recordBytes {
			c.writeRecord()
			n++
		}
	}
	c.putBytes = 0
	if len(c.ops) > 0 {
		c.writeRecord()
	}
}

func (c *contents) writeRecord() {
	c.store.Put(recordKey(c.nextRecord()), c.ops)
	c.countRecord(c.ops)
	c.ops = c.ops[:0]
	c.added++
}

// retireRecords retires the oldest records, in one bounded step, until the redo log and the dirty rows are within the
// given sizes. The caller has recorded all changes.
func (c *contents) retireRecords(maxSize, maxDirtyBytes int) {
	for left := c.added + retireStep; left > 0 && (c.size > maxSize || c.dirtyBytes > maxDirtyBytes); left-- {
		for r := c.recorded.oldest(); r != nil && r.record == c.first; r = c.recorded.oldest() {
			c.store.Put(r.key(), r.value())
			r.stored = true
			c.markClean(r)
			left--
		}
		c.store.Delete(recordKey(c.first))
		c.first++
		c.size -= c.sizes[0]
		c.sizes = c.sizes[1:]
	}
	c.added = 0
	if c.first-c.head >= headEvery {
		c.writeHead()
	}
}

// Load returns a Buffer for a Store that may have a redo log. If pool is nil, it retires that redo log and stays closed.
func Load(store Store, pool *Pool) (*Buffer, error) {
	b := New(store, pool)
	value, ok := store.Get([]byte{rowkind.RedoHead})
	if !ok {
		return b, nil
	}
	head, n := binary.Uvarint(value)
	if n <= 0 || head == 0 {
		return nil, ErrCorrupt
	}
	b.openContents(head)
	replay := func(key, record []byte) { ok = ok && b.open.replayRecord(key, record) }
	for from, to := recordKey(head), []byte{rowkind.RedoRecord + 1}; ok && bytes.Compare(from, to) < 0; {
		from = bytes.Clone(store.Scan(from, to, headEvery, replay))
	}
	if !ok {
		b.Release()
		return nil, ErrCorrupt
	}
	return b, nil
}

// Discard deletes a redo log that Load cannot read. The other rows may then be missing or outdated.
func Discard(store Store) {
	store.DeleteRange([]byte{rowkind.RedoHead}, []byte{rowkind.RedoRecord + 1})
}

// replayRecord restores the dirty rows of the next record, and reports whether the record is valid.
func (c *contents) replayRecord(recordKey, record []byte) bool {
	if len(recordKey) != 1+8 {
		return false
	}
	n := binary.BigEndian.Uint64(recordKey[1:])
	if len(c.sizes) == 0 {
		c.first = n
	}
	if n != c.nextRecord() {
		return false
	}
	c.countRecord(record)
	for r := (codec.Reader{Rest: record}); len(r.Rest) > 0; {
		if op, key, value := readOp(&r); r.Failed || !c.replayOp(op, key, value, n) {
			return false
		}
	}
	return true
}

func (c *contents) replayOp(op byte, key, value []byte, record uint64) bool {
	switch {
	case op == opForgetRange:
		c.dropRange(key, value)
	case len(key) == 0:
		return false
	case op == opPut:
		r := c.row(c.findOrAddRow(key, len(value)))
		c.setValue(r, value)
		c.pushDirty(&c.recorded, r)
		r.record, r.stored = record, true
	case op == opForget:
		if at, exact := c.floor(key); exact {
			c.markClean(c.row(at))
			c.dropRow(at)
		}
	default:
		return false
	}
	return true
}
