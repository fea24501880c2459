package failure

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/journal"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jobs/steps"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	hdrFailure = "Holdfast-Failure"
	// copiedJournal is combined with the sequence of a dead letter or a redriven failure job. The result is the
	// sequence under which its copy of the failed job's journal is stored.
	copiedJournal = journal.FirstUnlisted
	// ReasonExpired is the Reason of a job that was cancelled by its TTL or by max_age.
	ReasonExpired = "expired"
)

func rowKey(kind byte, seq uint64) []byte { return binary.BigEndian.AppendUint64([]byte{kind}, seq) }

// Record describes a failed job to its failure job.
type Record struct {
	Task   string         `json:"task"`
	Seq    uint64         `json:"seq"`
	ID     string         `json:"id,omitempty"`
	State  jsapi.JobState `json:"state"`
	Reason string         `json:"reason,omitempty"`
	Error  string         `json:"error,omitempty"`

	// From feature level 13.
	ErrorFields jsapi.ErrorFields `json:"error_fields,omitempty"`
	Version     int               `json:"version,omitempty"`
	// Succeeded is set if the job died after its handler had returned.
	Succeeded bool `json:"succeeded,omitempty"`
}

// Store links the failure jobs of a queue, or of its dead-letter stream, to their failed jobs. The journal of a failed job
// stays under its own sequence until both jobs have left the queue.
type Store struct {
	rows     jobs.Rows
	journals *journal.Store

	mayHaveRows bool
	holdsKeys   bool
	stopping    map[uint64]bool // the failed jobs that still have a lease
}

// Load returns the Store of a stream's rows and journals.
func Load(rows jobs.Rows, journals *journal.Store) *Store {
	s := &Store{rows: rows, journals: journals}
	s.Reload()
	return s
}

// Reload reads the state in memory from the rows again.
func (s *Store) Reload() {
	_, _, s.mayHaveRows = s.rows.Seek([]byte{rowkind.FailureRecord}, []byte{rowkind.FailureHeldKey + 1})
	s.stopping = map[uint64]bool{}
	s.holdsKeys = false
	if s.mayHaveRows {
		s.reloadHeldKeys()
	}
	for seq := uint64(0); s.mayHaveRows; seq++ {
		found, _, ok := s.rows.Seek(rowKey(rowkind.FailureStopping, seq), []byte{rowkind.FailureStopping + 1})
		if !ok {
			return
		}
		seq = binary.BigEndian.Uint64(found[1:])
		s.stopping[seq] = true
	}
}

func (s *Store) checkpointBlob(seq uint64) steps.Blob {
	return steps.Blob{Rows: s.rows, Key: rowKey(rowkind.FailureCheckpoint, seq)}
}

func (s *Store) putRecord(seq uint64, r *Record, checkpoint []byte) {
	value, _ := json.Marshal(r) // texts and numbers
	s.mayHaveRows = true
	s.rows.Put(rowKey(rowkind.FailureRecord, seq), value)
	s.checkpointBlob(seq).Put(checkpoint)
}

// Add makes the job seq the failure job of r.Seq, which has this checkpoint.
func (s *Store) Add(seq uint64, r *Record, checkpoint []byte) {
	s.putRecord(seq, r, checkpoint)
	s.rows.Put(rowKey(rowkind.FailureFailed, r.Seq), binary.AppendUvarint(nil, seq))
}

// Record returns the Record of a failure job, or nil for any other job.
func (s *Store) Record(seq uint64) *Record {
	if !s.mayHaveRows || seq == 0 {
		return nil
	}
	r := new(Record)
	if value, ok := s.rows.Get(rowKey(rowkind.FailureRecord, seq)); !ok || json.Unmarshal(value, r) != nil {
		return nil
	}
	return r
}

// RecordOf is Record for a message. It reads no row for an ordinary job.
func (s *Store) RecordOf(m *record.Message) *Record {
	if !s.IsFailureJob(m) {
		return nil
	}
	return s.Record(m.Seq)
}

// IsFailureJob reports whether a job is marked as a failure job. It reads no rows.
func (s *Store) IsFailureJob(m *record.Message) bool {
	return s.mayHaveRows && jobs.HeaderValue(m.Header, hdrOf) != nil
}

// FailureSeq returns the failure job of a failed job while one of them is stored, and otherwise 0.
func (s *Store) FailureSeq(failed uint64) (seq uint64) {
	if s.mayHaveRows {
		value, _ := s.rows.Get(rowKey(rowkind.FailureFailed, failed))
		seq, _ = binary.Uvarint(value)
	}
	return seq
}

// journalOf returns the sequence under which the failure job seq finds its failed job's journal.
func (s *Store) journalOf(seq uint64, r *Record) uint64 {
	if s.FailureSeq(r.Seq) == seq {
		return r.Seq
	}
	return copiedJournal | seq
}

// MarkStopping records that a failed job has left the queue while it runs.
func (s *Store) MarkStopping(failed uint64) {
	s.stopping[failed] = true
	s.rows.Put(rowKey(rowkind.FailureStopping, failed), nil)
}

// Stopping reports whether a job is between MarkStopping and Stopped. It reads no rows.
func (s *Store) Stopping(failed uint64) bool { return s.stopping[failed] }

