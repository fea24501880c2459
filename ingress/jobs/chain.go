package jobs

import (
	"bytes"
	"cmp"
	"math"
	"slices"

	"github.com/holdfast-mq/holdfast/storage/codec"
)

// A chain holds the jobs that wait for a key, in the order of their sequences. They are stored in blocks, each a series of
// encoded entries. The first and the last block, head and tail, may be inline in the key row, which changes with every job
// anyway. Every other block is a chain row. The sequence in the key of a chain row is at least that of the row's last job,
// and below that of the chain's next job.
//
// While a consumer has few blocked jobs, each job has a block and a chain row of its own.
type chain struct {
	length uint64 // the number of jobs
	// highestSeq is the highest sequence that has joined the chain, even if that job has left since. The value 0 marks the
	// format with one row per job; see usesBlocks.
	highestSeq uint64
	inlineJobs uint64 // the jobs in head and tail
	head, tail []byte
}

// blockBytes is the size at which a block takes no more jobs.
const blockBytes = 128

// usesBlocks reports whether jobs may share blocks. Otherwise each job has its own chain row, and nothing is inline. A
// chain keeps the shared format until it is empty.
func (c *chain) usesBlocks() bool { return c.highestSeq != 0 }

// appendInline encodes the chain's part of a key row, and decoder.inlineBlocks decodes it.
func (c *chain) appendInline(b []byte) []byte {
	if !c.usesBlocks() {
		return codec.AppendUvarints(b, 0)
	}
	b = codec.AppendUvarints(b, c.highestSeq, c.inlineJobs, uint64(len(c.head)), uint64(len(c.tail)))
	return append(append(b, c.head...), c.tail...)
}

func (d *decoder) inlineBlocks(c *chain) {
	c.highestSeq = d.Uvarint()
	if !c.usesBlocks() {
		return
	}
	c.inlineJobs = d.UpTo(c.length)
	head := d.UpTo(uint64(len(d.Rest)))
	size := head + d.UpTo(uint64(len(d.Rest)))
	if size > uint64(len(d.Rest)) {
		d.Fail()
		return
	}
	blocks := append(make([]byte, 0, size+blockBytes/4), d.Rest[:size]...) // a copy, with capacity for the tail to grow
	c.head, c.tail = blocks[:head:head], blocks[head:]
	d.Rest = d.Rest[size:]
}

// appendChained encodes a job of a chain. In a shared block it omits the key and the tenant, which are the same for all
// jobs of the chain.
func (c *chain) appendChained(b []byte, e entry) []byte {
	if c.usesBlocks() {
		e.key, e.lane.tenant = Name{}, Name{}
	}
	return e.appendTo(b)
}

// A blockCursor iterates over the jobs of a block. entry is the current job, and block[start:end] its encoding.
type blockCursor struct {
	entry
	block      []byte
	start, end int
}

// nextInBlock advances a cursor to the next job of its block, and reports whether there is one. peer is any job of the same
// key, and supplies the names that a shared block omits.
func (kt *keyTable) nextInBlock(cursor *blockCursor, peer *entry) bool {
	cursor.start = cursor.end
	if cursor.start == len(cursor.block) {
		return false
	}
	d := decoder{Rest: cursor.block[cursor.start:]}
	cursor.entry = d.entry()
	cursor.end = len(cursor.block) - len(d.Rest)
	if d.Failed {
		kt.rows.reportCorrupt("chain")
		return false
	}
	if !cursor.hasKey() {
		cursor.key, cursor.lane.tenant = peer.key, peer.lane.tenant
	}
	return true
}

// searchBlock returns a cursor at the first job of a block whose sequence is at least e's, and whether that job is e. If
// there is no such job, the cursor is at the end of the block.
func (kt *keyTable) searchBlock(block []byte, e *entry) (cursor blockCursor, exact bool) {
	cursor.block = block
	for kt.nextInBlock(&cursor, e) {
		if cursor.seq >= e.seq {
			return cursor, cursor.seq == e.seq
		}
	}
	return cursor, false
}

// measureBlock returns the number of jobs in a block, and the sequence of the last one.
func (kt *keyTable) measureBlock(block []byte) (jobs, last uint64) {
	cursor := blockCursor{block: block}
	for kt.nextInBlock(&cursor, &entry{}) {
		jobs++
		last = cursor.seq
	}
	return jobs, last
}

// seekBlock returns a copy of the first chain row of a key at or above the sequence from, and the sequence in that row's
// key. It returns nil and 0 if there is no such row.
func (kt *keyTable) seekBlock(key Name, from uint64) (block []byte, rowSeq uint64) {
	end := append(kt.rows.endBuf[:0], kt.rows.chainKey(key, math.MaxUint64)...)
	found, value, ok := kt.rows.seek(kt.rows.chainKey(key, from), end)
	if !ok {
		return nil, 0
	}
	return bytes.Clone(value), lastNumber(found)
}

// putBlock stores a chain row, or deletes it if the block is empty.
func (kt *keyTable) putBlock(key Name, rowSeq uint64, block []byte) {
	if len(block) == 0 {
		kt.rows.delete(kt.rows.chainKey(key, rowSeq))
	} else {
		kt.rows.put(kt.rows.chainKey(key, rowSeq), block)
	}
}

// spillBlock moves the head or the tail of a chain to a chain row.
func (kt *keyTable) spillBlock(c *chain, key Name, block *[]byte) {
	if jobs, last := kt.measureBlock(*block); jobs > 0 {
		kt.rows.putThrough(kt.rows.chainKey(key, last), *block)
		c.inlineJobs -= jobs
		*block = nil
	}
}

