package leader

import (
	"context"

	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Term is one leadership term of a group on this node. See ingress.Term for the methods.
type Term interface {
	plan.Term
	Barrier(ctx context.Context) error
	Check() error
}

// Store is the applied state of a group. See ingress.Rows for the methods.
type Store interface {
	plan.Store
	Stream(id record.StreamID) (description []byte, st record.StreamState, err error)
	Consumers(id record.StreamID, f func(record.ConsumerID, []byte, record.ConsumerState) bool) error
	Pendings(id record.StreamID, c record.ConsumerID, f func(record.Pending) bool) error
	Sweeps(f func(SweepRow) bool) error
	Due(until int64, f func(DueRow) bool) error
}

// SweepRow is an unfinished background task of a stream: its kind (see package plan) and its progress.
type SweepRow struct {
	Stream record.StreamID
	Kind   uint8
	Cursor []byte
}

// DueRow is a stored timer of one of the kinds DueAge and DueConsumer. Bucket is its time, in nanoseconds.
type DueRow struct {
	Bucket int64
	Stream record.StreamID
	Ticket uint64
	Kind   uint8
}
