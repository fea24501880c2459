package steps

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/storage/codec"
)

func rowKey(kind byte, seq uint64) []byte {
	return binary.BigEndian.AppendUint64(append(make([]byte, 0, 10), kind), seq)
}

// partSize is the size of each part of a Blob but the last. A row holds less than 64 KiB.
const partSize = 16 << 10

// Blob is a value in the rows whose keys are Key and the number of a part. An empty value has no rows.
type Blob struct {
	Rows jobs.Rows
	Key  []byte
}

// partKey numbers the first 256 parts with one byte, and later ones with the byte 255 and two more.
func (b Blob) partKey(i int) []byte {
	if i > math.MaxUint8 {
		return binary.BigEndian.AppendUint16(append(slices.Clip(b.Key), math.MaxUint8), uint16(i))
	}
	return append(slices.Clip(b.Key), byte(i))
}

// Get returns a copy of the value, which ends with the first part that is not full.
func (b Blob) Get() (value []byte) {
	for i := 0; len(value) == i*partSize; i++ {
		part, _ := b.Rows.Get(b.partKey(i))
		value = append(value, part...)
	}
	return value
}

// Start returns the first 16 KiB of the value, which must not be changed.
func (b Blob) Start() []byte {
	part, _ := b.Rows.Get(b.partKey(0))
	return part
}

// Put replaces the value. It writes only the parts that change, and deletes those that the new value does not need.
func (b Blob) Put(value []byte) {
	oldHasMore := true
	for i := 0; oldHasMore || len(value) > 0; i++ {
		var old []byte
		if oldHasMore {
			old, _ = b.Rows.Get(b.partKey(i))
		}
		oldHasMore = len(old) == partSize
		part := value[:min(len(value), partSize)]
		value = value[len(part):]
		switch {
		case bytes.Equal(part, old):
		case len(part) == 0:
			b.Rows.Delete(b.partKey(i))
		default:
			b.Rows.Put(b.partKey(i), part)
		}
	}
}

// Delete deletes the value, and returns its size.
func (b Blob) Delete() (size int) {
	for i := 0; size == i*partSize; i++ {
		part, ok := b.Rows.Get(b.partKey(i))
		if !ok {
			break
		}
		size += len(part)
		b.Rows.Delete(b.partKey(i))
	}
	return size
}

// head is the row that every job with any state has.
type head struct {
	checkpointSize int
	signalCount    int
	until          int64    // when the job's latest suspension ends, or 0
	awaited        string   // the signal that would end it earlier
	earlierSeqs    []uint64 // the job's sequences before its redrives, oldest first
}

func (h *head) encode() []byte {
	b := codec.AppendUvarints(nil, uint64(h.checkpointSize), uint64(h.signalCount), uint64(h.until))
	return codec.AppendUvarints(codec.AppendField(b, h.awaited), h.earlierSeqs...)
}

func decodeHead(value []byte) (h head) {
	r := codec.Reader{Rest: value}
	h.checkpointSize = int(r.Uvarint())
	h.signalCount = int(r.Uvarint())
	h.until = int64(r.Uvarint())
	h.awaited = r.Text()
	for len(r.Rest) > 0 {
		h.earlierSeqs = append(h.earlierSeqs, r.Uvarint())
	}
	return h
}
