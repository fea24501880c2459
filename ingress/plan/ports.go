package plan

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/storage/pack"
	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/storage/timeline"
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
	timeline.Source
	// ArchiveTime is a moment at which an archive has every earlier entry of the term, and no later one.
	ArchiveTime() time.Time
	// Barrier returns when everything proposed before has ended and is applied.
	Barrier(ctx context.Context) error
	// Check returns nil while effects of the term may leave this node.
	Check() error
}

// Store is the applied state of one group on this node. storage.Store implements it, and describes the methods.
type Store interface {
	record.StreamView
	record.MessageView
	record.SubjectView

	// ReadLimited and ReadSnapshot open views, for reads that may be long.
	ReadLimited(rows int) (record.View, error)
	ReadSnapshot(cancel <-chan struct{}) (record.View, error)

	OfferPayload(target pack.Target, value []byte)

	// These list what all streams have.
	Streams(f func(record.StoredStream) bool) error
	AllConsumers(f func(record.StoredConsumer) bool) error
	TakeChangedStreams() (ids []record.StreamID, known bool)
	Sweeps(f func(record.SweepRow) bool) error
	Due(from uint64, f func(record.DueRow) bool) error

	// These read message IDs. Dedup and DedupUntil read those that release 0.1.0 has stored.
	IDIndex(stream record.StreamID) ([]byte, error)
	FindID(stream record.StreamID, generations []uint64, id string) (seq uint64, at int64, err error)
	IDs(stream record.StreamID, f func(id string) bool) error
	Dedup(stream record.StreamID, id string) (row record.DedupRow, ok bool, err error)
	DedupUntil(stream record.StreamID, from, until int64, f func(record.DedupRow) bool) error

	// These read the job index, packs, timers and background tasks.
	JobRow(stream record.StreamID, key []byte) (value []byte, ok bool, err error)
	JobRows(stream record.StreamID, from, to []byte, rows int, f func(key, value []byte) bool) (resume []byte, err error)
	ScanRows(stream record.StreamID, first, last uint64, f func(key uint64, row []byte) bool) error
	Timers(stream record.StreamID, from record.Timer, rows int, f func(record.Timer) bool) (*record.Timer, error)
	SweepCursor(stream record.StreamID, kind uint8) (cursor []byte, ok bool, err error)

	// These serve a move of streams to another group.
	CopyRows(streams []record.StreamID, maxUnsent int) record.RowCopy
	RenumberRow(key []byte, ids map[record.StreamID]record.StreamID) bool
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
	// Resized is called for each stream of an applied envelope, before the envelope's operations reply.
	Resized(s *Stream)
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

// EventOverhead is the size that a request counts in queues and budgets in addition to its own bytes.
const EventOverhead = 256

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
