package jobs

import "encoding/binary"

func appendUints(b []byte, values ...uint64) []byte {
	for _, v := range values {
		b = binary.AppendUvarint(b, v)
	}
	return b
}

// valueIf returns value if set is true, and 0 otherwise.
func valueIf(set bool, value uint64) uint64 { //nolint:revive // flag-parameter: the flag is the data.
	if set {
		return value
	}
	return 0
}

// decoder reads the fields of a value. After an error it returns zeros.
type decoder struct {
	rest   []byte
	failed bool
}

// complete reports whether the whole value was read without an error.
func (d *decoder) complete() bool { return !d.failed && len(d.rest) == 0 }

func (d *decoder) fail() { d.rest, d.failed = nil, true }

func (d *decoder) number() uint64 {
	v, n := binary.Uvarint(d.rest)
	if n <= 0 {
		d.fail()
		return 0
	}
	d.rest = d.rest[n:]
	return v
}

// upTo reads a number, and fails if it exceeds limit.
func (d *decoder) upTo(limit uint64) uint64 {
	v := d.number()
	if v > limit {
		d.fail()
		return 0
	}
	return v
}

func (d *decoder) time() int64 { return int64(d.number()) }

func (d *decoder) name() (name Name) {
	n := copy(name[:], d.rest)
	d.rest = d.rest[n:]
	d.failed = d.failed || n < len(name)
	return name
}

// lastNumber returns the number at the end of a key.
func lastNumber(key []byte) uint64 { return binary.BigEndian.Uint64(key[len(key)-8:]) }
