package writeback

import (
	"bytes"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/storage/codec"
)

// Reader reads the rows of a Store that may change meanwhile.
type Reader interface {
	Get(key []byte) (value []byte, ok bool)
	// Each calls f for all rows with from <= key < to, as they were at one moment.
	Each(from, to []byte, f func(value []byte))
}

// Peek returns the current value of one row without a Buffer, or nil if there is none. It reads the whole redo log.
func Peek(store Reader, key []byte) (value []byte, err error) {
	store.Each([]byte{rowkind.RedoRecord}, []byte{rowkind.RedoRecord + 1}, func(record []byte) {
		for r := (codec.Reader{Rest: record}); len(r.Rest) > 0; {
			switch op, first, second := readOp(&r); {
			case r.Failed:
				err = ErrCorrupt
				return
			case op == opPut && bytes.Equal(first, key):
				value = append([]byte{}, second...)
			case op == opForget && bytes.Equal(first, key),
				op == opForgetRange && bytes.Compare(first, key) <= 0 && bytes.Compare(key, second) < 0:
				value = nil
			}
		}
	})
	if value == nil {
		value, _ = store.Get(key)
	}
	return value, err
}
