package scenarios_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

const releaseOld = `{"service":"V","release":["old"]}`

func TestReleaseWithALowerLimitMovesNoDiscardedJob(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", nil)
		n.declareService("V", "old", "kept")
		for range 3 {
			n.PublishJob("s.old")
		}
		must[jsapi.SuccessResponse](n, "JOB.CONFIGURE.S", m{"service": "V", "release": []string{"old"}, "queue": m{"max_msgs": 1}})
		n.wantFaults(0, 0)
		n.WantCounts(jsapi.JobCounts{Ready: 1})
		n.WantJobs(3)
	})
}

func TestDeletedServiceLeavesItsWaitingFailureJobCounted(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.declareUndo(nil)
		n.declareService("V", "trip", "undo")
		n.PublishJob("s.trip")
		n.wantJobsOf("V", 1)
		n.jobCall("CANCEL", m{"seq": 1})
		must[jsapi.SuccessResponse](n, "CONSUMER.DELETE.S.V", nil)
		n.WantCounts(jsapi.JobCounts{Ready: 1})
		n.confirm(n.wantSupported(2)[0], "", "")
		n.WantCounts(jsapi.JobCounts{})
		n.wantFaults(0, 0)
	})
}

// withServiceBacklog runs a test in which the service V has jobs of the task "old" with 100 keys. The last is delayed.
func withServiceBacklog(t *testing.T, cfg Config, jobs int, f func(t *testing.T, n *node)) {
	inWorld(t, cfg, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", nil)
		n.declareService("V", "old", "kept")
		n.Burst(jobs, func(i int) (string, string) { return "s.old", header(jsapi.HdrJobKey, fmt.Sprint(i%100)) })
		n.jobCall("RUN", m{"seq": jobs, "delay": "1h"})
		pass(5 * time.Second) // the index's journal ends
		f(t, n)
		n.wantRecountToMatch()
		n.wantFaults(0, 0)
		n.WantCounts(jsapi.JobCounts{Ready: 100, Blocked: uint64(jobs) - 100})
		if due := n.wantJobIn(uint64(jobs), "W", jsapi.JobBlocked, 0).Due; time.Until(due) < 59*time.Minute {
			t.Errorf("the delayed job is due at %v", due)
		}
	})
}

func TestReleaseOfALargeTaskTakesBoundedSteps(t *testing.T) {
	t.Parallel()
	const jobs = 9000
	withServiceBacklog(t, Config{Plan: plan.Config{InFlight: plan.DefaultInFlight}}, jobs, func(t *testing.T, n *node) {
		n.Term.Hold()
		n.Call("JOB.CONFIGURE.S", releaseOld)
		for step := range 3 { // a later envelope has all the steps that were planned while it could not be proposed
			n.Term.Commit()
			if moved := len(n.recount().indexes["W"].jobs); moved == 0 || moved > 256*(step+1) {
				t.Fatalf("%d jobs have moved in %d envelopes", moved, step+1)
			}
		}
		n.FailOver()
	})
}

func TestReleaseRepliesOnceItsJobsHaveMoved(t *testing.T) {
	t.Parallel()
	withServiceBacklog(t, Config{Plan: plan.Config{MaxBytes: 4096}}, 600, func(t *testing.T, n *node) {
		n.Term.Hold()
		inbox := n.Send("$JS.API.JOB.CONFIGURE.S", "", releaseOld)
		for len(n.Hub.Leaf.To(inbox)) == 0 && n.Term.Pending() > 0 {
			n.Term.Commit()
		}
		n.WantAck(inbox, `{"type":"io.nats.jetstream.api.v1.job_configure_response","success":true}`)
		n.Call("CONSUMER.DELETE.S.V", "") // it would forget the delay of a job that has not moved
		n.Term.Release()
	})
}

func TestRetryYieldsItsKeyToAnEarlierJobThatCameDuringItsRun(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.declareService("V", "c")
		must[jsapi.SuccessResponse](n, "CONSUMER.DELETE.S.workers", nil)
		for _, subject := range []string{"s.a", "s.b", "s.c"} {
			n.PublishJob(subject, jsapi.HdrJobKey, "k")
		}
		running := n.wantJobsOf("V", 3)[0] // no consumer has the earlier jobs
		n.declareService("V", "a")
		n.confirm(running, "-NAK 0s", "")
		n.wantJobsOf("workers")
		n.confirm(n.wantJobsOf("V", 1)[0], "", "")
		n.wantJobsOf("V")
		n.confirm(n.wantJobsOf("workers", 2)[0], "", "")
		n.wantJobsOf("V", 3)
		n.wantRecountToMatch()
	})
}
