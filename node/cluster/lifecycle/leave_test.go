package lifecycle

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/nodetest"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// TestRemovalOfARememberedIncarnation covers a new node that is asked to remove another before it has all rows. A
// removal that names a replaced incarnation must not count.
func TestRemovalOfARememberedIncarnation(t *testing.T) {
	t.Parallel()
	cfg := nodetest.Settings(t)
	host, tasks := nodetest.Cluster(t, cfg)
	m := NewMember(cfg, cluster.NewView(cfg, host, cluster.NewPeers(cfg), tasks), NewState(), Node{})
	const id = "gone"
	keepRegistered := func(incarnation string) {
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
	conds, writes, rejection := m.planRemoval(id)
	if !errors.Is(rejection, record.ErrNotFound) || len(writes) != 0 {
		t.Fatalf("of an unknown node: %v, %v", writes, rejection)
	}
	if err := m.RemoveNode(t.Context(), id); !errors.Is(err, record.ErrNotFound) {
		t.Fatalf("removing an unknown node: %v", err)
	}
	keepRegistered("a")
	if err := m.meta.Write(t.Context(), conds, writes); !errors.Is(err, record.ErrConflict) {
		t.Fatalf("unknown no more: %v, want a conflict", err)
	}
	if err := m.RemoveNode(t.Context(), id); err != nil || leaves() != id+"/a" {
		t.Fatalf("%v, %q is to leave", err, leaves())
	}
	conds, writes, rejection = m.planRemoval(id) // said already, as far as this node knows
	keepRegistered("b")
	if err := m.meta.Write(t.Context(), conds, writes); rejection != nil || !errors.Is(err, record.ErrConflict) {
		t.Fatalf("of an incarnation that was replaced: %v, %v, want a conflict", rejection, err)
	}
	if err := m.RemoveNode(t.Context(), id); err != nil || leaves() != id+"/b" {
		t.Fatalf("%v, %q is to leave", err, leaves())
	}
}

// TestMembershipReply checks that a node marked for removal counts as removed once it is out of the metadata group. Any
// other node is out only when it is in no group.
func TestMembershipReply(t *testing.T) {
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
		if got := membershipReply(c.leaves, c.in); got != c.want {
			t.Errorf("leaves %t, in groups %v: %s, want %s", c.leaves, c.in, got, c.want)
		}
	}
}
