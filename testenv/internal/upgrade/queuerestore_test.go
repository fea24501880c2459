package upgrade

import (
	"os/exec"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/testenv"
)

// restoreQueues deletes every job queue of a node, and restores each from a backup with the command line.
func restoreQueues(t *testing.T, n *testenv.Node, want *manifest, bin, backup string) {
	js := connect(t, n.URL(), nats.NoReconnect())
	for name, s := range want.Streams {
		if isJobQueue(s.Config) || s.Config.Metadata["holdfast.dead_letter_for"]+s.Config.Metadata["holdfast.history_for"] != "" {
			must(t, js.DeleteStream(bounded(t), name))
		}
	}
	for name, s := range want.Streams {
		if !isJobQueue(s.Config) {
			continue
		}
		cmd := exec.CommandContext(bounded(t), bin,
			"queue", "restore", name, backup, "--keep-sequences", "--admin", n.Config().AdminListen)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", cmd, err, out)
		}
		for consumer := range s.Consumers {
			_, err := js.ResumeConsumer(bounded(t), name, consumer)
			must(t, err)
		}
	}
}
