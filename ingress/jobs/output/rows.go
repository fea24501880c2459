package output

import (
	"encoding/binary"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jobs/steps"
	"github.com/holdfast-mq/holdfast/storage/codec"
)

func rowKey(kind byte, numbers ...uint64) []byte {
	key := append(make([]byte, 0, 1+8*len(numbers)), kind)
	for _, n := range numbers {
		key = binary.BigEndian.AppendUint64(key, n)
	}
	return key
}

// Store holds the output of the jobs of one queue.
type Store struct {
	rows    jobs.Rows
	changed func(seq, previous uint64)

	// The state row.
	bytes      uint64 // the sum of the heads' sizes
	highest    uint64 // no job above it has a head
	firstEnded uint64 // no row of rowkind.OutputEnded has a lower number
	lastEnded  uint64
}

// Load returns the Store of a queue's rows. It calls changed whenever it has changed the output of a job, with that
// job's previous last position.
func Load(rows jobs.Rows, changed func(seq, previous uint64)) *Store {
	s := &Store{rows: rows, changed: changed}
	s.Reload()
	return s
}

func (s *Store) stateFields() []*uint64 {
	return []*uint64{&s.bytes, &s.highest, &s.firstEnded, &s.lastEnded}
}

// Reload discards what the Store has in memory, after the plan was rebuilt.
func (s *Store) Reload() {
	value, _ := s.rows.Get(rowKey(rowkind.OutputState))
	r := codec.Reader{Rest: value}
	r.Uvarints(s.stateFields()...)
}

func (s *Store) saveState() {
	if s.bytes > 0 {
		s.rows.Put(rowKey(rowkind.OutputState), appendNumbers(nil, s.stateFields()...))
		return
	}
	s.rows.Delete(rowKey(rowkind.OutputState))
	s.Reload()
}

// The flags of a head.
const (
	flagPending  = 1 << iota // the job has neither died nor ended since its last reply
	flagFinished             // the holder of the lease has finished the job
	flagDropped              // the output has had a gap
	flagInGap                // its last line is a gap
)

// head is the row that every job with output has.
type head struct {
	origin     uint64 // the sequence under which its chunks and keys are stored, which a redrive does not change
	flags      uint64
	ended      uint64 // the number of its row of rowkind.OutputEnded, or 0 while the job is in the queue
	run        Run
	received   uint64 // the number of that run's next line
	last       uint64 // the position of the newest line
	roundStart uint64 // the value of last at the workflow's latest restart
	firstChunk uint64
	nextChunk  uint64
	chunkBytes uint64
	keyBytes   uint64
	open       []scope // in the order of their first lines
	tail       []byte  // in the format of a chunk, or empty
}

// scope is an open step, or with an empty name the run of a plain task.
type scope struct {
	step string
	from uint64 // the position of its first line
}

func (h *head) fields() []*uint64 {
	return []*uint64{
		&h.origin, &h.flags, &h.ended, &h.run.Consumer, &h.run.ConsumerSeq, &h.received, &h.last, &h.roundStart,
		&h.firstChunk, &h.nextChunk, &h.chunkBytes, &h.keyBytes,
	}
}

func (h *head) has(flag uint64) bool { return h.flags&flag != 0 }

func (h *head) encode() []byte {
	b := codec.AppendField(appendNumbers(make([]byte, 0, headBytes+len(h.tail)), h.fields()...), h.tail)
	for _, open := range h.open {
		b = appendNumbers(codec.AppendField(b, open.step), &open.from)
	}
	return b
}

// Has reports whether a job has output.
func (s *Store) Has(seq uint64) bool { return s.headRow(seq) != nil }

func (s *Store) headRow(seq uint64) []byte {
	if seq > s.highest {
		return nil
	}
	value, _ := s.rows.Get(rowKey(rowkind.OutputHead, seq))
	return value
}

// readHead returns the head of a job, or nil.
func (s *Store) readHead(seq uint64) *head {
	r := codec.Reader{Rest: s.headRow(seq)}
	if r.Rest == nil {
		return nil
	}
	h := new(head)
	r.Uvarints(h.fields()...)
	h.tail = slices.Clone(r.Field())
	for len(r.Rest) > 0 {
		h.open = append(h.open, scope{step: r.Text(), from: r.Uvarint()})
	}
	return h
}

// chunkOf returns a chunk. That has the position of the line before its first one, and then its lines.
func (s *Store) chunkOf(h *head, number uint64) steps.Blob {
	return steps.Blob{Rows: s.rows, Key: rowKey(rowkind.OutputChunk, h.origin, number)}
}

func (s *Store) keysOf(h *head) steps.Blob {
	return steps.Blob{Rows: s.rows, Key: rowKey(rowkind.OutputKeys, h.origin)}
}

// The forms of a stored line.
const (
	formValue = iota
	formLog
	formVoid
	formVoidAll
	formGap
)

// appendLine encodes a line that follows the position previous.
func appendLine(b []byte, l *Line, previous uint64) []byte {
	b = codec.AppendField(binary.AppendUvarint(b, l.Position-previous), l.Step)
	switch {
	case l.Type == typeGap:
		return codec.AppendField(append(b, formGap), l.Reason)
	case l.All:
		return appendNumbers(append(b, formVoidAll), &l.From)
	case l.Type == typeVoid:
		return appendNumbers(append(b, formVoid), &l.From)
	case l.Topic == topicLog:
		b = appendNumbers(codec.AppendField(append(b, formLog), l.Level), &l.Time, &l.Attempt)
	default:
		b = codec.AppendField(append(b, formValue), l.Topic)
	}
	return codec.AppendField(b, l.Value)
}

func readLine(r *codec.Reader, previous uint64) Line {
	l := Line{Position: previous + r.Uvarint(), Step: r.Text()}
	switch form := r.Uvarint(); form {
	case formGap:
		l.Type, l.Reason = typeGap, r.Text()
	case formVoid, formVoidAll:
		l.Type, l.From = typeVoid, r.Uvarint()
		l.All = form == formVoidAll
	case formLog:
		l.Topic, l.Level = topicLog, r.Text()
		r.Uvarints(&l.Time, &l.Attempt)
		l.Value = r.Field()
	default:
		l.Topic = r.Text()
		l.Value = r.Field()
	}
	return l
}

func appendNumbers(b []byte, numbers ...*uint64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, *n)
	}
	return b
}
