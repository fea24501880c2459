package jobs

import (
	"encoding/binary"

	"github.com/holdfast-mq/holdfast/storage/codec"
)

// valueIf returns value if set is true, and 0 otherwise.
func valueIf(set bool, value uint64) uint64 { //nolint:revive // flag-parameter: the flag is the data.
	if set {
		return value
	}
	return 0
}

// decoder reads the values of this package's rows.
type decoder struct{ codec.Reader }

func (d *decoder) time() int64 { return int64(d.Uvarint()) }

func (d *decoder) name() (name Name) {
	copy(name[:], d.Take(uint64(len(name))))
	return name
}

// lastNumber returns the number at the end of a key.
func lastNumber(key []byte) uint64 { return binary.BigEndian.Uint64(key[len(key)-8:]) }
