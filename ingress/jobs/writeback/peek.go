package writeback

import "bytes"

// Reader reads the rows of a Store that may change meanwhile.
type Reader interface {
	Get(key []byte) (value []byte, ok bool)
	// Each calls f for all rows with from <= key < to, as they were at one moment.
	Each(from, to []byte, f func(value []byte))
}

// Peek returns the current value of one row without a Buffer, or nil if there is none. It reads the whole redo log.
func Peek(store Reader, key []byte) (value []byte, err error) {
	store.Each([]byte{kindRecord}, []byte{kindRecord + 1}, func(record []byte) {
		for len(record) > 0 {
			first, rest, hasFirst := cutBytes(record[1:])
			second, rest, hasSecond := cutBytes(rest)
			switch op := record[0]; {
			case !hasFirst || !hasSecond:
				err = ErrCorrupt
				return
			case op == opPut && bytes.Equal(first, key):
				value = append([]byte{}, second...)
			case op == opForget && bytes.Equal(first, key),
				op == opForgetRange && bytes.Compare(first, key) <= 0 && bytes.Compare(key, second) < 0:
				value = nil
			}
			record = rest
		}
	})
	if value == nil {
		value, _ = store.Get(key)
	}
	return value, err
}
