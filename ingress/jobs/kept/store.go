package kept

import (
	"bytes"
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

// Store holds the kept jobs of one queue.
type Store struct {
	rows  steps.Rows
	empty bool
	added uint64
}

// Load returns the Store of a queue's rows.
func Load(rows steps.Rows) *Store {
	s := &Store{rows: rows}
	s.Reload()
	return s
}

// Reload discards what the Store has in memory.
func (s *Store) Reload() {
	_, _, found := s.rows.Seek([]byte{rowkind.KeptRoot}, []byte{rowkind.KeptJob + 1})
	s.empty = !found
	s.added++
}

// Empty returns true only if there is no root and no job. It reads no rows.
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

// HasRoots reports whether any root is a dead job.
func (s *Store) HasRoots() bool {
	if s.empty {
		return false
	}
	root, _ := s.NextRoot(0)
	return root != 0
}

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

// Next returns the first job of any root at or above from, or 0.
func (s *Store) Next(from uint64) uint64 {
	key, _, ok := s.rows.Seek(rowKey(rowkind.KeptJob, from), []byte{rowkind.KeptJob + 1})
	if !ok {
		return 0
	}
	return binary.BigEndian.Uint64(key[1:])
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

// Add keeps the job m of a tenant. If its root is a dead job, PutRoot must have added that.
func (s *Store) Add(m *record.Message, tenant jobs.Name, job *Job) {
	s.empty = false
	s.added++
	value := make([]byte, 0, 2*binary.MaxVarintLen32+len(m.Subject)+len(m.Header)+len(m.Payload))
	value = codec.AppendUvarints(value, uint64(len(m.Subject)), uint64(len(m.Header)))
	value = append(append(append(value, m.Subject...), m.Header...), m.Payload...)
	for i := 0; i*chunkSize < len(value); i++ {
		s.chunkOf(m.Seq, i).Put(value[i*chunkSize : min((i+1)*chunkSize, len(value))])
	}
	s.rows.Put(rowKey(rowkind.KeptMember, job.Root, m.Seq), tenantValue(tenant))
	for _, name := range job.Names {
		s.rows.Put(nameKey(name), binary.AppendUvarint(nil, m.Seq))
	}
	s.Update(m.Seq, job)
}

// tenantValue returns the value of a job's member row. That is never empty, unlike in the rows of earlier releases.
func tenantValue(tenant jobs.Name) []byte {
	if tenant == (jobs.Name{}) {
		return []byte{0}
	}
	return tenant[:]
}

func nameKey(name jobs.Name) []byte { return append([]byte{rowkind.KeptName}, name[:]...) }

// NameHolder returns the last job that was added with a name among its Names and has not been detached, or 0.
func (s *Store) NameHolder(name jobs.Name) (seq uint64) {
	if !s.empty && name != (jobs.Name{}) {
		value, _ := s.rows.Get(nameKey(name))
		seq, _ = binary.Uvarint(value)
	}
	return seq
}

// Added returns a number that changes whenever a job may have been added.
func (s *Store) Added() uint64 { return s.added }

// ScanTenant is one step of a pass over all jobs, which begins at the position nil. It calls visit for those that may belong
// to a tenant, until that returns false. It returns the next position, which is nil at the end.
func (s *Store) ScanTenant(tenant jobs.Name, from []byte, visit func(seq uint64) bool) (next []byte) {
	const limit = 1024
	if from == nil {
		from = []byte{rowkind.KeptMember}
	}
	var keys [][]byte
	end, wanted := []byte{rowkind.KeptMember + 1}, tenantValue(tenant)
	next = s.rows.Scan(from, end, limit, func(key, value []byte) {
		if len(value) == 0 || bytes.Equal(value, wanted) {
			keys = append(keys, bytes.Clone(key))
		}
	})
	for _, key := range keys {
		if !visit(binary.BigEndian.Uint64(key[len(key)-8:])) {
			return append(key, 0)
		}
	}
	if bytes.Equal(next, end) {
		return nil
	}
	return next
}

// NextRemoved returns the first job at or after a root and a sequence whose root is a removal below end, or zeros.
func (s *Store) NextRemoved(fromRoot, fromSeq, end uint64) (root, seq uint64) {
	from := rowKey(rowkind.KeptMember, max(fromRoot, FirstRemoval), fromSeq)
	key, _, ok := s.rows.Seek(from, rowKey(rowkind.KeptMember, end))
	if !ok {
		return 0, 0
	}
	return binary.BigEndian.Uint64(key[1:]), binary.BigEndian.Uint64(key[1+8:])
}

// Update replaces the description of a job.
func (s *Store) Update(seq uint64, job *Job) { s.rows.Put(rowKey(rowkind.KeptJob, seq), job.encode()) }

// Get returns the description of a job, and whether it is kept. It reads no rows if the Store is Empty.
func (s *Store) Get(seq uint64) (job Job, ok bool) {
	if s.empty {
		return job, false
	}
	value, ok := s.rows.Get(rowKey(rowkind.KeptJob, seq))
	return decodeJob(value), ok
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

// Detach deletes the message and the names of a job, and takes the job from its root. Its description stays until Delete.
func (s *Store) Detach(seq uint64, job *Job) {
	for i, full := 0, true; full; i++ {
		full = s.chunkOf(seq, i).Delete() == chunkSize
	}
	s.rows.Delete(rowKey(rowkind.KeptMember, job.Root, seq))
	for _, name := range job.Names {
		if s.NameHolder(name) == seq {
			s.rows.Delete(nameKey(name))
		}
	}
}

// Delete deletes the description of a job, after Detach. Empty stays false until Reload, because that has to search.
func (s *Store) Delete(seq uint64) { s.rows.Delete(rowKey(rowkind.KeptJob, seq)) }

// Purge forgets all roots and jobs.
func (s *Store) Purge() {
	if !s.empty {
		s.rows.DeleteRange([]byte{rowkind.Saved}, []byte{rowkind.Saved + 1})
		s.rows.DeleteRange([]byte{rowkind.KeptRoot}, []byte{rowkind.KeptName + 1})
		s.empty = true
	}
}