// addToBlocks adds a job to a chain: in a row of its own, in the middle of a block, or, as is usual with shared blocks, at
// the end of the tail. A chain changes to shared blocks once the consumer has many blocked jobs. The caller stores the key
// row.
func (kt *keyTable) addToBlocks(c *chain, e *entry) {
	manyBlocked := kt.blocked >= cmp.Or(kt.policy.cfg.shareBlocksFrom, maxFind)
	sharesBlocks := c.usesBlocks() || manyBlocked
	maybeOutOfOrder := c.length > 0 && (!c.usesBlocks() || e.seq <= c.highestSeq)
	switch {
	case !sharesBlocks && kt.blocked >= longQueueLength && c.length > 0: // it will wait too long for buffering to help
		kt.rows.putThrough(kt.rows.chainKey(e.key, e.seq), e.appendTo(kt.rows.valueBuf[:0]))
	case !sharesBlocks:
		kt.putBlock(e.key, e.seq, e.appendTo(kt.rows.valueBuf[:0]))
	case maybeOutOfOrder && kt.insertOutOfOrder(c, e): // it was inserted before a later job
	default:
		if len(c.tail) >= blockBytes {
			kt.spillBlock(c, e.key, &c.tail)
		}
		c.highestSeq = max(c.highestSeq, e.seq)
		c.inlineJobs++
		c.tail = c.appendChained(c.tail, *e)
	}
	c.length++
}

// insertOutOfOrder inserts a job that belongs before the last job of the chain, by splitting a block, and reports whether
// it did. It first moves the inline blocks to chain rows.
func (kt *keyTable) insertOutOfOrder(c *chain, e *entry) bool {
	kt.spillBlock(c, e.key, &c.head)
	kt.spillBlock(c, e.key, &c.tail)
	block, rowSeq := kt.seekBlock(e.key, e.seq)
	if rowSeq == 0 && e.seq > c.highestSeq { // no later job exists
		return false
	}
	cursor, _ := kt.searchBlock(block, e)
	if cursor.start > 0 {
		kt.putBlock(e.key, rowSeq, block[cursor.start:])
	}
	kt.putBlock(e.key, e.seq, c.appendChained(block[:cursor.start], *e))
	return true
}

// popFirst removes and returns the first job of a chain that is not empty. No job of the chain is below the sequence from,
// and peer is any job of the same key. The caller stores the key row.
func (kt *keyTable) popFirst(c *chain, peer *entry, from uint64) (entry, bool) {
	switch {
	case len(c.head) > 0: // the first job is in the head already
	case c.length == c.inlineJobs: // there are no chain rows, so the tail becomes the head
		c.head, c.tail = c.tail, nil
	default: // the first chain row becomes the head
		block, rowSeq := kt.seekBlock(peer.key, from)
		jobs, _ := kt.measureBlock(block)
		kt.rows.delete(kt.rows.chainKey(peer.key, rowSeq))
		c.head = block
		c.inlineJobs += jobs
	}
	cursor := blockCursor{block: c.head}
	if !kt.nextInBlock(&cursor, peer) {
		kt.rows.reportCorrupt("chain")
		return entry{}, false
	}
	c.head = c.head[cursor.end:]
	c.inlineJobs--
	c.decrementLength()
	return cursor.entry, true
}

func (c *chain) decrementLength() {
	c.length--
	if c.length == 0 {
		c.highestSeq = 0 // back to one row per job
	}
}

// A chainLocation is the place of a job in a chain.
type chainLocation struct {
	blockCursor
	inlineBlock *[]byte // the head or the tail, or nil if the block is a chain row
	rowSeq      uint64  // the sequence in the key of that chain row
}

// findChained looks for a job in the chain of its key: first in the inline blocks, and then in the one chain row that could
// hold it.
func (kt *keyTable) findChained(row *keyRow, e *entry) (chainLocation, bool) {
	for _, block := range [...]*[]byte{&row.head, &row.tail} {
		if cursor, ok := kt.searchBlock(*block, e); ok {
			return chainLocation{blockCursor: cursor, inlineBlock: block}, true
		}
	}
	hasChainRows := row.length != row.inlineJobs
	if !hasChainRows || e.seq < kt.chainStart(row) {
		return chainLocation{}, false
	}
	var block []byte
	rowSeq := e.seq
	if !row.usesBlocks() {
		block, _ = kt.rows.get(kt.rows.chainKey(e.key, e.seq))
	} else {
		block, rowSeq = kt.seekBlock(e.key, e.seq)
	}
	cursor, ok := kt.searchBlock(block, e)
	return chainLocation{blockCursor: cursor, rowSeq: rowSeq}, ok
}

// chainStart returns a lower bound for the sequences in the chain of a key row.
func (kt *keyTable) chainStart(row *keyRow) uint64 {
	if row.ownerSeq <= kt.backlog.overlap { // earlier jobs may have joined the chain while the owner ran
		return 0
	}
	return row.ownerSeq + 1
}

// replaceChained replaces the bytes of a job in its block. The caller stores the key row.
func (kt *keyTable) replaceChained(place *chainLocation, with []byte) {
	block := slices.Concat(place.block[:place.start], with, place.block[place.end:])
	if place.inlineBlock != nil {
		*place.inlineBlock = block
	} else {
		kt.putBlock(place.key, place.rowSeq, block)
	}
}

// removeFromBlocks removes a job from a chain. The caller stores the key row.
func (kt *keyTable) removeFromBlocks(c *chain, place *chainLocation) {
	kt.replaceChained(place, nil)
	if place.inlineBlock != nil {
		c.inlineJobs--
	}
	c.decrementLength()
}
