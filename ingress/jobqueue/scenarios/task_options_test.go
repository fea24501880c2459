package scenarios_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/options"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/declare"
)

func (n *node) declareOptions(tasks m) declare.Response {
	return ingresstest.Request[declare.Response](n.Node, "JOB.DECLARE.S", m{"task_options": tasks})
}

func TestJobsGetTheDeclaredOptionsOfTheirTask(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		want := func(what string, attempts, priority int) {
			t.Helper()
			info := n.jobCall("INFO", m{"seq": n.StreamState().LastSeq})
			if info.MaxAttempts != attempts || info.Priority != priority {
				t.Errorf("%s has %d attempts and priority %d, want %d and %d", what, info.MaxAttempts, info.Priority, attempts, priority)
			}
		}
		reply := n.declareOptions(m{"a": m{jsapi.HdrJobMaxAttempts: "1", jsapi.HdrJobPriority: "7"}})
		if reply.Error != nil || !reply.TaskOptions {
			t.Fatalf("replied %+v", reply)
		}
		n.Call("STREAM.PURGE.S", "")
		n.FailOver()
		n.Publish("s.a", "", "x")
		want("a plain publish", 1, 7)
		n.PublishJob("s.a", "holdfast-max-attempts", "5")
		want("a job with its own attempts", 5, 7)
		n.PublishJob("s.b")
		want("a job of another task", 3, 4)
		n.Enqueue("s.a", "library", "")
		want("a library's job", 1, 7)
		n.changeSchedule(everyMinute(nil))
		pass(time.Minute + time.Second)
		want("a firing", 1, 7)

		n.declareOptions(m{"a": nil})
		n.PublishJob("s.a")
		want("a job after the options were removed", 3, 4)
	})
}

func TestInvalidTaskOptionsChangeNothing(t *testing.T) {
	t.Parallel()
	many := m{}
	for i := range options.MaxBytes / 250 {
		many[fmt.Sprint(strings.Repeat("t", 230), i)] = m{jsapi.HdrJobPriority: "7"}
	}
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		for want, tasks := range map[string]m{
			"is not accepted": {"a": m{jsapi.HdrJobPriority: "7"}, "b": m{jsapi.HdrJobKey: "k"}},
			"Max-Attempts":    {"a": m{jsapi.HdrJobMaxAttempts: "0"}},
			"invalid task":    {"a b": m{jsapi.HdrJobPriority: "7"}},
			"may take":        many,
		} {
			if err := n.declareOptions(tasks).Error; err == nil || !strings.Contains(err.Description, want) {
				t.Errorf("error %v, want one with %q", err, want)
			}
		}
		if got := n.jobCall("INFO", m{"seq": n.PublishJob("s.a").Seq}).Priority; got != jsapi.DefaultJobPriority {
			t.Errorf("priority %d after the rejections", got)
		}
	})
}

func TestADeclaredPriorityIsLoweredToTheMaximumOfTheQueue(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.configureQueue(m{"queue": m{jsapi.MetaMaxPriority: "5"}})
		urgent := m{jsapi.HdrJobPriority: "9"}
		must[declare.Response](n, "JOB.DECLARE.S", m{
			"task_options":  m{"a": urgent, strings.Repeat("t", 256): urgent},
			"failure_tasks": m{"a": m{"task": "undo", "headers": urgent}},
		})
		n.WantError(n.Send("s.a", header(jsapi.HdrJobPriority, "9"), "x"), jsapi.CodeBadRequest, "max_priority")
		n.PublishJob("s.a")
		n.jobCall("CANCEL", m{"seq": 1})
		for seq := range 2 {
			if got := n.jobCall("INFO", m{"seq": seq + 1}).Priority; got != 5 {
				t.Errorf("job %d has priority %d, want 5", seq+1, got)
			}
		}
	})
}

func limitsOf(attempts, timeout, backoff string) m {
	return m{jsapi.HdrJobMaxAttempts: attempts, jsapi.HdrJobTimeout: timeout, jsapi.HdrJobBackoff: backoff}
}

// wantLimits checks the attempts, the timeout and the backoff in a job's header block.
func (n *node) wantLimits(block, want string) {
	n.T.Helper()
	value := func(name string) []byte { return jobs.HeaderValue([]byte(block), name) }
	got := fmt.Sprintf("%s %s %s", value(jsapi.HdrJobMaxAttempts), value(jsapi.HdrJobTimeout), value(jsapi.HdrJobBackoff))
	if strings.TrimSpace(got) != want {
		n.T.Errorf("the job has the limits %q, want %q", got, want)
	}
}

