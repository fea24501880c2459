package lifecycle

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/nodetest"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// TestRemovalOfARememberedIncarnation: a node that has just joined may be asked to remove another one before it has
// all rows. What it says of an incarnation that was replaced meanwhile must not count as said.
func TestRemovalOfARememberedIncarnation(t *testing.T) {
	t.Parallel()
	cfg := nodetest.Settings(t)
	host, tasks := nodetest.Cluster(t, cfg)
	m := NewMember(cfg, cluster.NewView(cfg, host, cluster.NewPeers(cfg), tasks), NewState(), Node{})
	const id = "gone"
	register := func(incarnation string) {
		t.Helper()
		value, err := json.Marshal(replication.NodeRow{ID: id, Servers: map[uint32]string{0: id + "/" + incarnation}})
		if err != nil {
			t.Fatal(err)
		}
		row, _ := m.meta.Get(replication.NodeKey(id))
		err = m.meta.Write(t.Context(), []record.MetaCond{{Key: replication.NodeKey(id), Version: row.Version}},
			[]record.MetaWrite{{Key: replication.NodeKey(id), Value: value}})
		if err != nil {
			t.Fatal(err)
		}
	}
	leaves := func() string {
		row, _ := m.meta.Get(cluster.LeavePrefix + id)
		return string(row.Value)
	}
	conds, writes, refusal := m.departure(id)
	if !errors.Is(refusal, record.ErrNotFound) || len(writes) != 0 {
		t.Fatalf("of an unknown node: %v, %v", writes, refusal)
	}
	if err := m.RemoveNode(t.Context(), id); !errors.Is(err, record.ErrNotFound) {
		t.Fatalf("removing an unknown node: %v", err)
	}
	register("a")
	if err := m.meta.Write(t.Context(), conds, writes); !errors.Is(err, record.ErrConflict) {
		t.Fatalf("unknown no more: %v, want a conflict", err)
	}
	if err := m.RemoveNode(t.Context(), id); err != nil || leaves() != id+"/a" {
		t.Fatalf("%v, %q is to leave", err, leaves())
	}
	conds, writes, refusal = m.departure(id) // said already, as far as this node knows
	register("b")
	if err := m.meta.Write(t.Context(), conds, writes); refusal != nil || !errors.Is(err, record.ErrConflict) {
		t.Fatalf("of an incarnation that was replaced: %v, %v, want a conflict", refusal, err)
	}
	if err := m.RemoveNode(t.Context(), id); err != nil || leaves() != id+"/b" {
		t.Fatalf("%v, %q is to leave", err, leaves())
	}
}

// TestStanding: one that was removed is told so as soon as it is out of the metadata group, whatever groups still
// hold it, for it might lead one of them; any other one only counts as out when it is in none.
func TestStanding(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		leaves bool
		in     []uint32
		want   string
	}{
		{false, nil, isOut},
		{false, []uint32{0, 1}, isIn},
		{false, []uint32{1}, isIn},
		{true, []uint32{0, 1}, isIn},
		{true, []uint32{0}, isIn},
		{true, []uint32{1, 2}, isRemoved},
		{true, nil, isRemoved},
	} {
		if got := standing(c.leaves, c.in); got != c.want {
			t.Errorf("leaves %t, in groups %v: %s, want %s", c.leaves, c.in, got, c.want)
		}
	}
}
