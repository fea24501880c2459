package record

import "fmt"

// View reads the streams of a store. Its methods are those of storage.Store. It is not safe
// for concurrent use, but a callback may use the View that calls it.
type View interface {
	StreamView
	MessageView
	SubjectView
	// Used returns the cost of the reads so far, in rows.
	Used() int
	// Close releases the view.
	Close() error
}

// StreamView is the part of a View that reads the rows of a stream and of its consumers.
type StreamView interface {
	Stream(stream StreamID) (StoredStream, error)
	StreamState(stream StreamID) (StreamState, error)
	Consumers(stream StreamID, f func(StoredConsumer) bool) error
	Pendings(stream StreamID, consumer ConsumerID, from uint64, f func(Pending) bool) error
}

// MessageView is the part of a View that reads messages.
type MessageView interface {
	Message(stream StreamID, seq uint64) (Message, error)
	Scan(stream StreamID, from uint64, f func(seq uint64, body []byte) bool) error
	ScanKeys(stream StreamID, from uint64, f func(seq uint64) bool) error
}

// SubjectView is the part of a View that reads the subject index.
type SubjectView interface {
	ScanSubject(stream StreamID, subject string, from uint64, f func(seq uint64) bool) error
	NextBySubject(stream StreamID, subject string, from uint64) (seq uint64, ok bool, err error)
	PrevBySubject(stream StreamID, subject string, floor, upTo uint64) (seq uint64, ok bool, err error)
	SubjectStat(stream StreamID, subject string) (st SubjectStat, ok bool, err error)
	Subjects(stream StreamID, prefix, after string, f func(string, SubjectStat) bool) error
	SubjectRows(stream StreamID, subject string, from, below uint64, f func(subject string, seq uint64) bool) error
}

// LimitError ends a read of a View that has reached its row limit. It names the last row that was visited, which may be a
// deleted one; the caller continues after it. Message rows have no Subject, and subject counters have no Seq.
type LimitError struct {
	Subject string
	Seq     uint64
	Timer   Timer  // set instead of the others for a timer row
	JobKey  string // likewise for a row of a job index
}

// Error implements error.
func (e *LimitError) Error() string {
	return fmt.Sprintf("row limit reached at subject %q, sequence %d", e.Subject, e.Seq)
}
