package ingress

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// recurringQueue creates the job queue S, which allows schedules, and its consumer C.
func (n *node) recurringQueue(maxMsgs int, metadata m) {
	n.w.t.Helper()
	metadata[jsapi.MetaJobs] = "true"
	n.stream(m{"retention": "workqueue", "discard": "new", "max_msgs": maxMsgs, "allow_msg_schedules": true, "metadata": metadata})
	n.consumer("C", m{"ack_wait": time.Hour})
}

// takeFired returns the jobs that are ready, which must be those of the given sequences.
func (n *node) takeFired(want ...uint64) []sent {
	n.w.t.Helper()
	jobs := n.deliveries(n.pull("C", `{"batch":10,"no_wait":true}`))
	if got := n.seqs(jobs); !slices.Equal(got, want) {
		n.w.t.Fatalf("delivered %v, want %v", got, want)
	}
	return jobs
}

func TestEachFiringIsAJobWithTheHeadersOfItsSchedule(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.recurringQueue(-1, m{})
		n.publish("s.plan", scheduled("@every 10s", "holdfast-priority", "9", jsapi.HdrScheduleSource, "s.in"), "x")
		n.takeFired()
		n.publish("s.in", header("Holdfast-Priority", "1", "A", "b"), "sample")
		n.publish("s.plan", "", "a job does not end the schedule")
		pass(11 * time.Second)
		n.failOver()
		pass(10 * time.Second)
		if pending := n.consumerInfo("C").NumPending; pending != 4 {
			t.Errorf("%d jobs are pending, want 4", pending)
		}
		job := n.takeFired(4, 5, 3, 2)[0]
		want := header("A", "b", "holdfast-priority", "9", jsapi.HdrScheduler, "s.plan", jsapi.HdrScheduleNext, "2000-01-01T00:00:20Z")
		if job.subject != "s.out" || job.header != want || job.body != "sample" {
			t.Errorf("delivered %+v", job)
		}
		n.call("CONSUMER.DELETE.S.C", "")
		n.consumer("C", nil) // indexes the backlog
		n.takeFired(4, 5, 3, 2)
	})
}

func TestAFiringIsSkippedWhileItsJobIsStoredOrTheQueueIsFull(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.recurringQueue(3, m{})
		n.publish("s.plan", scheduled("@every 10s", "Holdfast-Unique", "report"), "x")
		pass(21 * time.Second)
		job := n.takeFired(2)[0]
		pass(10 * time.Second)
		n.wantFirings(1, 2, 0)
		n.ack(job.reply, "")
		n.publish("s.once", scheduled("@at 2000-01-01T00:00:45Z"), "x")
		n.publish("s.a", "", "x")
		pass(10 * time.Second)
		n.wantFirings(1, 2, 1)
		pass(5 * time.Second)
		n.wantStored(1, 4, 5) // the job took the place of its schedule
		n.ack(n.takeFired(4, 5)[0].reply, "")
		pass(5 * time.Second)
		n.takeFired(6)
	})
}

func TestAOneTimeScheduleWaitsForDiskSpace(t *testing.T) {
	t.Parallel()
	var full atomic.Bool
	inWorld(t, Config{Full: full.Load}, func(_ *testing.T, n *node) {
		n.recurringQueue(-1, m{})
		n.publish("s.once", scheduled("@at 2000-01-01T00:00:05Z"), "x")
		full.Store(true)
		pass(10 * time.Second)
		n.wantStored(1)
		full.Store(false)
		pass(time.Minute)
		n.takeFired(2)
	})
}

func TestBadRecurringJobsAreRejected(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.recurringQueue(-1, m{jsapi.MetaTenantToken: "2"})
		n.publish("s.out.busy", "", "x")
		for _, tc := range []struct{ subject, header, want string }{
			{"s.out.plan", scheduled("@daily", "Holdfast-Delay", "1s"), "Holdfast-Delay"},
			{"s.out.plan", scheduled("@daily", "Holdfast-Priority", "10"), "Holdfast-Priority"},
			{"s.out.busy", scheduled("@daily"), "holds jobs"},
			{"s.other.plan", scheduled("@daily"), "Nats-Schedule-Target: \"s.out\" must have the same tenant"},
			{"s.out.plan", scheduled("@daily", jsapi.HdrScheduleSource, "s.other"), "Nats-Schedule-Source"},
			{"s.other.job", cancelling("s.out.plan"), "Nats-Scheduler"},
		} {
			n.wantError(n.publish(tc.subject, tc.header, ""), jsapi.CodeBadRequest, tc.want)
		}
		n.wantStored(1)
		for range 2 { // the second replaces the first, although both have the unique name
			n.publish("s.out.plan", scheduled("@daily", "Holdfast-Unique", "report"), "")
		}
		n.wantStored(1, 3)
	})
}
