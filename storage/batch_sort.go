package storage

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
)

// place is where an op comes in key order. head is some bytes of its key.
type place struct {
	head uint64
	op   uint32
}

const (
	headSize = 8
	// Fewer places than this are sorted by their whole keys.
	minHeadSort = 8
	// From this many places on, a radix sort is faster than comparisons.
	minRadixSort = 128
)

// inOrder returns the order of ops by key, those of one row as they were made.
func (b *Batch) inOrder(ops []op) []place {
	b.places = slices.Grow(b.places[:0], 2*len(ops))
	for i := range ops {
		b.places = append(b.places, place{op: uint32(i)})
	}
	b.sort(ops, b.places, 0)
	return b.places
}

// sort orders places whose keys agree in the first skip bytes, and keeps the order of equal keys. It sorts by the eight
// bytes after the common prefix, and then each run in which those are equal.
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
		case !slices.IsSortedFunc(places[:n], byKey): // the padding of a head equals a NUL
			slices.SortStableFunc(places[:n], byKey)
		}
		places = places[n:]
	}
}

// sortByHead is a stable sort of places that are in the order of their ops. scratch is at least as long.
func sortByHead(places, scratch []place) {
	if len(places) < minRadixSort {
		slices.SortFunc(places, func(x, y place) int { return cmp.Or(cmp.Compare(x.head, y.head), cmp.Compare(x.op, y.op)) })
		return
	}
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

// commonPrefix returns how many bytes all keys start with, which is at least skip.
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

// head returns the first eight bytes as a word that sorts as they do, padded with zeros.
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
