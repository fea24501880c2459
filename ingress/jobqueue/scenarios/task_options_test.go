package scenarios_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest"
	"github.com/holdfast-mq/holdfast/ingress/jobs/options"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/coalesce"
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
		want("a library's job", 3, 4)
		n.Publish("s.a", ingresstest.CoalescedHeader(1, coalesce.HeaderFillOptions, "true"), ingresstest.Fields("", "x"))
		want("a command's job", 1, 7)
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

func TestAWorkerDeclaresATaskWhoseNewJobsWouldBeRejected(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.configureQueue(m{"queue": m{jsapi.MetaMaxPriority: "5"}})
		urgent := m{jsapi.HdrJobPriority: "9"}
		if err := n.declareOptions(m{"a": urgent, strings.Repeat("t", 256): urgent}).Error; err != nil {
			t.Fatal(err)
		}
		n.WantError(n.Send("s.a", "", "x"), jsapi.CodeBadRequest, "max_priority")
	})
}
