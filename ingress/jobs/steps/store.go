package steps

import (
	"encoding/base64"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/codec"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Rows is the planned state of a queue's own rows.
type Rows interface {
	jobs.Rows
	// Scan calls f for all rows with from <= key < end, where end <= to. It stops after about limit rows.
	Scan(from, to []byte, limit int, f func(key, value []byte)) (end []byte)
}

// Store holds the state of the jobs of one queue.
type Store struct {
	rows  Rows
	level func() int

	// The state row.
	count            uint64 // of the jobs that have a head
	highest          uint64 // no job above it has one
	consumerSeqFloor uint64 // see ConsumerSeqFloor
	floorNeededUpTo  uint64 // the highest job that a deleted consumer has delivered
}

// Load returns the Store of a queue's rows. level returns the cluster's feature level.
func Load(rows Rows, level func() int) *Store {
	s := &Store{rows: rows, level: level}
	s.Reload()
	return s
}

// Reload discards what the Store has in memory.
func (s *Store) Reload() {
	value, _ := s.rows.Get([]byte{rowkind.StepState})
	r := codec.Reader{Rest: value}
	s.count = r.Uvarint()
	s.highest = r.Uvarint()
	s.consumerSeqFloor = r.Uvarint()
	s.floorNeededUpTo = r.Uvarint()
}

func (s *Store) saveState() {
	if s.count == 0 {
		s.highest = 0
	}
	if s.count == 0 && s.consumerSeqFloor == 0 {
		s.rows.Delete([]byte{rowkind.StepState})
	} else {
		value := codec.AppendUvarints(nil, s.count, s.highest, s.consumerSeqFloor, s.floorNeededUpTo)
		s.rows.Put([]byte{rowkind.StepState}, value)
	}
}

func (s *Store) readHead(seq uint64) (h head, ok bool) {
	if seq > s.highest {
		return h, false
	}
	value, ok := s.rows.Get(rowKey(rowkind.StepHead, seq))
	return decodeHead(value), ok
}

func (s *Store) putHead(seq uint64, h *head) {
	if _, ok := s.readHead(seq); !ok {
		s.count++
		s.highest = max(s.highest, seq)
		s.saveState()
	}
	s.rows.Put(rowKey(rowkind.StepHead, seq), h.encode())
}

func (s *Store) blobOf(kind byte, seq uint64) Blob { return Blob{Rows: s.rows, Key: rowKey(kind, seq)} }

// Save replaces the checkpoint of a stored job. An empty one removes it.
func (s *Store) Save(seq uint64, checkpoint []byte) {
	h, _ := s.readHead(seq)
	s.blobOf(rowkind.StepCheckpoint, seq).Put(checkpoint)
	if h.checkpointSize != len(checkpoint) {
		h.checkpointSize = len(checkpoint)
		s.putHead(seq, &h)
	}
}

// Checkpoint returns the checkpoint of a stored job, or nil.
func (s *Store) Checkpoint(seq uint64) []byte {
	if h, _ := s.readHead(seq); h.checkpointSize == 0 {
		return nil
	}
	return s.blobOf(rowkind.StepCheckpoint, seq).Get()
}

// CheckpointSize returns the size of a job's checkpoint.
func (s *Store) CheckpointSize(seq uint64) int {
	h, _ := s.readHead(seq)
	return h.checkpointSize
}

// Deliver returns a job as it is delivered: m itself, or a copy with the header of its checkpoint.
func (s *Store) Deliver(m *record.Message) *record.Message {
	if h, _ := s.readHead(m.Seq); h.checkpointSize == 0 {
		return m
	}
	checkpoint := s.blobOf(rowkind.StepCheckpoint, m.Seq).Get()
	return jobs.WithHeader(m, jsapi.HdrJobCheckpoint, base64.StdEncoding.EncodeToString(checkpoint))
}

// Suspend records that a job waits until a time, or until it has the signal awaited, which may be empty. For the snooze of a
// job without any state it writes nothing. Only its consumer then knows the time, which suffices because an early run under
// a new consumer would skip no step.
func (s *Store) Suspend(seq uint64, awaited string, until int64) {
	if h, ok := s.readHead(seq); ok || awaited != "" {
		h.awaited, h.until = awaited, until
		s.putHead(seq, &h)
	}
}

// Awaits reports whether a job is suspended until it has a signal.
func (s *Store) Awaits(seq uint64, name string, now int64) bool {
	h, _ := s.readHead(seq)
	return name != "" && h.awaited == name && h.until > now
}

// Reschedule changes the end of a job's wait, if it waits.
func (s *Store) Reschedule(seq uint64, until, now int64) {
	if h, _ := s.readHead(seq); h.until > now {
		h.until = until
		s.putHead(seq, &h)
	}
}

// Due returns when the latest wait of a job ends or has ended, or 0 if it had none.
func (s *Store) Due(seq uint64) int64 {
	h, _ := s.readHead(seq)
	return h.until
}

// Suspension returns the arguments of the job's latest Suspend.
func (s *Store) Suspension(seq uint64) (awaited string, until int64) {
	h, _ := s.readHead(seq)
	return h.awaited, h.until
}

// EarlierSeqs returns the sequences that a job had before its redrives.
func (s *Store) EarlierSeqs(seq uint64) []uint64 {
	h, _ := s.readHead(seq)
	return h.earlierSeqs
}

// Describe adds the wait and the earlier sequences to the info of a stored job.
func (s *Store) Describe(info *jsapi.JobInfo, now int64) {
	h, _ := s.readHead(info.Seq)
	info.RedrivenFrom = h.earlierSeqs
	if h.until > now {
		info.WaitingForSignal = h.awaited
		info.Sleeping = h.awaited == "" && h.checkpointSize > 0
	}
}

// infoSignals is the most bytes of its signals' values that the info of a job holds.
const infoSignals = 256 << 10

// Details adds the checkpoint and some or all of its signals to the info of a stored job.
func (s *Store) Details(info *jsapi.JobInfo, shown []Signal) {
	info.Checkpoint = s.Checkpoint(info.Seq)
	for _, signal := range shown {
		info.Signals = append(info.Signals, jsapi.JobSignal{Name: signal.Name, Value: signal.Value})
	}
	omitValues(info.Signals, infoSignals)
}

// End forgets a job that has left the queue.
func (s *Store) End(seq uint64) {
	h, ok := s.readHead(seq)
	if !ok {
		return
	}
	if h.checkpointSize > 0 {
		s.blobOf(rowkind.StepCheckpoint, seq).Put(nil)
	}
	if h.signalCount > 0 {
		s.readSignals(seq).removeAll()
	}
	for _, was := range h.earlierSeqs {
		s.rows.Delete(rowKey(rowkind.StepLatest, was))
	}
	s.rows.Delete(rowKey(rowkind.StepHead, seq))
	s.count--
	s.saveState()
}

// Purge forgets all jobs.
func (s *Store) Purge() {
	if s.count > 0 || s.consumerSeqFloor > 0 {
		s.rows.DeleteRange([]byte{rowkind.StepHead}, []byte{rowkind.StepState})
		s.count = 0
		s.consumerSeqFloor = 0
		s.floorNeededUpTo = 0
		s.saveState()
	}
}

// ConsumerSeqFloor returns a consumer sequence that new deliveries must exceed, or 0. A consumer that was deleted and
// created again under its name would otherwise repeat the ack subject of a run that has lost its lease.
func (s *Store) ConsumerSeqFloor() uint64 { return s.consumerSeqFloor }

// RaiseConsumerSeqFloor is called for a consumer that is deleted, with its last consumer sequence and its highest delivered
// job.
func (s *Store) RaiseConsumerSeqFloor(consumerSeq, job uint64) {
	if consumerSeq > 0 {
		s.consumerSeqFloor = max(s.consumerSeqFloor, consumerSeq)
		s.floorNeededUpTo = max(s.floorNeededUpTo, job)
		s.saveState()
	}
}

// TrimConsumerSeqFloor removes the floor once all jobs of deleted consumers have left. first is the queue's first sequence.
func (s *Store) TrimConsumerSeqFloor(first uint64) {
	if s.consumerSeqFloor > 0 && first > s.floorNeededUpTo {
		s.consumerSeqFloor, s.floorNeededUpTo = 0, 0
		s.saveState()
	}
}
