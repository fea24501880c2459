package marks

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// Bounds of a vector.
const (
	// MaxMarks bounds the marks of a vector. A group has at most 9 voters, so even replacing all of them stays far
	// below it.
	MaxMarks = 64
	// MaxName is the maximum length of a server ID in bytes, which the one-byte length can hold.
	MaxName = 255

	version             = 1
	headerSize          = 1 + 2
	markSizeWithoutName = 1 + 8 + 8
)

// ErrFormat is returned for bytes that Append did not write.
var ErrFormat = errors.New("marks: malformed vector")

// Mark is an acknowledged high-water mark: the replica had fsynced the log of Term's leader up to Index. The zero value
// means no mark.
type Mark struct {
	Term, Index uint64
}

// Compare orders marks by term, then by index.
func (m Mark) Compare(o Mark) int {
	return cmp.Or(cmp.Compare(m.Term, o.Term), cmp.Compare(m.Index, o.Index))
}

// Position is the current term of a replica and the end of its log.
type Position struct {
	Term      uint64 // current term
	LastIndex uint64 // of the log or the snapshot, whichever is later
	LastTerm  uint64
	TruncTerm uint64 // of the newest suffix truncation or reset of the log, 0 = none
}

// Below reports whether a replica at p has lost something that the mark says it had.
func (p Position) Below(m Mark) bool {
	if m == (Mark{}) {
		return false
	}
	if p.Term < m.Term {
		return true
	}
	return p.LastIndex < m.Index && p.LastTerm <= m.Term && p.TruncTerm <= m.Term
}

// Vector holds the highest mark of each replica, by server id.
type Vector map[string]Mark

// Raise replaces the mark of a replica if m is higher, and reports whether it did.
func (v Vector) Raise(server string, m Mark) bool {
	if m.Compare(v[server]) <= 0 {
		return false
	}
	v[server] = m
	return true
}

// Keep drops the marks of all but the given replicas.
func (v Vector) Keep(servers []string) {
	maps.DeleteFunc(v, func(server string, _ Mark) bool { return !slices.Contains(servers, server) })
}

// Append appends the encoding of a vector. It omits names longer than MaxName, and marks beyond MaxMarks.
func Append(dst []byte, v Vector) []byte {
	if len(v) == 0 {
		return dst
	}
	names := slices.Sorted(maps.Keys(v))
	names = slices.DeleteFunc(names, func(name string) bool { return len(name) > MaxName })
	names = names[:min(len(names), MaxMarks)]
	dst = append(dst, version)
	dst = binary.BigEndian.AppendUint16(dst, uint16(len(names)))
	for _, name := range names {
		dst = append(dst, byte(len(name)))
		dst = append(dst, name...)
		dst = binary.BigEndian.AppendUint64(dst, v[name].Term)
		dst = binary.BigEndian.AppendUint64(dst, v[name].Index)
	}
	return dst
}

// Each calls f for the marks of an encoded vector, in their order. f must not retain the name. If b is malformed, f is
// not called at all.
func Each(b []byte, f func(server []byte, m Mark)) error {
	if err := parseMarks(b, func([]byte, Mark) {}); err != nil {
		return err
	}
	return parseMarks(b, f)
}

func parseMarks(b []byte, f func(server []byte, m Mark)) error {
	if len(b) == 0 {
		return nil
	}
	if len(b) < headerSize || b[0] != version {
		return fmt.Errorf("%w: %d bytes, first %#x, want version %d", ErrFormat, len(b), b[0], version)
	}
	n := int(binary.BigEndian.Uint16(b[1:]))
	if n == 0 || n > MaxMarks {
		return fmt.Errorf("%w: %d marks, want 1 to %d", ErrFormat, n, MaxMarks)
	}
	b = b[headerSize:]
	var before []byte
	for i := range n {
		if len(b) == 0 || len(b) < markSizeWithoutName+int(b[0]) {
			return fmt.Errorf("%w: mark %d is truncated", ErrFormat, i)
		}
		name := b[1 : 1+int(b[0])]
		if i > 0 && slices.Compare(before, name) >= 0 {
			return fmt.Errorf("%w: mark %d is out of order", ErrFormat, i)
		}
		before = name
		b = b[1+len(name):]
		f(name, Mark{Term: binary.BigEndian.Uint64(b), Index: binary.BigEndian.Uint64(b[8:])})
		b = b[16:]
	}
	if len(b) > 0 {
		return fmt.Errorf("%w: %d bytes after the end", ErrFormat, len(b))
	}
	return nil
}

// Merge raises the marks of v to those of an encoded vector. same reports that v now equals that vector, and changed
// that v was modified.
func (v Vector) Merge(b []byte) (same, changed bool, err error) {
	n := 0
	same = true
	err = Each(b, func(server []byte, m Mark) {
		n++
		old, known := v[string(server)]
		switch {
		case !known && len(v) >= MaxMarks:
			same = false
		case m.Compare(old) > 0:
			v[string(server)] = m
			changed = true
		case m != old:
			same = false
		}
	})
	return same && n == len(v) && err == nil, changed, err
}
