package scenarios_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// everyMinute returns a JOB.SCHEDULE request with some fields changed.
func everyMinute(changes m) m {
	req := m{"name": "daily digest.*", "pattern": "@every 1m", "subject": "s.a", "data": []byte("hi")}
	maps.Copy(req, changes)
	return req
}

func scheduleAction(action jsapi.ScheduleAction) m {
	return m{"name": everyMinute(nil)["name"], "action": action}
}

func (n *node) changeSchedule(req m) jsapi.ScheduleResponse {
	n.T.Helper()
	return must[jsapi.ScheduleResponse](n, "JOB.SCHEDULE.S", req)
}

// wantFirings finishes the ready jobs and checks their number.
func (n *node) wantFirings(want int) {
	n.T.Helper()
	fired := n.Fetch(100)
	if len(fired) != want {
		n.T.Fatalf("%d jobs have fired, want %d", len(fired), want)
	}
	for _, job := range fired {
		n.confirm(job, "", "")
	}
}

func TestNamedScheduleFiresOnceThroughFailoversAndRepeatedPuts(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(m{"max_age": 90 * time.Second}, nil)
		n.CreateConsumer("W", nil)
		req, start := everyMinute(m{"overlap": true, "headers": m{jsapi.HdrJobPriority: "7"}}), time.Now()
		got := n.changeSchedule(req)
		next := []time.Time{start.Add(time.Minute), start.Add(2 * time.Minute), start.Add(3 * time.Minute)}
		if !got.Changed || !slices.EqualFunc(got.Next, next, time.Time.Equal) {
			t.Fatalf("reply %+v, want the firings %v", got, next)
		}
		pass(time.Second)
		for range 3 {
			pass(30 * time.Second)
			n.FailOver()
			if n.changeSchedule(req).Changed {
				t.Fatal("the same schedule was stored again")
			}
			n.Replan(func() { pass(30 * time.Second) })
			n.FailOver()
			n.wantFirings(1)
		}
		pass(30 * time.Second)
		req["data"] = []byte("new")
		if got := n.changeSchedule(req); !got.Changed || !got.Next[0].Equal(start.Add(4*time.Minute)) {
			t.Fatalf("a new payload has moved the rhythm: %+v", got)
		}
		pass(30 * time.Second)
		if fired := n.Fetch(9); len(fired) != 1 || fired[0].Body != "new" || fired[0].Subject != "s.a" ||
			!strings.Contains(fired[0].Header, "Holdfast-Priority: 7") {
			t.Fatalf("fired %+v", fired)
		}
	})
}

func TestNamedScheduleSkipsPausesRunsAndEnds(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(m{"max_msgs": 2, "discard": "new"}, nil)
		n.CreateConsumer("W", nil)
		n.changeSchedule(everyMinute(nil))
		pass(5*time.Minute + time.Second)
		if got := n.changeSchedule(scheduleAction(jsapi.ScheduleRun)); got.Changed || got.Seq != 2 {
			t.Fatalf("a run while the last job is stored: %+v", got)
		}
		n.changeSchedule(scheduleAction(jsapi.SchedulePause)) // the queue is full
		n.wantFirings(1)

		if got := n.changeSchedule(everyMinute(m{"data": nil})); !got.Changed || !got.Paused || len(got.Next) > 0 {
			t.Fatalf("a change of a paused schedule: %+v", got)
		}
		n.FailOver()
		pass(5 * time.Minute)
		n.wantFirings(0)
		list := must[jsapi.JobListResponse](n, "JOB.LIST.S", m{"state": "schedule"}).Jobs
		if len(list) != 1 || list[0].Name != "daily digest.*" || !list[0].Paused || list[0].LastFired.IsZero() {
			t.Fatalf("listed %+v", list)
		}
		run := n.changeSchedule(scheduleAction(jsapi.ScheduleRun))
		n.confirm(n.WantJobs(run.Seq)[0], "", "")

		n.changeSchedule(scheduleAction(jsapi.ScheduleResume))
		pass(time.Minute)
		n.wantFirings(1)
		if remove := scheduleAction(jsapi.ScheduleDelete); !n.changeSchedule(remove).Changed || n.changeSchedule(remove).Changed {
			t.Fatal("only the first delete should change the queue")
		}
		pass(5 * time.Minute)
		n.WantMessages(0, "after the delete")
	})
}

