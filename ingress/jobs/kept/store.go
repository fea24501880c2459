package kept

import (
	"encoding/binary"
	"math"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jobs/steps"
	"github.com/holdfast-mq/holdfast/storage/codec"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// chunkSize is the part of a message that one steps.Blob takes.
const chunkSize = 2 << 20

// The values that stand in place of a root's dead letter.
const (
	// Unmoved means that the dead root is still in the queue, or is kept for another root.
	Unmoved = 0
	// NoLetter means that the root has left the queue in another way.
	NoLetter = math.MaxUint64
)

// Job describes a kept job.
type Job struct {
	Root uint64
	// Due is when the delay ends with which the job was published, or 0.
	Due int64
	// Stopping is set until the lease of the job's last run ends, and Notified once that run has learned of the cancel.
	Stopping, Notified bool
	// Resumed is set if a redrive has made a new job of a job that is Stopping. The new job got that many Entries of its
	// journal. The job has no root or message any more.
	Resumed bool
	Entries int
}

// Store holds the kept jobs of one queue.
type Store struct {
	rows  jobs.Rows
	empty bool
}

// Load returns the Store of a queue's rows.
func Load(rows jobs.Rows) *Store {
	s := &Store{rows: rows}
	s.Reload()
	return s
}

// Reload discards what the Store has in memory.
func (s *Store) Reload() {
	_, _, found := s.rows.Seek([]byte{rowkind.KeptRoot}, []byte{rowkind.KeptJob + 1})
	s.empty = !found
}

// Empty reports whether there is no root and no job. It reads no rows.
func (s *Store) Empty() bool { return s.empty }

func rowKey(kind byte, numbers ...uint64) []byte {
	key := []byte{kind}
	for _, n := range numbers {
		key = binary.BigEndian.AppendUint64(key, n)
	}
	return key
}

// PutRoot adds a root, or changes its dead letter.
func (s *Store) PutRoot(root, letter uint64) {
	s.empty = false
	s.rows.Put(rowKey(rowkind.KeptRoot, root), binary.AppendUvarint(nil, letter))
}

// LetterOf returns the dead letter of a root, and NoLetter for any other job.
func (s *Store) LetterOf(root uint64) uint64 {
	if s.empty {
		return NoLetter
	}
	value, ok := s.rows.Get(rowKey(rowkind.KeptRoot, root))
	if !ok {
		return NoLetter
	}
	letter, _ := binary.Uvarint(value)
	return letter
}

// HasRoot reports whether a job is a root that may still be redriven.
func (s *Store) HasRoot(root uint64) bool { return s.LetterOf(root) != NoLetter }

// NextRoot returns the first root at or above from and its dead letter, or zeros.
func (s *Store) NextRoot(from uint64) (root, letter uint64) {
	key, value, ok := s.rows.Seek(rowKey(rowkind.KeptRoot, from), []byte{rowkind.KeptRoot + 1})
	if !ok {
		return 0, 0
	}
	letter, _ = binary.Uvarint(value)
	return binary.BigEndian.Uint64(key[1:]), letter
}

// DeleteRoot deletes a root that has no jobs.
func (s *Store) DeleteRoot(root uint64) {
	s.rows.Delete(rowKey(rowkind.KeptRoot, root))
	s.Reload()
}

// NextJob returns the first job of a root at or above from, or 0.
func (s *Store) NextJob(root, from uint64) uint64 {
	key, _, ok := s.rows.Seek(rowKey(rowkind.KeptMember, root, from), rowKey(rowkind.KeptMember, root+1))
	if !ok {
		return 0
	}
	return binary.BigEndian.Uint64(key[len(key)-8:])
}

func (s *Store) chunkOf(seq uint64, i int) steps.Blob {
	return steps.Blob{Rows: s.rows, Key: append(rowKey(rowkind.Saved, seq), byte(i))}
}

// Add keeps the job m. Its root must exist.
func (s *Store) Add(m *record.Message, job Job) {
	value := binary.AppendUvarint(binary.AppendUvarint(nil, uint64(len(m.Subject))), uint64(len(m.Header)))
	value = append(append(append(value, m.Subject...), m.Header...), m.Payload...)
	for i := 0; i*chunkSize < len(value); i++ {
		s.chunkOf(m.Seq, i).Put(value[i*chunkSize : min((i+1)*chunkSize, len(value))])
	}
	s.rows.Put(rowKey(rowkind.KeptMember, job.Root, m.Seq), nil)
	s.Update(m.Seq, job)
}

// Update replaces the description of a job.
func (s *Store) Update(seq uint64, job Job) {
	var flags uint64
	for i, set := range []bool{job.Stopping, job.Notified, job.Resumed} {
		if set {
			flags |= 1 << i
		}
	}
	var value []byte
	for _, n := range []uint64{job.Root, flags, uint64(job.Due), uint64(job.Entries)} {
		value = binary.AppendUvarint(value, n)
	}
	s.rows.Put(rowKey(rowkind.KeptJob, seq), value)
}

// Get returns the description of a job, and whether it is kept. It reads no rows if the Store is Empty.
func (s *Store) Get(seq uint64) (job Job, ok bool) {
	if s.empty {
		return job, false
	}
	value, ok := s.rows.Get(rowKey(rowkind.KeptJob, seq))
	r := codec.Reader{Rest: value}
	job.Root = r.Uvarint()
	flags := r.Uvarint()
	job.Stopping, job.Notified, job.Resumed = flags&1 != 0, flags&2 != 0, flags&4 != 0
	job.Due = int64(r.Uvarint())
	job.Entries = int(r.Uvarint())
	return job, ok
}

// Message returns the message of a job, or nil.
func (s *Store) Message(seq uint64) *record.Message {
	if s.empty {
		return nil
	}
	var value []byte
	for i := 0; len(value) == i*chunkSize; i++ {
		value = append(value, s.chunkOf(seq, i).Get()...)
	}
	r := codec.Reader{Rest: value}
	subjectSize, headerSize := r.Uvarint(), r.Uvarint()
	subject, header := r.Take(subjectSize), r.Take(headerSize)
	if subjectSize == 0 || r.Failed {
		return nil
	}
	return &record.Message{Seq: seq, Subject: string(subject), Header: header, Payload: r.Rest}
}

// Detach deletes the message of a job, and takes the job from its root. Its description stays until Delete.
func (s *Store) Detach(seq, root uint64) {
	for i := 0; len(s.chunkOf(seq, i).Start()) > 0; i++ {
		s.chunkOf(seq, i).Put(nil)
	}
	s.rows.Delete(rowKey(rowkind.KeptMember, root, seq))
}

// Delete deletes the description of a job, after Detach.
func (s *Store) Delete(seq uint64) {
	s.rows.Delete(rowKey(rowkind.KeptJob, seq))
	s.Reload()
}

// Purge forgets all roots and jobs.
func (s *Store) Purge() {
	if !s.empty {
		s.rows.DeleteRange([]byte{rowkind.Saved}, []byte{rowkind.Saved + 1})
		s.rows.DeleteRange([]byte{rowkind.KeptRoot}, []byte{rowkind.KeptJob + 1})
		s.empty = true
	}
}
