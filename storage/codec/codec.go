package codec

import "encoding/binary"

// AppendUvarints appends numbers.
func AppendUvarints(dst []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		dst = binary.AppendUvarint(dst, n)
	}
	return dst
}

// AppendField appends the length of a field, and its bytes.
func AppendField[T ~string | ~[]byte](dst []byte, field T) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(field))), field...)
}

// A Reader reads a value from its start. A read that lacks its bytes returns zero and calls Fail, so the caller needs to
// check only once, at the end. A caller that does not check reads zeros for the numbers that an older row lacks.
type Reader struct {
	// Rest has the unread bytes. The slices that the methods return share its memory.
	Rest   []byte
	Failed bool
}

// Fail marks the value as malformed, and makes all further reads fail.
func (r *Reader) Fail() { r.Rest, r.Failed = nil, true }

// Complete reports whether the whole value was read without a failure.
func (r *Reader) Complete() bool { return !r.Failed && len(r.Rest) == 0 }

// Uvarint reads a number.
func (r *Reader) Uvarint() uint64 {
	n, size := binary.Uvarint(r.Rest)
	if size <= 0 {
		r.Fail()
		return 0
	}
	r.Rest = r.Rest[size:]
	return n
}

// Uvarints reads one number into each of its arguments.
func (r *Reader) Uvarints(numbers ...*uint64) {
	for _, n := range numbers {
		*n = r.Uvarint()
	}
}

// UpTo reads a number, and fails if it exceeds limit.
func (r *Reader) UpTo(limit uint64) uint64 {
	n := r.Uvarint()
	if n > limit {
		r.Fail()
		return 0
	}
	return n
}

// Varint reads a signed number in the zigzag encoding of binary.AppendVarint.
func (r *Reader) Varint() int64 {
	n := r.Uvarint()
	return int64(n>>1) ^ -int64(n&1)
}

// BigEndian reads a number that has a fixed size of up to 8 bytes.
func (r *Reader) BigEndian(size uint64) (n uint64) {
	for _, b := range r.Take(size) {
		n = n<<8 | uint64(b)
	}
	return n
}

// Take reads size bytes.
func (r *Reader) Take(size uint64) []byte {
	if size > uint64(len(r.Rest)) {
		r.Fail()
		return nil
	}
	taken := r.Rest[:size:size]
	r.Rest = r.Rest[size:]
	return taken
}

// Field reads what AppendField has written.
func (r *Reader) Field() []byte { return r.Take(r.Uvarint()) }

// Text reads a field as a string.
func (r *Reader) Text() string { return string(r.Field()) }
