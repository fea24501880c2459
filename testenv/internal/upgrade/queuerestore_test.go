package upgrade

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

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
			"queue", "restore", name, backup, "--keep-sequences", "--no-skip-ended", "--admin", n.Config().AdminListen)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", cmd, err, out)
		}
		for consumer := range s.Consumers {
			_, err := js.ResumeConsumer(bounded(t), name, consumer)
			must(t, err)
		}
	}
}

// replaceFromBackup deletes a queue and restores it from a new backup, which gives its streams new IDs.
func (q queue) replaceFromBackup(level int, bin, admin string) {
	t := q.t
	backup := filepath.Join(t.TempDir(), "queue.backup")
	runCommand(t, bin, "backup", backup, "--admin", admin)
	for _, suffix := range []string{"", "_DEAD", "_HISTORY"} {
		must(t, q.js.DeleteStream(bounded(t), q.name+suffix))
	}
	args := []string{"queue", "restore", q.name, backup, "--keep-sequences", "--admin", admin}
	if level >= asksLevel { // earlier releases lack the flag
		args = append(args, "--no-skip-ended")
	}
	runCommand(t, bin, args...)
	_, err := q.js.ResumeConsumer(bounded(t), q.name, "workers")
	must(t, err)
}

// A rewindSet describes a job queue that was restored twice with its sequences.
type rewindSet struct {
	Name string
	IDs  []string // of the queue, when it stored the jobs 1, 2 and 3
}

// writeRewinds creates a rewind set.
func writeRewinds(t *testing.T, js jetstream.JetStream, level int, name, bin, admin string) *rewindSet {
	set, q := &rewindSet{Name: name}, queue{t, js, name}
	q.createWithHistory()
	for i := range 3 {
		if i > 0 {
			q.replaceFromBackup(level, bin, admin)
		}
		q.add(fmt.Sprint(i))
		var info struct {
			QueueID string `json:"queue_id"`
		}
		q.control("INFO", fmt.Sprintf(`"id":"%d"`, i), &info)
		set.IDs = append(set.IDs, info.QueueID)
	}
	return set
}

// check expects each earlier ID of the queue to be valid only for the jobs that the next backup had.
func (s *rewindSet) check(t *testing.T, js jetstream.JetStream) {
	for i, id := range s.IDs {
		for seq, want := range map[int]int{i + 1: 0, i + 2: 10037} {
			queue{t, js, s.Name}.wantError(&nats.Msg{
				Subject: "$JS.API.JOB.INFO." + s.Name, Data: fmt.Appendf(nil, `{"seq":%d}`, seq),
				Header: nats.Header{"X-Holdfast-Origin": {fmt.Sprint(id, " ", seq)}},
			}, want)
		}
	}
}
