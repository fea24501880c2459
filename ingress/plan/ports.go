package plan

import (
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Term is the leadership term of a group that a Planner works for.
type Term interface {
	// Number is the Raft term.
	Number() uint64
	// Base is the fence applied last on this replica.
	Base() record.Fence
	// NextID returns a proposal id that no other proposal of this boot has.
	NextID() record.ProposalID
	// Propose submits an entry to Raft, and never blocks. See record.Proposal.
	Propose(p *record.Proposal)
	// Now is the cluster time in nanoseconds.
	Now() int64
}

// Messages reads the applied messages of a stream.
type Messages interface {
	// Message returns a message that the caller may keep, or record.ErrNotFound.
	Message(stream record.StreamID, seq uint64) (record.Message, error)
	// Scan calls f for the stored messages from seq on, in order, until f returns
	// false. body is valid during the call only.
	Scan(stream record.StreamID, from uint64, f func(seq uint64, body []byte) bool) error
	// ScanKeys is Scan without reading the messages.
	ScanKeys(stream record.StreamID, from uint64, f func(seq uint64) bool) error
	// ScanSubject calls f for the stored sequences of exactly this subject from seq on, in order.
	ScanSubject(stream record.StreamID, subject string, from uint64, f func(seq uint64) bool) error
	// NextBySubject returns the first stored sequence at or above from of exactly this subject.
	NextBySubject(stream record.StreamID, subject string, from uint64) (seq uint64, ok bool, err error)
	// PrevBySubject returns the last stored sequence from floor to upTo of exactly this subject.
	PrevBySubject(stream record.StreamID, subject string, floor, upTo uint64) (seq uint64, ok bool, err error)
}

// Index reads the applied rows of a stream other than its messages.
type Index interface {
	// StreamState returns the counters of a stream, or record.ErrNotFound.
	StreamState(stream record.StreamID) (record.StreamState, error)
	// SubjectStat returns the row of a subject; ok is false if it has none.
	SubjectStat(stream record.StreamID, subject string) (st record.SubjectStat, ok bool, err error)
	// Subjects calls f for the subject rows whose subject starts with prefix and
	// is greater than after, in order, until f returns false.
	Subjects(stream record.StreamID, prefix, after string, f func(string, record.SubjectStat) bool) error
	// SubjectRows calls f for the rows of the subject index, dead ones included, until f returns false. It starts at subject
	// and from, and continues in the order of subject and sequence. Of each subject it visits the rows with a sequence less
	// than below, and the first row after those.
	SubjectRows(stream record.StreamID, subject string, from, below uint64, f func(subject string, seq uint64) bool) error
	// Dedup returns sequence and time of a message id; ok is false if it has none.
	Dedup(stream record.StreamID, id string) (seq uint64, at int64, ok bool, err error)
	// DedupUntil calls f for the IDs used between two times, oldest first, until f returns false. The caller knows that no
	// ID older than from is left.
	DedupUntil(stream record.StreamID, from, until int64, f func(at int64, id string) bool) error
}

// Store is the applied state of a group as a Planner reads it.
type Store interface {
	Messages
	Index
}

// Listener is notified of the progress of envelopes. It serves the planned state that is kept outside this package, such as
// that of consumers.
type Listener interface {
	// Gather is called before an envelope is sealed, and may write commands into the Planner's Builder. Applied or Failed
	// later reports their outcome with the same envelope number.
	Gather(envelopeNumber uint64)
	// Applied is called when an envelope is applied on this node.
	Applied(envelopeNumber uint64)
	// Failed is called for an envelope that no replica will ever apply. Its changes have to be proposed again.
	Failed(envelopeNumber uint64)
	// Stored is called when the applied state of a stream has changed.
	Stored(s *Stream)
	// Rebuilt is called when all planned state has been discarded, and the Listener must discard its own. The operations
	// that made that state are planned again after this call.
	Rebuilt()
	// Removed is called when the removal of a message is applied. It is not called for the messages of a purged prefix
	// (see Stream.CutBelow).
	Removed(s *Stream, seq uint64, subject string)
}

// Op is an operation: a request that is validated against the planned state, and may change it.
type Op interface {
	// Plan validates the operation and writes its changes into the open envelope. It returns the number of the envelope
	// that its reply depends on, or 0 for none. After a rebuild it may be called again, on a different state.
	Plan(p *Planner) (dependsOn uint64)
	// Done is called when the envelope that the last call of Plan returned is applied. It sends the reply.
	Done(p *Planner)
	// Fail is called when the term has ended or the operation has timed out. certain means that the operation was not
	// stored and never will be. After a timeout, Done may still follow.
	Fail(certain bool)
	// Base returns the bookkeeping of the operation.
	Base() *OpBase
}

// OpBase is embedded in every operation.
type OpBase struct {
	// Arrived is the arrival time, in nanoseconds of the owner's monotonic clock.
	Arrived int64
	// Size counts against the admission budget, in bytes.
	Size int
	// Lane is the stream whose clients sent the operation, 0 for background work. Operations that have to wait are
	// planned in order within a lane.
	Lane record.StreamID
	// Query marks a request for information. Any number of them delay their lane by at most maxOrderedQueries operations.
	Query bool

	ordered      bool    // a query that waits in its Lane
	reserved     *sender // see AdmitOp
	arrivalOrder uint64
	failed       bool // Fail has been called
	inTransit    bool // see AdmitInTransit
}

// Base implements Op for every operation that embeds OpBase.
func (b *OpBase) Base() *OpBase { return b }
