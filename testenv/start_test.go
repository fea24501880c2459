package testenv

import (
	"errors"
	"io/fs"
	"os"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/cmd/node"
)

func TestStartServesUntilTheTestEnds(t *testing.T) {
	t.Parallel()
	var n *Node
	var dir string
	t.Run("user", func(t *testing.T) {
		n = Start(t, func(cfg *node.Config) { dir, cfg.NodeID = cfg.DataDir, "mine" })
		js := dialJetStream(t, n.URL())
		_, err := js.CreateStream(bounded(t), jetstream.StreamConfig{Name: "S"})
		noError(t, err)
		if got := js.Conn().ConnectedServerName(); got != "mine" {
			t.Errorf("the server is named %q, want the configured node ID", got)
		}
	})
	if _, err := n.Running(); !errors.Is(err, ErrStopped) {
		t.Errorf("after the test, Running returned %v, want ErrStopped", err)
	}
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("after the test, the data directory: %v, want it removed", err)
	}
	if len(n.ports.blocks) != 0 {
		t.Error("after the test, its ports are still reserved")
	}
}

func TestMessagesExpireAfterARestartRightAfterTheFirstStart(t *testing.T) {
	t.Parallel()
	n := Start(t)
	cfg := jetstream.StreamConfig{Name: "S", MaxAge: 100 * time.Millisecond}
	_, err := dialJetStream(t, n.URL()).CreateStream(bounded(t), cfg)
	noError(t, err)
	noError(t, n.Restart(bounded(t)))

	js := dialJetStream(t, n.URL())
	_, err = js.Publish(bounded(t), "S", nil)
	noError(t, err)
	waitUntil(t, "the message expires", func() bool {
		s, err := js.Stream(bounded(t), "S")
		return err == nil && s.CachedInfo().State.Msgs == 0
	})
}
