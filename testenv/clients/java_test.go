package clients

import (
	"os"
	"testing"
)

func TestJavaExample(t *testing.T) {
	if os.Getenv("SOAK") != "1" {
		t.Skip("needs Java and Maven; SOAK=1 runs it")
	}
	t.Parallel()
	dir, c := t.TempDir(), startCluster(t, 3)
	check(t, os.CopyFS(dir, os.DirFS("../../docs/examples/java")))

	// The Java client cannot read this job's key unless the example has set ASCII headers.
	c.holdfast(t, "queue", "add", "ORDERS")
	c.holdfast(t, "job", "add", "ORDERS", "ship", "desk", "--key", "müller")

	out := runGo(t, dir, "mvn -q compile exec:java", "NATS_URL="+c.url)
	checkOrder(t, out, "the carrier is busy (confirmed)", "+ACK shipped lamp (confirmed)", "done: shipped lamp")
	checkOrder(t, out, "+ACK shipped desk (confirmed)")
}
