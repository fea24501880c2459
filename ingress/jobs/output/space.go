package output

import (
	"encoding/binary"
	"math"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/storage/codec"
)

// This file limits the space that the output of jobs takes. A job keeps its newest 4 MiB. A queue keeps 256 MiB, but at most
// a sixteenth of its quota and of the spare disk space. When the queue is at its limit, a new line displaces the output of
// ended jobs, oldest first, and then the oldest lines of its own job. If the line still does not fit, readers see a gap.
// A job never displaces the output of another unfinished job.
//
// For example, a queue with a quota of 160 MiB keeps 10 MiB of output. If unfinished jobs hold all 10 MiB, the first line of
// a new job becomes a gap. Once one of those jobs has ended, new lines displace the ended job's output.

const (
	maxJobBytes   = 4 << 20
	maxQueueBytes = 256 << 20
	// share is the part of a quota, or of the free disk space, that the output of one queue may take.
	share = 16

	// The approximate overhead in bytes, without the texts: of a job's own rows, of a scope and of a line.
	headBytes  = 96
	scopeBytes = 10
	lineBytes  = 32
)

// Limit returns the most bytes of output for a queue that has a quota, or free disk space, of that size.
func Limit(space int64) uint64 { return uint64(min(max(space, 0)/share, maxQueueBytes)) }

// Bytes returns the size of the queue's output.
func (s *Store) Bytes() uint64 { return s.bytes }

func (h *head) size() uint64 {
	return headBytes + h.chunkBytes + h.keyBytes + uint64(len(h.tail)+h.openBytes())
}

func (h *head) openBytes() (size int) {
	for _, open := range h.open {
		size += scopeBytes + len(open.step)
	}
	return size
}

// makeSpace reports whether size more bytes may be stored. To free space, it removes the output of ended jobs, and then the
// job's own oldest lines. It frees only about size bytes, even if the limit has dropped far below the stored output.
// The work for a worker's reply is thus proportional to the size of that reply.
func (e *editor) makeSpace(size, limit uint64) bool {
	s := e.store
	wanted := s.bytes - e.counted + e.size() + size
	if wanted <= limit || size > limit {
		return wanted <= limit
	}
	missing := min(wanted-limit, size)
	for missing > 0 {
		oldest, ok := s.NextEnded(0)
		if !ok || oldest.Seq == e.seq {
			break
		}
		missing -= min(missing, s.Remove(oldest, missing))
	}
	if missing > e.chunkBytes {
		return false
	}
	e.trim(missing)
	return true
}

// trim removes the oldest chunks until it has freed size bytes, or none is left.
func (e *editor) trim(size uint64) (freed uint64) {
	for ; freed < size && e.firstChunk < e.nextChunk; e.firstChunk++ {
		chunk := e.store.chunkOf(e.head, e.firstChunk)
		freed += uint64(len(chunk.Get()))
		chunk.Put(nil)
	}
	e.chunkBytes -= freed
	return freed
}

// Ended is a job that has left the queue, and still has output.
type Ended struct {
	// Number orders the jobs by their ends.
	Number uint64
	// Letter is the sequence of the job's dead letter, or 0.
	Seq, Letter uint64
}

// NextEnded returns the first job whose Number is at least from.
func (s *Store) NextEnded(from uint64) (job Ended, ok bool) {
	from = max(from, s.firstEnded)
	key, value, ok := s.rows.Seek(rowKey(rowkind.OutputEnded, from), rowKey(rowkind.OutputEnded, s.lastEnded+1))
	job.Number = s.lastEnded + 1
	if ok {
		job.Number = binary.BigEndian.Uint64(key[1:])
		r := codec.Reader{Rest: value}
		r.Uvarints(&job.Seq, &job.Letter)
	}
	if from <= s.firstEnded { // later seeks then skip the deleted rows
		s.firstEnded = job.Number
	}
	return job, ok
}

// Remove frees about size bytes of an ended job's oldest output, or all of it if it has less.
func (s *Store) Remove(job Ended, size uint64) (freed uint64) {
	e := s.edit(job.Seq, 0)
	freed = e.trim(size)
	if freed >= size {
		e.save()
		return freed
	}
	e.deleteKeys()
	s.rows.Delete(rowKey(rowkind.OutputHead, job.Seq))
	s.rows.Delete(rowKey(rowkind.OutputEnded, job.Number))
	s.bytes -= e.counted
	s.saveState()
	return e.counted
}

// Erase removes the output of a job that has left the queue, and returns its size.
func (s *Store) Erase(seq uint64) (freed uint64) {
	h := s.readHead(seq)
	if h == nil {
		return 0
	}
	return s.Remove(Ended{Number: h.ended, Seq: seq}, math.MaxUint64)
}

// Purge removes all output.
func (s *Store) Purge() {
	if s.bytes > 0 {
		s.rows.DeleteRange(rowKey(rowkind.OutputState), rowKey(rowkind.OutputEnded+1))
		s.Reload()
	}
}
