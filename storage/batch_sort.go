package storage

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
)

// This file sorts a batch's operations by key, which is on the path of every commit. Keys often share a long prefix, such as
// their row kind and stream, so it skips that and compares the next eight bytes, the head, as one integer.

// sortEntry stands for one operation during a sort.
type sortEntry struct {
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
func (b *Batch) sortedByKey(ops []rowOp) []sortEntry {
	b.sortBuffer = slices.Grow(b.sortBuffer[:0], 2*len(ops))
	for i := range ops {
		b.sortBuffer = append(b.sortBuffer, sortEntry{op: uint32(i)})
	}
	b.sortEntries(ops, b.sortBuffer, 0)
	return b.sortBuffer
}

// sortEntries sorts entries whose keys agree in the first skip bytes, and keeps the order of equal keys. It sorts by the
// eight bytes after the common prefix, and then sorts each run of entries in which those are equal.
func (b *Batch) sortEntries(ops []rowOp, entries []sortEntry, skip int) {
	byKey := func(x, y sortEntry) int { return bytes.Compare(b.keyOf(&ops[x.op])[skip:], b.keyOf(&ops[y.op])[skip:]) }
	if len(entries) < minHeadSort {
		slices.SortStableFunc(entries, byKey)
		return
	}
	if slices.IsSortedFunc(entries, byKey) {
		return
	}
	skip = b.commonPrefix(ops, entries, skip)
	for i := range entries {
		entries[i].head = keyHead(b.keyOf(&ops[entries[i].op])[skip:])
	}
	sortByHead(entries, b.sortBuffer[len(ops):2*len(ops)])
	for len(entries) > 0 {
		n, shortest := 0, headSize
		for ; n < len(entries) && entries[n].head == entries[0].head; n++ {
			shortest = min(shortest, len(b.keyOf(&ops[entries[n].op]))-skip)
		}
		switch {
		case n == 1:
		case shortest == headSize:
			b.sortEntries(ops, entries[:n], skip+headSize)
		case !slices.IsSortedFunc(entries[:n], byKey): // a short key's padding compares equal to NUL, so compare whole keys
			slices.SortStableFunc(entries[:n], byKey)
		}
		entries = entries[n:]
	}
}

// sortByHead sorts entries by head, and keeps the order of equal heads. The entries must be in the order of their
// operations. scratch must be at least as long.
func sortByHead(entries, scratch []sortEntry) {
	if len(entries) < minRadixSort {
		slices.SortFunc(entries, func(x, y sortEntry) int {
			return cmp.Or(cmp.Compare(x.head, y.head), cmp.Compare(x.op, y.op))
		})
		return
	}
	// Radix sort, from the least significant byte, skipping the bytes that are equal in all heads.
	var differing uint64
	for _, p := range entries {
		differing |= p.head ^ entries[0].head
	}
	from, to := entries, scratch[:len(entries)]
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
	copy(entries, from)
}

// commonPrefix returns the length of the prefix that all keys share, which is at least skip.
func (b *Batch) commonPrefix(ops []rowOp, entries []sortEntry, skip int) int {
	common := b.keyOf(&ops[entries[0].op])
	for i := 1; i < len(entries) && len(common) > skip; i++ {
		key, n := b.keyOf(&ops[entries[i].op]), skip
		for n < len(common) && n < len(key) && common[n] == key[n] {
			n++
		}
		common = common[:n]
	}
	return len(common)
}

// keyHead returns the first eight bytes, padded with zeros, as an integer that sorts as they do.
func keyHead(b []byte) uint64 {
	if len(b) >= headSize {
		return binary.BigEndian.Uint64(b)
	}
	var h uint64
	for i := range b {
		h |= uint64(b[i]) << (56 - 8*i)
	}
	return h
}
