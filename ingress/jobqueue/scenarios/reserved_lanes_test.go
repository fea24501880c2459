package scenarios_test

import (
	"slices"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestAJournalGoesOnlyToWorkersThatSupportIt(t *testing.T) {
	t.Parallel()
	const supporting = `{"batch":1,"holdfast_workflows":true}`
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		want := func(inbox string, seqs ...uint64) []sent {
			t.Helper()
			got := n.Deliveries(inbox)
			if !slices.Equal(n.Seqs(got), seqs) {
				t.Fatalf("the pull got the jobs %v, want %v", n.Seqs(got), seqs)
			}
			return got
		}
		n.PublishJob("s.a", jsapi.HdrJobPriority, "9")
		n.confirm(n.wantWorkflows(1)[0], appending(0, "", "a")+"+SNOOZE 0s", "")
		n.PublishJob("s.a")
		n.finishJobs("+ACK", 2)
		n.FailOver()
		if info := n.jobCall("INFO", m{"seq": 1}); info.State != jsapi.JobReady || info.HeldBy != jsapi.HeldByWorkflowWorker {
			t.Fatalf("the workflow is %s, and held by %q", info.State, info.HeldBy)
		}

		older := n.Pull("W", `{"batch":10}`)
		pass(time.Minute)
		n.confirm(want(n.Pull("W", supporting), 1)[0], "+SNOOZE 1s", "")
		behind := n.Pull("W", supporting)
		pass(2 * time.Second)
		n.confirm(want(behind, 1)[0], "+TERM", "")
		deadPair{n}.wantRedriven(n.Send(redriveS, "", ""), 1, 0, 0)
		n.confirm(n.wantWorkflows(3)[0], "+ACK", "")

		n.PublishJob("s.a", jsapi.HdrJobDelay, "1h", "X-Holdfast-Failure-Task", "true")
		n.jobCall("CANCEL", m{"seq": 4})
		n.PublishJob("s.a")
		want(older, 6)
		n.wantWorkflows(5)
	})
}
