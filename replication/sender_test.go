package replication

import (
	"strings"
	"testing"
)

func TestCatchUpReadsLargeEntriesOnlyToSendThem(t *testing.T) {
	const count, size = 60, 12 << 10
	bubble(t, 3, func(w *world) {
		w.tune = func(c *Config) {
			c.Retention, c.Transport.AppendBytes = DefaultRetention(), 4*size
			c.Log.TailBytes = 4 * size
		}
		w.found()
		behind, acked := w.follower(), acks{}
		behind.down()
		for i := range count {
			v := value(i) + strings.Repeat("x", size)
			acked[w.put(v)] = v
		}
		leader := w.leader()
		log := leader.group().instance.Load().replica.log
		before := log.Stats().DiskReads
		behind.up()
		w.eventually("the follower to catch up", w.even)
		w.holds(acked)
		// Each append may read one entry that does not fit, and the first ones may be rejected.
		if reads := log.Stats().DiskReads - before; reads < count/2 || reads > 2*count {
			t.Errorf("the leader read %d entries from disk to send %d", reads, count)
		}
	})
}
