package testenv

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/node"
)

// startTimeout allows for a heavily loaded machine.
const startTimeout = time.Minute

// Start starts a single node in this process, on free loopback ports and with its data in a temporary directory. It
// returns once clients can use [Node.URL], and fails the test if the node does not start. When the test ends, the node is
// stopped and its data is removed. Parallel tests may each start their own node.
//
// Each configure function may change the configuration first; [NewNode] fills in the fields that remain empty.
func Start(tb testing.TB, configure ...func(*node.Config)) *Node {
	tb.Helper()
	cfg := node.Config{DataDir: tb.TempDir()}
	for _, change := range configure {
		change(&cfg)
	}
	n, err := NewNode(cfg, NewPorts(tb))
	if err != nil {
		tb.Fatalf("configuring Holdfast: %v", err)
	}
	// The test's context is already canceled in cleanup functions, and those may call Start too.
	base := context.WithoutCancel(tb.Context())
	tb.Cleanup(func() {
		if err := n.Kill(base); err != nil {
			tb.Errorf("stopping Holdfast: %v", err)
		}
	})
	ctx, cancel := context.WithTimeout(base, startTimeout)
	defer cancel()
	if err := n.Restart(ctx); err != nil {
		tb.Fatalf("starting Holdfast: %v", err)
	}
	return n
}