func TestSchedulesFireWhileExpiryIsPausedUntilATTLIsDue(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{AgesTrusted: func(uint32) bool { return false }}, func(_ *testing.T, n *node) {
		n.CreateJobQueue(m{"allow_msg_ttl": true}, nil)
		n.changeSchedule(everyMinute(m{"overlap": true}))
		n.PublishJob("s.b", jsapi.HdrTTL, "150s")
		pass(5 * time.Minute)
		n.WantStored(1, 2, 3, 4)
	})
}

func TestPublishersCannotChangeNamedSchedules(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateJobQueue(m{"allow_msg_schedules": true}, nil)
		n.changeSchedule(everyMinute(m{"name": "a"}))
		cancel := header(jsapi.HdrScheduler, "$JS.SCHEDULE.a", jsapi.HdrScheduleNext, jsapi.ScheduleNextPurge)
		n.WantError(n.Publish("s.b", cancel, ""), jsapi.CodeBadRequest, "")
		n.WantMessages(1, "after the attempt to cancel")
	})
}

func TestInvalidScheduleRequestsChangeNothing(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		reject := func(req m, want string) {
			t.Helper()
			got := ingresstest.Request[jsapi.ScheduleResponse](n.Node, "JOB.SCHEDULE.S", req)
			if got.Error == nil || !strings.Contains(got.Error.Description, want) {
				t.Errorf("%v: error %v, want %q", req, got.Error, want)
			}
		}
		for want, changes := range map[string]m{
			`invalid "name"`:        {"name": strings.Repeat("n", 256)},
			`invalid "action"`:      {"action": "stop"},
			`takes only "name"`:     {"action": "run"},
			`invalid "pattern"`:     {"pattern": ""},
			"bad interval":          {"pattern": "@every 1ms"},
			"has passed":            {"pattern": "@at 1999-01-01T00:00:00Z"},
			"IANA":                  {"pattern": "@daily", "time_zone": "Berlin"},
			`invalid "subject"`:     {"subject": "s.*"},
			"is not in queue S":     {"subject": "other.a"},
			"control character":     {"headers": m{"A": "b\r\nNats-Rollup: all"}},
			"invalid header name":   {"headers": m{"A: b": "c"}},
			"accepts only Nats-TTL": {"headers": m{"Nats-Schedule-Rollup": "sub"}},
			"allow_msg_ttl":         {"headers": m{jsapi.HdrTTL: "1h"}},
			"Holdfast-Priority":     {"headers": m{jsapi.HdrJobPriority: "10"}},
		} {
			reject(everyMinute(changes), want)
		}
		reject(scheduleAction(jsapi.SchedulePause), "has no schedule")
		n.WantMessages(0, "after invalid requests")
	})
}

func TestAFiringEndsTheBackoffOfTheLastJob(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", m{"metadata": m{jsapi.MetaRetryBase: "1h"}})
		n.changeSchedule(everyMinute(m{"pattern": "@every 2s"}))
		pass(time.Second)
		for i := range 35 {
			if n.WantJobs(); i == 10 {
				n.FailOver()
			}
			n.Replan(func() { pass(2 * time.Second) })
			n.finishJobs("-NAK the database is down", 2)
		}
		if got := n.changeSchedule(scheduleAction(jsapi.ScheduleRun)); !got.Changed || got.Seq != 2 {
			t.Errorf("reply %+v", got)
		}
		for _, reply := range []string{"-NAK 10s", "+SNOOZE 10s"} {
			n.finishJobs(reply, 2)
			pass(8 * time.Second)
			n.WantJobs()
			pass(2 * time.Second)
		}
		n.finishJobs("", 2)
		pass(2 * time.Second)
		n.WantJobs(3)
	})
}

