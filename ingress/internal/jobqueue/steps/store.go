package steps

import (
	"encoding/base64"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Store holds the state of the jobs of one queue.
type Store struct {
	rows jobs.Rows

	// The state row.
	count   uint64 // of the jobs that have a head
	highest uint64 // no job above it has one
	fence   uint64 // see ConsumerSeqFloor
	fenced  uint64 // the highest job that a deleted consumer has delivered
}

// Load returns the Store of a queue's rows.
func Load(rows jobs.Rows) *Store {
	s := &Store{rows: rows}
	s.Reload()
	return s
}

// Reload discards what the Store has in memory.
func (s *Store) Reload() {
	value, _ := s.rows.Get([]byte{kindState})
	r := reader(value)
	s.count = r.number()
	s.highest = r.number()
	s.fence = r.number()
	s.fenced = r.number()
}

func (s *Store) saveState() {
	if s.count == 0 {
		s.highest = 0
	}
	if s.count == 0 && s.fence == 0 {
		s.rows.Delete([]byte{kindState})
	} else {
		s.rows.Put([]byte{kindState}, appendNumbers(nil, s.count, s.highest, s.fence, s.fenced))
	}
}

func (s *Store) head(seq uint64) (h head, ok bool) {
	if seq > s.highest {
		return h, false
	}
	value, ok := s.rows.Get(key(kindHead, seq))
	return decodeHead(value), ok
}

func (s *Store) putHead(seq uint64, h *head) {
	if _, ok := s.head(seq); !ok {
		s.count++
		s.highest = max(s.highest, seq)
		s.saveState()
	}
	s.rows.Put(key(kindHead, seq), h.encode())
}

func (s *Store) blob(kind byte, seq uint64) Blob { return Blob{Rows: s.rows, Key: key(kind, seq)} }

// Save replaces the checkpoint of a stored job. An empty one removes it.
func (s *Store) Save(seq uint64, checkpoint []byte) {
	h, _ := s.head(seq)
	s.blob(kindCheckpoint, seq).Put(checkpoint)
	if h.checkpoint != len(checkpoint) {
		h.checkpoint = len(checkpoint)
		s.putHead(seq, &h)
	}
}

// Checkpoint returns the checkpoint of a stored job, or nil.
func (s *Store) Checkpoint(seq uint64) []byte {
	if h, _ := s.head(seq); h.checkpoint == 0 {
		return nil
	}
	return s.blob(kindCheckpoint, seq).Get()
}

// CheckpointSize returns the size of a job's checkpoint.
func (s *Store) CheckpointSize(seq uint64) int {
	h, _ := s.head(seq)
	return h.checkpoint
}

// Deliver returns a job as it is delivered: m itself, or a copy with the header of its checkpoint.
func (s *Store) Deliver(m *record.Message) *record.Message {
	if h, _ := s.head(m.Seq); h.checkpoint == 0 {
		return m
	}
	return jobs.WithHeader(m, jsapi.HdrJobCheckpoint, base64.StdEncoding.EncodeToString(s.blob(kindCheckpoint, m.Seq).Get()))
}

// Value returns the value of a signal, or false if the job does not have it.
func (s *Store) Value(seq uint64, name string) ([]byte, bool) {
	for _, signal := range s.Signals(seq) {
		if signal.Name == name {
			return signal.Value, true
		}
	}
	return nil, false
}

// Signals returns the signals of a job, oldest first.
func (s *Store) Signals(seq uint64) []Signal {
	if h, _ := s.head(seq); h.signals == 0 {
		return nil
	}
	return decodeSignals(s.blob(kindSignals, seq).Get())
}

// Discard removes the named signals of a job, so that they can be sent again. It ignores those that the job does not have.
func (s *Store) Discard(seq uint64, names []string) {
	if len(names) == 0 {
		return
	}
	h, ok := s.head(seq)
	var left []byte
	for _, signal := range s.Signals(seq) {
		if slices.Contains(names, signal.Name) {
			h.signals--
		} else {
			left = appendSignal(left, signal)
		}
	}
	if ok {
		s.blob(kindSignals, seq).Put(left)
		s.putHead(seq, &h)
	}
}

// Signal stores a signal that the job does not have yet. It reports whether that ends the job's wait; the caller must then
// make the job due. The error names the limit that the signal would exceed.
func (s *Store) Signal(seq uint64, sent Signal, now int64) (wakes bool, err error) {
	h, _ := s.head(seq)
	blob := s.blob(kindSignals, seq)
	encoded := blob.Get()
	size := len(sent.Value)
	for _, signal := range decodeSignals(encoded) {
		size += len(signal.Value)
	}
	switch {
	case h.signals >= jsapi.MaxJobSignals:
		return false, fmt.Errorf("job %d has %d signals, which is the most that a job can have", seq, h.signals)
	case size > jsapi.MaxJobSignalBytes:
		return false, fmt.Errorf("the signals of job %d would have %d bytes, and the limit is %d: "+
			"send a reference in place of the value", seq, size, jsapi.MaxJobSignalBytes)
	}
	blob.Put(appendSignal(encoded, sent))
	wakes = h.awaited == sent.Name && h.until > now
	if wakes {
		h.awaited, h.until = "", now
	}
	h.signals++
	s.putHead(seq, &h)
	return wakes, nil
}

// Suspend records that a job waits until a time, or until it has the signal awaited, which may be empty. For the snooze of a
// job without any state it writes nothing. Only its consumer then knows the time, which suffices because an early run under
// a new consumer would skip no step.
func (s *Store) Suspend(seq uint64, awaited string, until int64) {
	if h, ok := s.head(seq); ok || awaited != "" {
		h.awaited, h.until = awaited, until
		s.putHead(seq, &h)
	}
}

// Awaits reports whether a job is suspended until it has a signal.
func (s *Store) Awaits(seq uint64, name string, now int64) bool {
	h, _ := s.head(seq)
	return name != "" && h.awaited == name && h.until > now
}

// Reschedule changes the end of a job's wait, if it waits.
func (s *Store) Reschedule(seq uint64, until, now int64) {
	if h, _ := s.head(seq); h.until > now {
		h.until = until
		s.putHead(seq, &h)
	}
}

// Due returns when the latest wait of a job ends or has ended, or 0 if it had none.
func (s *Store) Due(seq uint64) int64 {
	h, _ := s.head(seq)
	return h.until
}

// Describe adds the wait and the earlier sequences to the info of a stored job.
func (s *Store) Describe(info *jsapi.JobInfo, now int64) {
	h, _ := s.head(info.Seq)
	info.RedrivenFrom = h.earlier
	if h.until > now {
		info.WaitingForSignal = h.awaited
		info.Sleeping = h.awaited == "" && h.checkpoint > 0
	}
}

// Details adds the checkpoint and the signals to the info of a stored job.
func (s *Store) Details(info *jsapi.JobInfo) {
	h, _ := s.head(info.Seq)
	if h.checkpoint > 0 {
		info.Checkpoint = s.blob(kindCheckpoint, info.Seq).Get()
	}
	for _, signal := range s.Signals(info.Seq) {
		info.Signals = append(info.Signals, jsapi.JobSignal{Name: signal.Name, Value: signal.Value})
	}
}

// End forgets a job that has left the queue.
func (s *Store) End(seq uint64) {
	h, ok := s.head(seq)
	if !ok {
		return
	}
	if h.checkpoint > 0 {
		s.blob(kindCheckpoint, seq).Put(nil)
	}
	if h.signals > 0 {
		s.blob(kindSignals, seq).Put(nil)
	}
	for _, was := range h.earlier {
		s.rows.Delete(key(kindLatest, was))
	}
	s.rows.Delete(key(kindHead, seq))
	s.count--
	s.saveState()
}

// Purge forgets all jobs.
func (s *Store) Purge() {
	if s.count > 0 || s.fence > 0 {
		s.rows.DeleteRange([]byte{kindHead}, []byte{kindState})
		s.count = 0
		s.fence = 0
		s.fenced = 0
		s.saveState()
	}
}

// ConsumerSeqFloor returns a consumer sequence that new deliveries must exceed, or 0. A consumer that was deleted and created
// again under its name would otherwise repeat the ack subject of a run that has lost its lease.
func (s *Store) Fence() uint64 { return s.fence }

// RaiseConsumerSeqFloor is called for a consumer that is deleted, with its last consumer sequence and its highest delivered
// job.
func (s *Store) RaiseFence(consumerSeq, job uint64) {
	if consumerSeq > 0 {
		s.fence = max(s.fence, consumerSeq)
		s.fenced = max(s.fenced, job)
		s.saveState()
	}
}

// TrimConsumerSeqFloor removes the floor once all jobs of deleted consumers have left. first is the queue's first sequence.
func (s *Store) Trim(first uint64) {
	if s.fence > 0 && first > s.fenced {
		s.fence, s.fenced = 0, 0
		s.saveState()
	}
}