func TestAJobFromBeforeItsFirstWorkerGetsTheDeclaredLimits(t *testing.T) {
	t.Parallel()
	disturbed(t, func(t *testing.T, n *node, disturb func()) {
		n.Enqueue("s.a", "library", "", ingresstest.Lines(jsapi.HdrJobKey, "k", jsapi.HdrJobTimeout, "5s"),
			ingresstest.Lines(jsapi.HdrJobKey, "k"))
		n.declareOptions(m{"a": limitsOf("1", "1m30s", "1500ms,1d")})
		disturb()
		started := n.WantJobs(1, 2)
		n.wantLimits(started[0].Header, "1 90s 1500ms,24h")
		n.wantLimits(started[1].Header, "1 5s 1500ms,24h")
		n.Ack(started[0].Reply, "-NAK")
		n.Ack(started[1].Reply, "-NAK")
		n.wantLimits(n.WantJobs(3)[0].Header, "1 90s 1500ms,24h")
		info := n.jobCall("INFO", m{"seq": 1})
		if info.State != jsapi.JobDead || info.MaxAttempts != 1 || info.Timeout != "90s" || info.Backoff != "1500ms,24h" {
			t.Errorf("after one failure, the job is %+v", info)
		}
	})
}

func TestAJobKeepsItsLimitsOnceItHasStarted(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.declareOptions(m{"a": limitsOf("4", "1m", "0s")})
		for _, subject := range []string{"s.a", "s.a", "s.b", "s.b"} {
			n.PublishJob(subject)
		}
		first := n.WantJobs(1, 2, 3, 4)
		n.Ack(first[0].Reply, "-NAK")
		n.Ack(first[1].Reply, "+SNOOZE 0s")
		n.Ack(first[2].Reply, "+SNOOZE 0s")
		n.Send(first[3].Reply, header("X-Holdfast-Unstarted", "true"), "+SNOOZE 0s") // as a worker without its handler does
		n.declareOptions(m{"a": limitsOf("1", "2m", "1s"), "b": limitsOf("1", "2m", "1s")})
		n.FailOver()
		second := n.WantJobs(1, 2, 3, 4)
		for i, want := range []string{"4 1m 0s", "4 1m 0s", "", "1 2m 1s"} {
			n.wantLimits(second[i].Header, want)
		}
		n.Ack(second[1].Reply, "+TERM")
		n.Call("STREAM.REDRIVE.S", "")
		n.wantLimits(n.WantJobs(5)[0].Header, "1 2m 1s")
	})
}

func TestAFailureJobGetsTheLimitsOfTheFailureTask(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.a", "X-Holdfast-Failure-Task", "true")
		n.jobCall("CANCEL", m{"seq": 1})
		must[declare.Response](n, "JOB.DECLARE.S", m{
			"task_options":  m{"a": limitsOf("1", "1m", "1s")},
			"failure_tasks": m{"a": m{"task": "undo", "headers": m{jsapi.HdrJobMaxAttempts: "9"}}},
		})
		n.wantLimits(n.Deliveries(n.Pull("W", `{"batch":1,"holdfast_workflows":true}`))[0].Header, "9")
	})
}

func TestTheJobsOfATenantGetTheDeclaredLimits(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateJobQueue(nil, m{jsapi.MetaTenantToken: "2"})
		n.CreateConsumer("W", nil)
		n.declareOptions(m{"a.b": limitsOf("1", "1m", "1s")})
		n.PublishJob("s.acme.a.b")
		n.wantLimits(n.WantJobs(1)[0].Header, "1 1m 1s")
		n.PublishJob("s.a.b")
		n.wantLimits(n.WantJobs(2)[0].Header, "")
	})
}

func TestLimitsAreStoredWithAJobWhileAnOlderNodeMayLead(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{FeatureLevel: func() int { return 16 }}, nil, func(_ *testing.T, n *node) {
		n.declareOptions(m{"a": limitsOf("1", "1m", "1s")})
		n.PublishJob("s.a", jsapi.HdrJobTimeout, "5s")
		n.wantLimits(string((deadPair{n}).messages("S")[0].Header), "1 5s 1s")
	})
}
