package offline

import (
	"slices"

	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// A stream that has moved to a group recently is in that group's log as raw rows. Its description comes last, and a message
// may come twice.

// noteRow collects the deletion or the description in a change of a moving stream.
func (w *salvager) noteRow(c record.RowChange) error {
	if id, ok := storage.ChangedDescription(c); ok {
		w.descriptions[id], w.movedIn[id] = slices.Clone(c.Value), make(map[uint64]bool)
	}
	switch id, seqs, ok := storage.ChangedMessages(c); {
	case !ok:
	case c.Op == record.RowDelete:
		w.deletionsOf(id).seqs[seqs[0]] = true
	case c.Op == record.RowDeleteRange:
		w.deletionsOf(id).ranges = append(w.deletionsOf(id).ranges, seqs)
	}
	return nil
}

// withMovedIn adds the streams that the state holds in part, and so does not list.
func (w *salvager) withMovedIn(rows []record.StoredStream) []record.StoredStream {
	for id := range w.movedIn {
		if !slices.ContainsFunc(rows, func(row record.StoredStream) bool { return row.ID == id }) {
			rows = append(rows, record.StoredStream{ID: id})
		}
	}
	return rows
}

// copyRow copies the message that a change puts, once. An incomplete copy is left out, because its source has the stream.
func (w *salvager) copyRow(c record.RowChange, at origin) error {
	id, seqs, ok := storage.ChangedMessages(c)
	copied := w.movedIn[id]
	if !ok || c.Op != record.RowPut || copied == nil {
		return nil
	}
	return w.copyMessageRow(id, seqs[0], c.Value, at, func(seq uint64) bool {
		again := copied[seq]
		copied[seq] = true
		return !again
	})
}
