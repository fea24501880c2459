package record

import (
	"encoding/binary"
	"fmt"
)

// RowOp is the operation of a RowChange.
type RowOp uint8

// The operations of a RowChange.
const (
	RowDelete RowOp = iota
	RowPut
	// RowDeleteRange deletes the rows with keys in [Key, Value).
	RowDeleteRange
)

// RowChange is a change of a store's rows, by their raw keys. Only package storage interprets those.
type RowChange struct {
	Op         RowOp
	Key, Value []byte
}

// AppendRowChange appends the operation as one byte, then key and value with their lengths as uvarints.
func AppendRowChange(dst []byte, c RowChange) []byte {
	dst = append(binary.AppendUvarint(append(dst, byte(c.Op)), uint64(len(c.Key))), c.Key...)
	return append(binary.AppendUvarint(dst, uint64(len(c.Value))), c.Value...)
}

// EachRowChange calls f for the changes that AppendRowChange wrote, in order, until f returns an error. Keys and values
// alias b.
func EachRowChange(b []byte, f func(RowChange) error) error {
	for len(b) > 0 {
		c := RowChange{Op: RowOp(b[0])}
		if c.Op > RowDeleteRange {
			return fmt.Errorf("%w: row change with operation %d", ErrFormat, c.Op)
		}
		b = b[1:]
		for _, field := range [...]*[]byte{&c.Key, &c.Value} {
			size, n := binary.Uvarint(b)
			if n <= 0 || size > uint64(len(b)-n) {
				return fmt.Errorf("%w: truncated row change", ErrFormat)
			}
			*field, b = b[n:n+int(size)], b[n+int(size):]
		}
		if err := f(c); err != nil {
			return err
		}
	}
	return nil
}

// RowCopy yields the rows of some streams while they keep changing. Its results are encoded RowChanges. A store that
// applies them in the order of the calls ends up with the same rows of those streams. One goroutine may use it.
type RowCopy interface {
	// Next returns about limit bytes of the rows that have not been returned yet, and whether more follow. It omits the
	// descriptions and counters of the streams, so the receiving store does not list the streams yet.
	Next(limit int) (rows []byte, more bool, err error)
	// Changes returns up to about limit bytes of the oldest changes not returned yet, and the size of the remaining ones.
	Changes(limit int) (changes []byte, left int, err error)
	// Heads returns the rows that Next omits. Changes omits them too, so call it only once the streams no longer change.
	Heads() ([]byte, error)
	// Close ends the copy.
	Close()
}
