package ingress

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
			return n.takeFired(1)[0].reply
		}
		n.publish("s.a", header("Holdfast-Delay", "0.001d10s"), "")
		n.ack(readyAfter(96*time.Second), "-NAK 0.002d")
		n.ack(readyAfter(173*time.Second), "+WPI 0.001d")
		readyAfter(87 * time.Second)
	})
}
