package plan

import (
	"errors"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// Inspect calls read with a read-only view of a stream that has no changes in flight and whose counters are state. It
// needs no Planner and may run on any goroutine. Long reads fail once cancel is closed.
func Inspect(store Store, id record.StreamID, state record.StreamState, cancel <-chan struct{}, read func(*Stream)) error {
	s := &Stream{ID: id, planner: &Planner{store: store}, applied: state, state: state, frozen: true}
	s.tail.Start(state.LastSeq + 1)
	view, err := store.ReadSnapshot(cancel)
	if err != nil {
		return err
	}
	s.planner.store = viewStore{view, unviewed{store}}
	read(s)
	return errors.Join(s.planner.err, view.Close())
}