func TestAFiringEndsTheBackoffsOfAWorkflowButNotItsSleep(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		const sleep = `{"name":"nap","timeout":60000}`
		n.changeSchedule(everyMinute(m{"pattern": "@every 2s"}))
		pass(3 * time.Second)
		n.confirm(n.wantWorkflows(2)[0], appending(0, "", "retrying")+awaiting(sleep+
			`,{"name":"a","timeout":3600000,"retry":true},{"name":"b","timeout":7200000,"retry":true}`), "")
		n.Replan(func() { pass(2 * time.Second) })
		n.confirm(n.wantWorkflows(2)[0], awaiting(sleep), "")
		pass(10 * time.Second)
		n.wantWorkflows()
		if got := n.inspectJournal(2); len(got) != 3 || !strings.HasPrefix(got[1], `{"kind":"wake","name":"a"`) ||
			!strings.HasPrefix(got[2], `{"kind":"wake","name":"b"`) {
			t.Errorf("the journal is %q", got)
		}
	})
}

// wantScheduledAt checks the time of the firing in a delivery and in its job's info.
func (n *node) wantScheduledAt(job sent, want time.Time) {
	n.T.Helper()
	value, _ := jsapi.HeaderGet([]byte(job.Header), jsapi.HdrJobScheduledAt)
	info := n.jobCall("INFO", m{"seq": n.Seqs([]sent{job})[0]})
	if string(value) != want.UTC().Format(time.RFC3339Nano) || !info.ScheduledAt.Equal(want) {
		n.T.Fatalf("the header has %q and the info %v, want %v", value, info.ScheduledAt, want)
	}
}

func TestAJobKeepsTheTimeOfItsFiring(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.declareUndo(nil)
		copied := m{jsapi.HdrJobScheduledAt: "1999-01-01T00:00:00Z"}
		firing := n.changeSchedule(everyMinute(m{"subject": "s.trip", "pattern": "@hourly", "headers": copied})).Next[0]
		n.EndTerm() // the firing is late
		pass(time.Until(firing) + 10*time.Minute)
		n.Lead()
		pass(time.Second)
		job := n.wantWorkflows(2)[0]
		n.wantScheduledAt(job, firing)
		n.confirm(job, "-NAK", "")
		job = n.wantWorkflows(2)[0]
		n.wantScheduledAt(job, firing)
		n.confirm(job, "+TERM", "")
		n.wantScheduledAt(n.wantWorkflows(3)[0], firing) // the failure job
		n.wantScheduledAt(job, firing)                   // from the record
		deadPair{n}.wantRedriven(n.Send(redriveS, "", `{"restart":true}`), 1, 0, 0)
		job = n.wantWorkflows(4)[0]
		n.confirm(job, "+ACK", "")
		n.wantScheduledAt(job, firing)

		pass(1234567 * time.Microsecond)
		seq := n.changeSchedule(scheduleAction(jsapi.ScheduleRun)).Seq
		n.wantScheduledAt(n.wantWorkflows(seq)[0], time.Now().Truncate(time.Millisecond))
		for _, value := range []string{"soon", "9999-12-31T23:59:59-12:00"} {
			seq = n.PublishJob("s.a", jsapi.HdrJobScheduledAt, value).Seq
			if info := n.jobCall("CANCEL", m{"seq": seq}); !info.ScheduledAt.IsZero() {
				t.Errorf("%s was read as %v", value, info.ScheduledAt)
			}
		}
	})
}

func scheduleOf(tenant string) m {
	return everyMinute(m{"headers": m{jsapi.HdrJobTenant: tenant}})
}

