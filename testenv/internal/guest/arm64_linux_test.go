package guest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/testenv/internal/processtest"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

// A job that an arm64 node has confirmed survives a kill, runs and returns its result. The commands are arm64 too.
func TestFirstJobOnARM64(t *testing.T) {
	requireStage(t)
	emulated := filepath.Join(t.TempDir(), "holdfast")
	must(t, os.WriteFile(emulated, fmt.Appendf(nil, "#!/bin/sh\nexec qemu-aarch64 '%s' \"$@\"\n", buildServer(t, "arm64")), 0o700))
	c := processtest.Start(t, process.Config{Bin: emulated, Nodes: 1})
	server := "--server=" + c.Nodes[0].Client
	runOnHost(t, emulated, "queue", "add", "HELLO", server)
	runOnHost(t, emulated, "job", "add", "HELLO", "greet", "Ada", "--id=first", server)
	must(t, c.KillAll())
	must(t, processtest.Boot(t.Context(), c))

	// "holdfast work" executes its own binary again, which qemu-user cannot do without a change to the host's kernel.
	worker, err := nats.Connect(c.Nodes[0].Client, nats.Timeout(patience), nats.UseOldRequestStyle())
	must(t, err)
	defer worker.Close()
	job, err := worker.Request("$JS.API.CONSUMER.MSG.NEXT.HELLO.workers", nil, patience)
	must(t, err)
	_, err = worker.Request(job.Reply, fmt.Appendf(nil, "+ACK Hello, %s", job.Data), patience)
	must(t, err)
	if result := runOnHost(t, emulated, "job", "wait", "HELLO", "first", "--result", server); !strings.Contains(result, "Hello, Ada") {
		t.Errorf("the result is %q", result)
	}
}
