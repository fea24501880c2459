package upgrade

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/testenv/internal/harness"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

// Release 0.5.0 can store two kinds of inconsistent job index. inconsistentFixture is a directory of it that has both.
const (
	inconsistentRelease = "c63cfddc"
	inconsistentFixture = "testdata/" + inconsistentRelease + "-inconsistent.tar.gz"
)

func TestInconsistentIndexesOfAReleaseAreRebuilt(t *testing.T) {
	t.Parallel()
	n := startNode(t, &manifest{NodeID: "n1", Groups: 1}, unpack(t, inconsistentFixture))
	checkRebuilt(t, connect(t, n.URL(), nats.NoReconnect()))
	for path, texts := range map[string][]string{
		"/healthz": {`job queue \"stale\"`, `job queue \"negative\"`, "has been rebuilt"},
		"/metrics": {"holdfast_job_indexes_rebuilt 2\n", "holdfast_job_indexes_inconsistent 0\n"},
	} {
		poll.For(t, path, func(ctx context.Context) error {
			body, err := harness.Request(ctx, http.MethodGet, "http://"+n.Config().AdminListen+path)
			for _, text := range texts {
				if err == nil && !strings.Contains(string(body), text) {
					err = fmt.Errorf("%q is missing in %.1000s", text, body)
				}
			}
			return err
		})
	}
}

// TestClusterWithInconsistentIndexesIsUpgraded lets the release store the faults now. With RECORD=1, a single node of it
// also writes the fixture, if that is missing.
func TestClusterWithInconsistentIndexesIsUpgraded(t *testing.T) {
	if !strings.Contains(os.Getenv("RELEASE"), inconsistentRelease) {
		t.Skip("builds a release from git history; run `make upgrade`")
	}
	old := buildRelease(t, inconsistentRelease)
	start := func(c *process.Cluster) jetstream.JetStream {
		must(t, c.StartAll())
		must(t, c.WaitReady(bounded(t)))
		return connect(t, c.URLs(), nats.NoReconnect())
	}
	if _, err := os.Stat(inconsistentFixture); err != nil && os.Getenv("RECORD") == "1" {
		c := newCluster(t, old, 1, "--groups", "1")
		writeInconsistent(t, start(c))
		must(t, c.KillAll())
		pack(t, filepath.Join(c.Dir, c.Nodes[0].ID), inconsistentFixture)
	}

	c := newCluster(t, old, 3, "--groups", "1")
	writeInconsistent(t, start(c))
	for _, n := range c.Nodes {
		stop(t, n)
		n.SetBinary(buildCurrent(t))
	}
	checkRebuilt(t, start(c))
}

func (q queue) call(verb, body string) {
	q.t.Helper()
	request(q.t, q.js, "$JS.API."+verb, []byte(body), new(jsapi.Response))
}

// writeInconsistent stores three queues in one group, of which only "neighbour" has a consistent index.
func writeInconsistent(t *testing.T, js jetstream.JetStream) {
	queue{t, js, "neighbour"}.createWithHistory()

	// The release of a task with a lower limit makes the default consumer name the two jobs that the limit discards.
	q := queue{t, js, "stale"}
	q.createWithHistory()
	q.call("JOB.DECLARE.stale", `{"service":"old","tasks":["moved","kept"]}`)
	for _, payload := range []string{"discarded", "discarded", "moved"} {
		q.publishTo("moved", payload, nil)
	}
	q.add("retried", "Holdfast-Key", "k")
	q.reply(q.take("retried", 1), "-NAK")
	q.save("retried", q.take("retried", 2), "+SIGNAL go forever")
	q.add("blocked", "Holdfast-Key", "k", "Holdfast-Priority", "9")
	q.call("JOB.CONFIGURE.stale", `{"service":"old","release":["moved"],"queue":{"max_msgs":3}}`)
	q.awaitCounts(jobCounts{Ready: 3, Delayed: 1, Blocked: 1})

	// The deletion of a service with a failure job that waits makes the default consumer count one job too few.
	q = queue{t, js, "negative"}
	q.createWithHistory()
	q.call("JOB.DECLARE.negative", `{"service":"old","tasks":["trip","undo"],"failure_tasks":{"trip":{"task":"undo"}}}`)
	q.publishTo("trip", "cancelled", nil)
	q.takeFrom("old", "cancelled", 1)
	q.call("JOB.CANCEL.negative", `{"seq":1}`)
	q.call("CONSUMER.DELETE.negative.old", "")
	q.call("JOB.CANCEL.negative", `{"seq":2}`)
	var info jsapi.ConsumerResponse
	if request(t, js, "$JS.API.CONSUMER.INFO.negative.workers", nil, &info); info.Holdfast.Ready != 1<<64-1 {
		t.Fatalf("the release counts %+v", info.Holdfast)
	}
}

// checkRebuilt works on the queues of writeInconsistent.
func checkRebuilt(t *testing.T, js jetstream.JetStream) {
	ctx, stop := context.WithCancel(bounded(t))
	var neighbour sync.WaitGroup
	defer neighbour.Wait()
	defer stop()
	neighbour.Go(func() {
		for ctx.Err() == nil {
			_, err := js.Publish(ctx, "neighbour.jobs", nil, jetstream.WithRetryAttempts(0))
			if err != nil && ctx.Err() == nil {
				t.Errorf("the neighbour queue: %v", err)
				return
			}
		}
	})

	q := queue{t, js, "stale"}
	q.reply(q.take("moved", 1), "+ACK")
	q.awaitCounts(jobCounts{Delayed: 1, Blocked: 1})
	q.signal("retried", "go")
	job := q.takeFrom("workers", "retried", 2)
	if got := job.Headers().Get("Holdfast-Checkpoint"); got != encode(checkpointOf("retried")) {
		t.Errorf("the job has the checkpoint %.100q", got)
	}
	q.reply(job.Reply(), "+ACK")
	q.reply(q.take("blocked", 1), "+ACK")
	q.awaitCounts(jobCounts{})
	queue{t, js, "negative"}.awaitCounts(jobCounts{})
}
