package scenarios_test

import (
	"testing"
	"time"
)

func TestDelaysAndLeasesOfJobsAcceptDays(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.recurringQueue(-1, m{})
		readyAfter := func(d time.Duration) string {
			pass(d - 2*time.Second)
			n.takeFired()
			pass(4 * time.Second)
			return n.takeFired(1)[0].Reply
		}
		n.Publish("s.a", header("Holdfast-Delay", "0.001d10s"), "")
		n.Ack(readyAfter(96*time.Second), "-NAK 0.002d")
		n.Ack(readyAfter(173*time.Second), "+WPI 0.001d")
		readyAfter(87 * time.Second)
	})
}
