package journal

import "github.com/holdfast-mq/holdfast/storage/codec"

// SizeIn returns Store.Bytes from the value of the row of rowkind.JournalState, where it is the fourth number.
func SizeIn(value []byte) (size uint64) {
	r := codec.Reader{Rest: value}
	for range 4 {
		size = r.Uvarint()
	}
	return size
}

// Replaceable returns how many bytes a Restart of a job frees.
func (s *Store) Replaceable(seq uint64) int {
	h := s.readHead(seq)
	return int(h.bytes + h.argumentBytes)
}
