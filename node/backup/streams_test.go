package backup

import (
	"errors"
	"slices"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func TestAMoveLeavesNoTraceInABackup(t *testing.T) {
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	fill := func(ids ...record.StreamID) *storage.Store {
		s, err := storage.Open(storage.Config{Dir: t.TempDir(), Fatal: func(err error) { t.Error(err) }})
		must(err)
		t.Cleanup(func() { must(s.Close()) })
		b := s.NewBatch()
		for _, id := range ids {
			if id != 3 { // it is still being received
				b.PutStream(id, []byte(`{"account":"A","config":{"name":"S"}}`))
				b.PutStreamState(id, &record.StreamState{})
			}
			b.PutConsumer(id, 1, nil)
			b.PutDue(7, id, 1, 1)
			b.PutSweep(id, 1, nil)
		}
		if len(ids) > 1 {
			b.PutSweep(0, plan.SweepMove, []byte(`{"streams":[{"id":2},{"id":3}]}`))
			b.PutSweep(0, plan.SweepMoveCount, []byte("4"))
		}
		b.SetApplied(1, 1, record.Fence{}, 0)
		must(b.Commit())
		return s
	}
	moving, alone := fill(1, 2, 3), fill(1)
	streams, err := readStreams(moving)
	must(err)
	var states []copyState
	for _, s := range streams {
		states = append(states, s.State)
	}
	if !slices.Equal(states, []copyState{copyServed, copyFrozen, copyPartial}) {
		t.Errorf("the copies: %+v", streams)
	}
	var got, want []string
	into := func(keys *[]string) func(key, _ []byte) error {
		return func(key, _ []byte) error {
			*keys = append(*keys, string(key))
			return nil
		}
	}
	must(errors.Join(moving.ExportStreams([]record.StreamID{3, 2}, into(&got)), alone.ExportRows(into(&want))))
	if !slices.Equal(got, want) || len(want) == 0 {
		t.Errorf("exported %q, want %q", got, want)
	}
}
