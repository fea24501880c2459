package storage

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
)

// sortEntry stands for one operation during a sort.
type place struct {
	head uint64 // the eight bytes of its key that are being compared
	op   uint32 // index of the operation
}

const (
	headSize = 8
	// Fewer entries than this are sorted by their whole keys.
	minHeadSort = 8
	// From this many entries on, a radix sort is faster than comparisons.
	minRadixSort = 128
)

// sortedByKey returns entries for ops in key order. Operations on the same row keep their order. The result is valid
// until the next call. The second half of its buffer is scratch space for sortByHead.
func (b *Batch) inOrder(ops []op) []place {
	b.places = slices.Grow(b.places[:0], 2*len(ops))
	for i := range ops {
		b.places = append(b.places, place{op: uint32(i)})
	}
	b.sort(ops, b.places, 0)
	return b.places
}

// sortEntries sorts entries whose keys agree in the first skip bytes, and keeps the order of equal keys. It sorts by the
// eight bytes after the common prefix, and then sorts each run of entries in which those are equal.
func (b *Batch) sort(ops []op, places []place, skip int) {
	byKey := func(x, y place) int { return bytes.Compare(b.key(&ops[x.op])[skip:], b.key(&ops[y.op])[skip:]) }
	if len(places) < minHeadSort {
		slices.SortStableFunc(places, byKey)
		return
	}
	if slices.IsSortedFunc(places, byKey) {
		return
	}
	skip = b.commonPrefix(ops, places, skip)
	for i := range places {
		places[i].head = head(b.key(&ops[places[i].op])[skip:])
	}
	sortByHead(places, b.places[len(ops):2*len(ops)])
	for len(places) > 0 {
		n, shortest := 0, headSize
		for ; n < len(places) && places[n].head == places[0].head; n++ {
			shortest = min(shortest, len(b.key(&ops[places[n].op]))-skip)
		}
		switch {
		case n == 1:
		case shortest == headSize:
			b.sort(ops, places[:n], skip+headSize)
		case !slices.IsSortedFunc(places[:n], byKey): // a short key's padding compares equal to NUL, so compare whole keys
			slices.SortStableFunc(places[:n], byKey)
		}
		places = places[n:]
	}
}

// sortByHead sorts entries by head, and keeps the order of equal heads. The entries must be in the order of their
// operations. scratch must be at least as long.
func sortByHead(places, scratch []place) {
	if len(places) < minRadixSort {
		slices.SortFunc(places, func(x, y place) int { return cmp.Or(cmp.Compare(x.head, y.head), cmp.Compare(x.op, y.op)) })
		return
	}
	// Radix sort, from the least significant byte, skipping the bytes that are equal in all heads.
	var differing uint64
	for _, p := range places {
		differing |= p.head ^ places[0].head
	}
	from, to := places, scratch[:len(places)]
	for shift := 0; shift < 64; shift += 8 {
		if byte(differing>>shift) == 0 {
			continue
		}
		var next [256]int
		for _, p := range from {
			next[byte(p.head>>shift)]++
		}
		sum := 0
		for i, n := range &next {
			next[i], sum = sum, sum+n
		}
		for _, p := range from {
			digit := byte(p.head >> shift)
			to[next[digit]] = p
			next[digit]++
		}
		from, to = to, from
	}
	copy(places, from)
}

// commonPrefix returns the length of the prefix that all keys share, which is at least skip.
func (b *Batch) commonPrefix(ops []op, places []place, skip int) int {
	common := b.key(&ops[places[0].op])
	for i := 1; i < len(places) && len(common) > skip; i++ {
		key, n := b.key(&ops[places[i].op]), skip
		for n < len(common) && n < len(key) && common[n] == key[n] {
			n++
		}
		common = common[:n]
	}
	return len(common)
}

// keyHead returns the first eight bytes, padded with zeros, as an integer that sorts as they do.
func head(b []byte) uint64 {
	if len(b) >= headSize {
		return binary.BigEndian.Uint64(b)
	}
	var h uint64
	for i := range b {
		h |= uint64(b[i]) << (56 - 8*i)
	}
	return h
}
