package fsm

import (
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast-mq/holdfast/replication/command"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func TestAnObserverSeesTheStateAtItsEntryOnce(t *testing.T) {
	t.Parallel()
	b := newFSMBench(t)
	mark := func(index uint64, id byte) *raft.Log {
		data, err := command.AppendMetaBatch(nil, &command.MetaBatch{Proposal: record.ProposalID{id}})
		if err != nil {
			t.Fatal(err)
		}
		return &raft.Log{Index: index, Term: 1, Type: raft.LogCommand, Data: data}
	}
	message := func(index, seq uint64) *raft.Log {
		return entry(index, 1, record.Fence{Term: 1, Epoch: 1, Ordinal: seq}, record.Fence{}, seq)
	}
	var seen []int
	observe := func(s *storage.Store) { seen = append(seen, int(s.Applied().Index), b.by(1), b.by(2)) }
	b.Observe(record.ProposalID{1}, observe)
	b.Observe(record.ProposalID{2}, observe)() // cancelled
	b.want([]*raft.Log{message(1, 1), mark(2, 2), mark(3, 1), message(4, 2), mark(5, 1), message(6, 9)},
		nil, nil, nil, nil, nil, record.ErrStalePlan)
	if want := []int{3, 1, 0}; !slices.Equal(seen, want) || b.by(2) != 4 {
		t.Errorf("the observers saw %v, want %v; message 2 is from entry %d", seen, want, b.by(2))
	}
}
