package replication

import (
	"errors"
	"testing"

	"github.com/holdfast-mq/holdfast/replication/transport"
	"github.com/holdfast-mq/holdfast/storage"
)

func TestOnlyADirectoryThatNeverJoinedIsRenamed(t *testing.T) {
	t.Parallel()
	fsys, dir := storage.DefaultFS(), t.TempDir()
	run := func(id string, use func(*Host) error) {
		t.Helper()
		cfg := Config{
			NodeID: id, Dir: dir, Fatal: func(err error) { t.Error(err) }, Transport: transport.Config{Listen: "127.0.0.1:0"},
		}
		cfg.Log.SegmentSize = 1 << 20
		h, err := Open(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(use(h), h.Shutdown()); err != nil {
			t.Fatal(err)
		}
	}
	run("vm", func(*Host) error { return nil })
	if err := Rename(fsys, dir, "a"); err != nil {
		t.Fatal(err)
	}
	// The first configuration names this node, although the cluster has no ID yet.
	run("a", func(h *Host) error {
		return h.Bootstrap([]Founder{{"a", h.Incarnation()}, {"b", newIncarnation()}, {"c", newIncarnation()}})
	})
	if err := Rename(fsys, dir, "z"); !errors.Is(err, errConfig) {
		t.Errorf("renaming an initial voter: %v", err)
	}
	if who, _, err := ReadIdentity(fsys, dir); err != nil || who.Node != "a" || who.Cluster != "" {
		t.Errorf("the identity is %+v, %v; want node a without a cluster", who, err)
	}
}