// Stopped is called when a job's last lease ends. It returns the failure job that has waited for that, or 0.
func (s *Store) Stopped(failed uint64) uint64 {
	if !s.stopping[failed] {
		return 0
	}
	delete(s.stopping, failed)
	s.rows.Delete(rowKey(rowkind.FailureStopping, failed))
	return s.FailureSeq(failed)
}

// SaveCheckpoint passes the checkpoint of a job that is Stopping to its failure job, and ignores any other.
func (s *Store) SaveCheckpoint(failed uint64, checkpoint []byte) {
	if s.stopping[failed] {
		s.checkpointBlob(s.FailureSeq(failed)).Put(checkpoint)
	}
}

// EndFailed is called after a failed job has been removed. Its journal stays while its failure job is stored.
func (s *Store) EndFailed(failed uint64) {
	if s.Record(s.FailureSeq(failed)) != nil {
		s.journals.Keep(failed)
		return
	}
	if s.mayHaveRows {
		s.rows.Delete(rowKey(rowkind.FailureFailed, failed))
	}
	s.journals.Drop(failed)
}

// Unlink is called for a failed job that is resumed, after its failure job has been removed without having run.
func (s *Store) Unlink(failed uint64) {
	s.Stopped(failed)
	s.rows.Delete(rowKey(rowkind.FailureFailed, failed))
}

// End is called after the failure job seq has been removed. stored reports whether a job is still in the queue.
func (s *Store) End(seq uint64, stored func(uint64) bool) {
	r := s.Record(seq)
	if r == nil {
		return
	}
	s.rows.Delete(rowKey(rowkind.FailureRecord, seq))
	s.checkpointBlob(seq).Put(nil)
	if kept := s.journalOf(seq, r); kept != r.Seq {
		s.journals.Drop(kept)
	} else if !stored(r.Seq) {
		s.Stopped(r.Seq)
		s.EndFailed(r.Seq)
	}
}

// Purge forgets all jobs. The owner purges the journals.
func (s *Store) Purge() {
	if s.mayHaveRows {
		s.rows.DeleteRange([]byte{rowkind.FailureRecord}, []byte{rowkind.FailureHeldKey + 1})
		s.mayHaveRows, s.holdsKeys = false, false
		clear(s.stopping)
	}
}

// maxSearched bounds the records that MayDescribe reads.
const maxSearched = 256

// MayDescribe reports whether the store may have a failure job of the job failed. It is true if there are too many to tell.
func (s *Store) MayDescribe(failed uint64) bool {
	var seq uint64
	for range maxSearched + 1 {
		key, _, ok := s.rows.Seek(rowKey(rowkind.FailureRecord, seq+1), []byte{rowkind.FailureRecord + 1})
		if !ok {
			return false
		}
		seq = binary.BigEndian.Uint64(key[1:])
		if r := s.Record(seq); r != nil && r.Seq == failed {
			return true
		}
	}
	return true
}

// CopyTo copies the Record, checkpoint and journal of the failure job seq to the message next of another stream, and
// returns their size in bytes. It does nothing for any other job.
func (s *Store) CopyTo(to *Store, seq, next uint64) uint64 {
	r := s.Record(seq)
	if r == nil {
		return 0
	}
	checkpoint := s.checkpointBlob(seq).Get()
	to.putRecord(next, r, checkpoint)
	size := len(r.Error) + len(r.ErrorFields) + len(checkpoint)
	return uint64(size) + s.journals.CopyLinesTo(to.journals, s.journalOf(seq, r), copiedJournal|next)
}

// InheritedBytes returns the size of the failed job's journal, which CopyTo copies with the failure job seq, or 0.
func (s *Store) InheritedBytes(seq uint64) int {
	r := s.Record(seq)
	if r == nil {
		return 0
	}
	lines, _ := s.journals.Sizes(s.journalOf(seq, r))
	return lines
}

// Deliver returns a job as it is delivered: m itself, or a copy with its Record in a header. If that would exceed
// maxPayload, it drops the error's fields and then shortens its text.
func (s *Store) Deliver(m *record.Message, maxPayload func() int) *record.Message {
	r := s.RecordOf(m)
	if r == nil {
		return m
	}
	room := maxPayload() - len(m.Payload) - len(m.Header) - journal.DeliveryRoom
	for {
		value, _ := json.Marshal(r) // it was decoded from JSON
		switch {
		case r.Error+string(r.ErrorFields) == "" || base64.StdEncoding.EncodedLen(len(value)) <= room:
			return jobs.WithHeader(m, hdrFailure, base64.StdEncoding.EncodeToString(value))
		case r.ErrorFields != "":
			r.ErrorFields = ""
		default:
			r.Error = jobs.CutText(r.Error, len(r.Error)/2)
		}
	}
}

// Read is journal.Store.Read for the failed job of the failure job seq. A checkpoint in JSON counts as its first line.
func (s *Store) Read(dst []byte, seq uint64, from, room int) []byte {
	r := s.Record(seq)
	if r == nil {
		return dst
	}
	var checkpoint bytes.Buffer
	if json.Compact(&checkpoint, s.checkpointBlob(seq).Get()) == nil {
		if from == 0 {
			return fmt.Appendf(dst, "0\t{\"kind\":\"checkpoint\"}\t%s\n", checkpoint.Bytes())
		}
		from--
	}
	return s.journals.Read(dst, s.journalOf(seq, r), from, room)
}
