package frontend

import (
	"github.com/holdfast-mq/holdfast/ingress"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// rows shows a group's store as ingress reads it.
type rows struct{ *storage.Store }

func (r rows) StreamState(id record.StreamID) (record.StreamState, error) {
	row, err := r.Store.Stream(id)
	return row.State, err
}

func (r rows) Stream(id record.StreamID) ([]byte, record.StreamState, error) {
	row, err := r.Store.Stream(id)
	return row.Description, row.State, err
}

func (r rows) All(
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
func (r rows) Dedup(id record.StreamID, msgID string) (seq uint64, at int64, ok bool, err error) {
	row, ok, err := r.Store.Dedup(id, msgID)
	return row.Seq, row.Time, ok, err
}

func (r rows) DedupUntil(id record.StreamID, from, until int64, f func(int64, string) bool) error {
	return r.Store.DedupUntil(id, from, until, func(d storage.DedupRow) bool { return f(d.Time, d.ID) })
}

func (r rows) Consumers(
	id record.StreamID, f func(record.ConsumerID, []byte, record.ConsumerState) bool,
) error {
	return r.Store.Consumers(id, func(c storage.ConsumerRow) bool { return f(c.ID, c.Description, c.State) })
}

func (r rows) Pendings(id record.StreamID, c record.ConsumerID, f func(record.Pending) bool) error {
	return r.Store.Pendings(id, c, 0, f)
}

func (r rows) Sweeps(f func(ingress.SweepRow) bool) error {
	return r.Store.Sweeps(func(w storage.SweepRow) bool { return f(ingress.SweepRow(w)) })
}

func (r rows) Due(until int64, f func(ingress.DueRow) bool) error {
	return r.Store.Due(0, func(d storage.DueRow) bool {
		if int64(d.Bucket) > until {
			return false
		}
		return f(ingress.DueRow{Bucket: int64(d.Bucket), Stream: d.Stream, Ticket: d.Ticket, Kind: d.Kind})
	})
}
