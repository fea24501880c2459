package processtest

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/testenv/process"
)

const (
	electAfter = 2 * time.Second
	startLimit = 2 * time.Minute
	logLines   = 30
)

// Start returns a cluster whose nodes serve.
func Start(tb testing.TB, cfg process.Config) *process.Cluster {
	tb.Helper()
	c := New(tb, cfg)
	if err := Boot(tb.Context(), c); err != nil {
		tb.Fatal(err)
	}
	return c
}

// New returns stopped nodes that keep their leaders on a busy machine. The default of cfg.Dir is a temporary directory.
func New(tb testing.TB, cfg process.Config) *process.Cluster {
	tb.Helper()
	if cfg.Nodes > 1 {
		cfg.Args = append(slices.Clone(cfg.Args), "--elect-after", electAfter.String())
	}
	return NewWithDefaults(tb, cfg)
}

// NewWithDefaults is New with the default Raft timeouts.
func NewWithDefaults(tb testing.TB, cfg process.Config) *process.Cluster {
	tb.Helper()
	if cfg.Dir == "" {
		cfg.Dir = tb.TempDir()
	}
	c, err := process.New(cfg)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		c.Close()
		if !tb.Failed() {
			return
		}
		for _, n := range c.Nodes {
			tb.Logf("the log of %s ends:\n%s", n.ID, n.Events(logLines))
		}
	})
	return c
}

// Boot starts the nodes that are not running, and waits until all of them serve.
func Boot(ctx context.Context, c *process.Cluster) error {
	ctx, cancel := context.WithTimeout(ctx, startLimit)
	defer cancel()
	if err := c.StartAll(); err != nil {
		return err
	}
	return c.WaitReady(ctx)
}
