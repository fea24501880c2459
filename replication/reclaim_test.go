package replication

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

func TestQuietGroupFreesItsLogIfItsStateIsSmall(t *testing.T) {
	t.Parallel()
	const size, count = 20 << 10, 60
	noise := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	for name, c := range map[string]struct {
		value string
		freed bool
	}{
		"small state": {strings.Repeat("x", size), true}, // it compresses
		"large state": {string(noise), false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			bubble(t, 3, func(w *world) {
				w.tune = func(c *Config) {
					c.Retention.MinTrailing, c.Retention.MaxTrailing = 2*count, 2*count
					c.Retention.TrailingBytes, c.Retention.LogMaxBytes = 3*size*count, 4*size*count
				}
				w.found()
				for range count {
					w.put(c.value)
				}
				w.pause((quietChecks + 3) * testRetention().SnapshotAge)
				for _, n := range w.nodes {
					s := n.group().instance.Load().replica.log.Stats()
					if freed := s.DiskBytes < size*count/2; freed != c.freed || s.Spares > 0 {
						t.Errorf("%s has %d bytes of log and %d spare segments", n.name, s.DiskBytes, s.Spares)
					}
				}
			})
		})
	}
}

func TestQuietness(t *testing.T) {
	t.Parallel()
	var q quietDetector
	var written uint64
	for i, c := range []struct {
		growth uint64
		quiet  bool
	}{{0, false}, {quietBytes - 1, false}, {0, true}, {0, true}, {quietBytes, false}, {0, false}, {0, false}, {0, true}} {
		written += c.growth
		if got := q.update(written, time.Second); got != c.quiet {
			t.Errorf("check %d: quiet is %v", i, got)
		}
	}
}
