package journal

import "encoding/binary"

// SizeKind is the key of the row that holds Store.Bytes.
const SizeKind = kindState

// SizeIn returns Store.Bytes from a value of that row, where it is the fourth number.
func SizeIn(value []byte) (size uint64) {
	for range 4 {
		var n int
		size, n = binary.Uvarint(value)
		value = value[max(n, 0):]
	}
	return size
}

// Replaceable returns how many bytes a Restart of a job frees.
func (s *Store) Replaceable(seq uint64) int {
	h := s.readHead(seq)
	return int(h.bytes + h.argumentBytes)
}
