package scenarios_test

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/declare"
)

func (n *node) wantChangesRejected(body, text string) {
	n.T.Helper()
	inbox := n.Send("$JS.API.JOB.CONFIGURE.S", "", body)
	if reply := n.Reply(inbox).Body; !strings.Contains(reply, text) {
		n.T.Fatalf("%s: got %s, want an error with %q", body, reply, text)
	}
}

func TestConcurrentChangesOfSettingsAreMerged(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.createQueueWithHistory()
		n.declareService("V", "a")
		goOn := n.Stall()
		for _, body := range []string{
			`{"consumer":{"holdfast.rate":"10/s","holdfast.tenant_rate":"1/s"},"history":{"max_age":60000000000}}`,
			`{"consumer":{"max_ack_pending":5},"history":{"max_msgs":7},"queue":{"max_msgs":8}}`,
			`{"service":"V","consumer":{"holdfast.tenant_rate":null},"queue":{"holdfast.max_priority":"6"}}`,
			`{"paused":true}`,
		} {
			n.Hub.Client.Inject(Msg{Subject: "$JS.API.JOB.CONFIGURE.S", Reply: n.NewInbox(), Data: []byte(body)})
		}
		goOn()
		n.wantChangesRejected(`{"consumer":{"max_ack_pending":9},"history":{"max_age":1}}`, "max age")
		n.wantChangesRejected(`{"consumer":{"holdfast.rate":"often"},"queue":{"max_msgs":1}}`, "count/period")
		n.wantChangesRejected(`{"queue":{"subjects":["other.>"]}}`, "cannot change")
		n.wantChangesRejected(`{"consumer":{"max_deliver":"3"}}`, "whole number")
		n.wantChangesRejected(`{"service":"X","paused":false}`, "no service")
		n.FailOver()
		n.declareService("later", "b")
		for name, tenantRate := range map[string]int{"W": 1, "later": 1, "V": 0} {
			info := n.ConsumerInfo(name)
			got := info.Config.JobConsumer()
			if got.RateCount != 10 || got.TenantRateCount != tenantRate || info.Config.MaxAckPending != 5 || !info.Paused {
				t.Errorf("%s has %+v", name, info.Config)
			}
		}
		queue := must[jsapi.StreamInfoResponse](n, "STREAM.INFO.S", nil).Config
		history := must[jsapi.StreamInfoResponse](n, "STREAM.INFO.H", nil).Config
		if queue.MaxMsgs != 8 || queue.JobQueue().MaxPriority != 6 || history.MaxMsgs != 7 || history.MaxAge != time.Minute {
			t.Errorf("the queue has %+v, and its history %+v", queue, history)
		}
	})
}

func TestReleasedTaskKeepsItsAttemptsAndItsOrder(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		const release = `{"service":"V","release":["old"]}`
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", nil)
		n.declareService("V", "old", "kept")
		n.PublishJob("s.old")
		for _, subject := range []string{"s.kept", "s.old", "s.kept", "s.old"} {
			n.PublishJob(subject, jsapi.HdrJobKey, "k")
		}
		running := n.wantJobsOf("V", 1, 2)
		n.wantChangesRejected(release, "job 1 is running")
		n.wantChangesRejected(`{"service":"V","release":["old","kept"]}`, "no task left")
		n.confirm(running[0], `-NAK {"delay":3600000000000}`, "")
		must[jsapi.SuccessResponse](n, "JOB.CONFIGURE.S", m{"service": "V", "release": []string{"old"}})
		n.wantChangesRejected(release, "has no task")
		n.FailOver()
		n.wantJobIn(1, "W", jsapi.JobDelayed, 1)
		n.WantJobs()
		n.confirm(running[1], "", "")
		n.wantJobsOf("V")
		n.confirm(n.WantJobs(3)[0], "", "")
		n.confirm(n.wantJobsOf("V", 4)[0], "", "")
		n.declareService("U", "old")
		n.wantJobsOf("U", 5)
	})
}

func TestOnlySchedulesOfWorkersAreMissed(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.createQueueWithHistory()
		n.declareService("V", "other")
		for name, task := range map[string]string{"ada's digest": "a", "from-web": "a", "of-service": "other"} {
			must[jsapi.ScheduleResponse](n, "JOB.SCHEDULE.S", m{"name": name, "pattern": "@yearly", "subject": "s." + task})
		}
		wantWarnings := func(task, schedule string, commands ...string) {
			t.Helper()
			code := declare.Code{Tasks: []string{task}, Schedules: []string{schedule}}
			got := must[declare.Response](n, "JOB.DECLARE.S", m{"code": code}).Warnings
			missing := len(got) != len(commands)
			for _, command := range commands {
				missing = missing || !strings.Contains(strings.Join(got, "\n"), "holdfast schedule rm S "+command)
			}
			if missing {
				t.Fatalf("got the warnings %q, want those for %q", got, commands)
			}
		}
		wantWarnings("a", "ada's digest")
		n.FailOver()
		wantWarnings("a", "renamed", `'ada'\''s digest'`)
		wantWarnings("b", "renamed", `'ada'\''s digest'`, "from-web")
		must[jsapi.ScheduleResponse](n, "JOB.SCHEDULE.S", m{"action": "delete", "name": "ada's digest"})
		wantWarnings("a", "renamed")
	})
}
