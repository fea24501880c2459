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

func TestAServiceKeepsItsOwnSettings(t *testing.T) {
	t.Parallel()
	want := func(n *node, consumer string, running, attempts int, burst string) {
		n.T.Helper()
		got := n.ConsumerInfo(consumer).Config
		if got.MaxAckPending != running || got.MaxDeliver != attempts || got.Metadata[jsapi.MetaBurst] != burst {
			n.T.Errorf("%s has %+v, want %d running, %d attempts and the burst %q", consumer, got, running, attempts, burst)
		}
	}
	forAll := m{"consumer": m{"max_ack_pending": 50, "max_deliver": 9, jsapi.MetaRate: "9/s", jsapi.MetaBurst: "5"}}
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		for _, service := range []string{"stored", "own", "plain"} {
			n.declareService(service, service)
		}
		n.configureQueue(m{"consumer": m{"max_ack_pending": 2}})
		stored := n.ConsumerInfo("stored").Config // an update, like release 0.8.0, does not mark the setting as its own
		stored.MaxAckPending = 1
		must[jsapi.ConsumerResponse](n, "CONSUMER.DURABLE.CREATE.S.stored", m{"stream_name": "S", "config": stored})

		n.configureQueue(m{"service": "own", "consumer": m{"max_ack_pending": 2, jsapi.MetaRate: "1/s"}})
		n.FailOver()
		n.configureQueue(forAll)
		want(n, "W", 50, 9, "5")
		want(n, "plain", 50, 9, "5")
		want(n, "stored", 1, 9, "5")
		want(n, "own", 2, 9, "")
	})
}

func TestTheCapOfAHistoryFollowsItsAgeUnlessItIsSet(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.setHistory("UPDATE", m{"max_age": 30 * day, "max_msgs": 1_000_000})
		for _, step := range []struct {
			change m
			want   int64
		}{
			{m{"max_age": 30 * day}, 30_000_000},
			{m{"max_age": day + time.Hour}, 2_000_000},
			{m{"max_age": 0}, -1},
			{m{"max_age": time.Hour}, 1_000_000},
			{m{"max_age": 7 * day, "max_msgs": 50}, 50},
			{m{"max_age": 30 * day}, 50},
		} {
			n.configureQueue(m{"history": step.change})
			if got := must[jsapi.StreamInfoResponse](n, "STREAM.INFO.H", nil).Config.MaxMsgs; got != step.want {
				t.Errorf("after %v, the cap is %d, want %d", step.change, got, step.want)
			}
		}
	})
}
