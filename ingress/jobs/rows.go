package jobs

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jobs/writeback"
)

// Rows is an ordered key-value store in its planned state, which includes the changes that are not committed yet. An
// implementation copies the arguments that it keeps, and its results need to stay valid only until the next call. It
// handles its own errors: a failed read finds nothing.
type Rows interface {
	Get(key []byte) (value []byte, ok bool)
	// Seek returns the first row with from <= key < to.
	Seek(from, to []byte) (key, value []byte, ok bool)
	Put(key, value []byte)
	Delete(key []byte)
	// DeleteRange deletes the rows with from <= key < to.
	DeleteRange(from, to []byte)
}

// Store is the Rows of one consumer. Only the consumer's Scheduler may read them, because the newest rows may exist only in
// the redo log of its writeback.Buffer.
type Store interface {
	writeback.Store
	// Emptied is a hint from Flush: no row with from <= key < to is left, and many were deleted since the last Flush.
	Emptied(from, to []byte)
}

// ErrCorrupt reports a row that is missing or cannot be decoded.
var ErrCorrupt = errors.New("job index is corrupt")

// rowStore reads and writes the rows of one consumer, and records the first corrupt row. Its methods for sorted lists,
// packs and the kept rows of a Rebuild are in list.go, pack.go and kept.go.
type rowStore struct {
	buffer *writeback.Buffer
	store  Store // the Store beneath buffer
	err    error // see Scheduler.Err
	// dirty is set if the next Flush must write the state row.
	dirty bool
	phase rebuildPhase

	// Scratch space, so that building a key or a value does not allocate. endBuf is for the second key of a range.
	keyBuf, endBuf [56]byte
	valueBuf       [512]byte
	packBuf        []byte
}

func (rs *rowStore) get(key []byte) (value []byte, ok bool) { return rs.buffer.Get(key) }
func (rs *rowStore) put(key, value []byte)                  { rs.buffer.Put(key, value) }
func (rs *rowStore) delete(key []byte)                      { rs.buffer.Delete(key) }
func (rs *rowStore) deleteRange(from, to []byte)            { rs.buffer.DeleteRange(from, to) }

// putThrough writes a row that will not change soon directly to the Store, bypassing the buffer and its redo log.
func (rs *rowStore) putThrough(key, value []byte) { rs.buffer.PutThrough(key, value) }

// seek returns the first row with from <= key < to.
func (rs *rowStore) seek(from, to []byte) (key, value []byte, ok bool) {
	return rs.buffer.Seek(from, to)
}

// The key functions share one buffer, so a key is valid until the next one is built.

func (rs *rowStore) numberKey(kind byte, n uint64) []byte {
	return binary.BigEndian.AppendUint64(append(rs.keyBuf[:0], kind), n)
}

func (rs *rowStore) nameKey(kind byte, name Name) []byte {
	return append(append(rs.keyBuf[:0], kind), name[:]...)
}

func (rs *rowStore) laneKey(id laneID) []byte {
	return append(rs.nameKey(rowkind.Lane, id.tenant), id.class())
}

func (rs *rowStore) chainKey(key Name, seq uint64) []byte {
	return binary.BigEndian.AppendUint64(rs.nameKey(rowkind.Chain, key), seq)
}

// keyAfter returns the lowest key above key. It reuses the memory of buf.
func keyAfter(buf, key []byte) []byte { return append(append(buf[:0], key...), 0) }

// reportCorrupt records an error, unless the row is part of an old index that a Rebuild still reads.
func (rs *rowStore) reportCorrupt(row string) {
	if rs.err == nil && !rs.collecting() {
		rs.err = fmt.Errorf("%w: %s row is missing or invalid", ErrCorrupt, row)
	}
}

// checkDecoded reports whether d has read exactly its row. Otherwise it reports the row as corrupt.
func (rs *rowStore) checkDecoded(d *decoder, row string) bool {
	if !d.Complete() {
		rs.reportCorrupt(row)
		return false
	}
	return true
}
