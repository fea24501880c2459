package frontend

import (
	"github.com/holdfast-mq/holdfast/ingress"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// storeAdapter implements ingress.Store on a group's store.
type storeAdapter struct{ *storage.Store }

func (r storeAdapter) StreamState(id record.StreamID) (record.StreamState, error) {
	row, err := r.Store.Stream(id)
	return row.State, err
}

func (r storeAdapter) Stream(id record.StreamID) ([]byte, record.StreamState, error) {
	row, err := r.Store.Stream(id)
	return row.Description, row.State, err
}

func (r storeAdapter) All(
	stream func(record.StreamID, []byte, *record.StreamState), consumer func(record.StreamID, []byte),
) error {
	err := r.Streams(func(row storage.StreamRow) bool {
		stream(row.ID, row.Description, &row.State)
		return true
	})
	if err != nil {
		return err
	}
	return r.AllConsumers(func(row storage.ConsumerRow) bool {
		consumer(row.Stream, row.Description)
		return true
	})
}

// Dedup implements plan.Index.
//
//nolint:revive // the fourth result is the error.
func (r storeAdapter) Dedup(id record.StreamID, msgID string) (seq uint64, at int64, ok bool, err error) {
	row, ok, err := r.Store.Dedup(id, msgID)
	return row.Seq, row.Time, ok, err
}

func (r storeAdapter) DedupUntil(id record.StreamID, from, until int64, f func(int64, string) bool) error {
	return r.Store.DedupUntil(id, from, until, func(d storage.DedupRow) bool { return f(d.Time, d.ID) })
}

func (r storeAdapter) Consumers(
	id record.StreamID, f func(record.ConsumerID, []byte, record.ConsumerState) bool,
) error {
	return r.Store.Consumers(id, func(c storage.ConsumerRow) bool { return f(c.ID, c.Description, c.State) })
}

func (r storeAdapter) Pendings(id record.StreamID, c record.ConsumerID, f func(record.Pending) bool) error {
	return r.Store.Pendings(id, c, 0, f)
}

func (r storeAdapter) Sweeps(f func(ingress.SweepRow) bool) error {
	return r.Store.Sweeps(func(w storage.SweepRow) bool { return f(ingress.SweepRow(w)) })
}

func (r storeAdapter) Due(until int64, f func(ingress.DueRow) bool) error {
	return r.Store.Due(0, func(d storage.DueRow) bool {
		if int64(d.Bucket) > until {
			return false
		}
		return f(ingress.DueRow{Bucket: int64(d.Bucket), Stream: d.Stream, Ticket: d.Ticket, Kind: d.Kind})
	})
}
