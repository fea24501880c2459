package scenarios_test

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestOldestReadyJobIsFoundBehindManyTenants(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", m{"metadata": m{jsapi.MetaTenantMaxRunning: "1"}})
		start := time.Now()
		for range 3 {
			n.PublishJob("s.a", jsapi.HdrJobTenant, "early")
		}
		pass(30 * time.Second)
		const tenants = 4 * jobs.MaxStep
		for i := range tenants {
			n.PublishJob("s.a", jsapi.HdrJobTenant, strconv.Itoa(i))
		}
		n.confirm(n.Fetch(1)[0], "", "") // the early tenant now has the last turn
		for range 2 {
			pass(time.Second)
			if got := n.ConsumerInfo("W"); got.ReadySince.Sub(start).Abs() > time.Microsecond || *got.Runnable != tenants+1 {
				t.Fatalf("%d jobs are runnable since %v, want %d since %v", *got.Runnable, got.ReadySince, tenants+1, start)
			}
			n.FailOver()
		}
	})
}

func TestRunnableCountsTheJobsThatRunOrCouldStart(t *testing.T) {
	t.Parallel()
	setting := func(key, value string) m { return m{"metadata": m{key: value}} }
	for name, tc := range map[string]struct {
		consumer m
		headers  []string
		want     uint64
	}{
		"no limit":         {want: 20},
		"a key per tenant": {headers: []string{jsapi.HdrJobKey, "k"}, want: 2},
		"delayed":          {headers: []string{jsapi.HdrJobDelay, "1h"}},
		"paused":           {consumer: m{"pause_until": "2100-01-01T00:00:00Z"}},
		"max running":      {consumer: m{"max_ack_pending": 7}, want: 7},
		"rate":             {consumer: setting(jsapi.MetaRate, "5/s"), want: 5},
		"slow rate":        {consumer: setting(jsapi.MetaRate, "1/m"), want: 1},
		"tenant cap":       {consumer: setting(jsapi.MetaTenantMaxRunning, "3"), want: 6},
		"tenant rate":      {consumer: setting(jsapi.MetaTenantRate, "1/m"), want: 2},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, Config{}, func(t *testing.T, n *node) {
				n.CreateJobQueue(nil, nil)
				n.CreateConsumer("W", tc.consumer)
				for i := range 20 {
					n.PublishJob("s.a", append([]string{jsapi.HdrJobTenant, strconv.Itoa(i % 2)}, tc.headers...)...)
				}
				for running := range 2 {
					if got := *n.ConsumerInfo("W").Runnable; got != tc.want {
						t.Errorf("after %d pulls, %d jobs are runnable, want %d", running, got, tc.want)
					}
					n.Fetch(1)
				}
			})
		})
	}
}

func TestSkippedFiringsAreCountedOnceAndKept(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(m{"max_msgs": 2, "discard": "new"}, nil)
		n.CreateConsumer("W", m{"metadata": m{jsapi.MetaRetryBase: "1h"}})
		want := func(stored, byThisLeader uint64, reason string) {
			t.Helper()
			got := must[jsapi.JobListResponse](n, "JOB.LIST.S", m{"state": "schedule"}).Jobs[0]
			if got.Skipped != stored || got.LastSkipped.IsZero() || !strings.Contains(got.SkipReason, reason) {
				t.Fatalf("listed %+v, want %d skips because of %q", got, stored, reason)
			}
			report, err := n.Server.Report(t.Context(), 1, engine.ReportQuery{Stream: "S", Totals: true})
			if err != nil || report.Streams[0].Totals.SkippedFirings != byThisLeader {
				t.Fatalf("reported %+v, %v, want %d skips", report, err, byThisLeader)
			}
		}
		n.changeSchedule(everyMinute(nil))
		pass(3*time.Minute + 55*time.Second)
		n.Replan(func() { pass(6 * time.Second) })
		want(3, 3, "job 2 had not finished")

		// A run by hand is no firing, and a late firing is not skipped.
		n.changeSchedule(scheduleAction(jsapi.ScheduleRun))
		n.finishJobs("-NAK", 2)
		pass(time.Minute)
		want(3, 3, "job 2 had not finished")

		n.changeSchedule(everyMinute(m{"overlap": true}))
		n.FailOver()
		pass(time.Minute)
		want(4, 1, "max")
	})
}
