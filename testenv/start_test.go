package testenv

import (
	"errors"
	"io/fs"
	"os"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/node/config"
)

func TestStartServesUntilTheTestEnds(t *testing.T) {
	t.Parallel()
	var n *Node
	var dir string
	t.Run("user", func(t *testing.T) {
		n = Start(t, func(cfg *node.Config) { dir, cfg.NodeID = cfg.DataDir, "mine" })
		nc, err := nats.Connect(n.URL())
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		js, err := nc.JetStream()
		if err == nil {
			_, err = js.AddStream(&nats.StreamConfig{Name: "S"})
		}
		if err != nil {
			t.Error(err)
		}
		if got := nc.ConnectedServerName(); got != "mine" {
			t.Errorf("the server is named %q, want the configured node ID", got)
		}
	})
	if _, err := n.Running(); !errors.Is(err, ErrStopped) {
		t.Errorf("after the test, Running returned %v, want ErrStopped", err)
	}
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("after the test, the data directory: %v, want it removed", err)
	}
}

func TestClusterStartFailsWhole(t *testing.T) {
	t.Parallel()
	_, err := NewCluster(3, t.TempDir(), &Ports{}, func(cfg *node.Config) { cfg.NodeID = "same" })
	var setting *config.Error
	if !errors.As(err, &setting) || setting.Setting != "--peers" {
		t.Errorf("three nodes of one name: %v", err)
	}
}

// The dead letter of a large workflow is one entry, and can exceed the small segments of a test's node.
func TestAnEntryMayExceedTheSegmentSize(t *testing.T) {
	t.Parallel()
	const size = 256 << 10
	nc, err := nats.Connect(Start(t, func(cfg *node.Config) { cfg.SegmentSize = size }).URL())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	js, err := nc.JetStream(nats.MaxWait(time.Minute))
	if err == nil {
		_, err = js.AddStream(&nats.StreamConfig{Name: "S"})
	}
	if err == nil {
		_, err = js.Publish("S", make([]byte, 2*size))
	}
	if err != nil {
		t.Fatal(err)
	}
}
