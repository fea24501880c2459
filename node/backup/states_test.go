package backup

import (
	"encoding/json"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func stateWith(t *testing.T, fill func(*storage.Batch)) *storage.Store {
	t.Helper()
	s, err := storage.Open(storage.Config{Dir: t.TempDir(), Fatal: func(err error) { t.Error(err) }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	b := s.NewBatch()
	fill(b)
	b.SetApplied(1, 1, record.Fence{}, 0)
	if err := b.Commit(); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestGroupsThatDisagreeOnAMoveAreRejected(t *testing.T) {
	t.Parallel()
	source := stateWith(t, func(b *storage.Batch) {
		b.PutStream(1, []byte(`{"account":"A","config":{"name":"S"}}`))
		b.PutStreamState(1, &record.StreamState{})
	})
	receiving := stateWith(t, func(b *storage.Batch) { b.PutSweep(0, plan.SweepMove, []byte(`{"streams":[{"id":1}]}`)) })
	for owner, agree := range map[uint32]bool{1: true, 2: false, 3: false} {
		row, err := json.Marshal(record.StreamRow{ID: 1, Group: owner, Phase: record.StreamLive})
		if err != nil {
			t.Fatal(err)
		}
		directory := stateWith(t, func(b *storage.Batch) {
			b.PutMeta(record.MetaRow{Key: replication.StreamKey("A", "S"), Version: 1, Value: row})
		})
		err = CheckMoves(map[uint32]*storage.Store{replication.Metadata: directory, 1: source, 2: receiving})
		if (err == nil) != agree {
			t.Errorf("with the owner %d: %v", owner, err)
		}
	}
}