func TestEachTenantHasItsOwnScheduleNames(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		act := func(action jsapi.ScheduleAction, tenant string) bool {
			req := scheduleAction(action)
			req["tenant"] = tenant
			return n.changeSchedule(req).Changed
		}
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", nil)
		n.changeSchedule(scheduleOf("acme"))
		if n.changeSchedule(scheduleOf("acme")).Changed {
			t.Fatal("the declaration has not adopted the stored schedule")
		}
		for range 2 {
			n.changeSchedule(scheduleOf("bolt.eu"))
			n.changeSchedule(everyMinute(nil))
			n.FailOver()
		}
		pass(time.Minute + time.Second)
		n.wantFirings(3)
		for _, job := range must[jsapi.JobListResponse](n, "JOB.LIST.S", m{"state": "schedule"}).Jobs {
			if job.Name != everyMinute(nil)["name"] {
				t.Errorf("the schedule of %q is listed as %q", job.Tenant, job.Name)
			}
		}

		for _, tenant := range []string{"acme", ""} {
			ambiguous := ingresstest.Request[jsapi.ScheduleResponse](n.Node, "JOB.SCHEDULE.S", scheduleAction(jsapi.ScheduleDelete))
			if ambiguous.Error == nil || !strings.Contains(ambiguous.Error.Description, "several tenants") {
				t.Fatalf("a delete without a tenant got %+v", ambiguous)
			}
			if act(jsapi.ScheduleDelete, "other") || !act(jsapi.ScheduleDelete, tenant) || act(jsapi.ScheduleDelete, tenant) {
				t.Fatalf("only the first delete for %q should change the queue", tenant)
			}
		}
		if n.changeSchedule(scheduleOf("bolt.eu")).Changed {
			t.Fatal("the last schedule was stored again after the first had gone")
		}
		pass(time.Minute)
		n.wantFirings(1)
		n.changeSchedule(scheduleAction(jsapi.ScheduleDelete))
		n.WantMessages(0, "after the last delete")
	})
}

func TestAScheduleIsRejectedUnlessItsJobsAreAccepted(t *testing.T) {
	t.Parallel()
	const maxSize = 2000
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(m{"max_msg_size": maxSize, "allow_msg_schedules": true, "allow_rollup_hdrs": true}, nil)
		n.CreateConsumer("W", nil)
		published := header(jsapi.HdrSchedule, "@every 1m", jsapi.HdrScheduleTarget, "s.a")
		accepted := 0
		for size := maxSize - 400; size <= maxSize; size += 5 {
			data := strings.Repeat("x", size)
			named := everyMinute(m{"name": fmt.Sprint(size), "overlap": true, "data": []byte(data)})
			if ingresstest.Request[jsapi.ScheduleResponse](n.Node, "JOB.SCHEDULE.S", named).Error == nil {
				accepted++
			}
			if !strings.Contains(n.Reply(n.Publish(fmt.Sprint("s.", size), published, data)).Body, "error") {
				accepted++
			}
		}
		if accepted < 50 {
			t.Fatalf("only %d schedules were accepted", accepted)
		}
		pass(time.Minute + time.Second)
		if fired := n.Fetch(200); len(fired) != accepted {
			t.Errorf("%d schedules were accepted, and %d have fired", accepted, len(fired))
		}
	})
}

func TestANamedScheduleHasTheLimitOfAJobsArguments(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.Hub.Leaf.MaxBytes = 8 << 20
		n.CreateJobQueue(nil, nil)
		n.changeSchedule(everyMinute(m{"data": make([]byte, jsapi.MaxJobValue)}))
		tooLarge := everyMinute(m{"data": make([]byte, jsapi.MaxJobValue+1)})
		err := ingresstest.Request[jsapi.ScheduleResponse](n.Node, "JOB.SCHEDULE.S", tooLarge).Error
		if err == nil || !strings.Contains(err.Description, "for a job's arguments") {
			t.Errorf("the error is %v", err)
		}
	})
}
