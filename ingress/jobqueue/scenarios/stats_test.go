package scenarios_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/ingress/ingresstest"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jobs/stats"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// statsSaved is how long it takes at most until the statistics are stored.
const statsSaved = 15 * time.Second

func isStatsRow(key []byte) bool {
	const kindAt = 4
	return string(key[:kindAt]) == "\x00\x00\x00\x00" && (key[kindAt] == rowkind.StatsSlot || key[kindAt] == rowkind.StatsSummary)
}

func (n *node) stats(req m) jsapi.JobStatsResponse {
	n.T.Helper()
	return must[jsapi.JobStatsResponse](n, "JOB.STATS.S", req)
}

// wantStats checks each task's counts of enqueued, done, failed, dead and cancelled, and of its wait and run times.
func (n *node) wantStats(want ...string) {
	n.T.Helper()
	var got []string
	for _, t := range n.stats(nil).Tasks {
		got = append(got, fmt.Sprint(t.Task, " ", t.Enqueued, t.Done, t.Failed, t.Dead, t.Cancelled, t.Wait.Count, t.Run.Count))
	}
	if diff := cmp.Diff(want, got); diff != "" {
		n.T.Fatal(diff)
	}
}

func (n *node) streamReport(q engine.ReportQuery) engine.StreamReport {
	n.T.Helper()
	q.Stream = "S"
	report, err := n.Server.Report(n.T.Context(), 1, q)
	if err != nil {
		n.T.Fatal(err)
	}
	return report.Streams[0]
}

// runFor lets a worker hold all ready jobs for a while, and then send a reply.
func (n *node) runFor(d time.Duration, reply string) {
	jobs := n.Fetch(100)
	pass(d)
	for _, job := range jobs {
		n.Ack(job.Reply, reply)
	}
}

func TestStatsCountEachOutcomeOnce(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.Replan(func() { n.Publish("s.ok", "", "x") })
		pass(4 * time.Second)
		job := n.WantJobs(1)[0]
		pass(time.Second)
		n.Replan(func() { n.Ack(job.Reply, "+ACK") })
		n.Ack(job.Reply, "+ACK")

		n.PublishJob("s.bad")
		n.runFor(time.Second, "+SNOOZE 0s")
		n.runFor(time.Second, "-NAK")
		n.runFor(time.Minute, "+WPI") // its lease expires
		n.runFor(time.Second, "-NAK")
		n.PublishJob("s.term")
		n.runFor(time.Second, "+TERM")
		must[jsapi.JobInfoResponse](n, "JOB.CANCEL.S", m{"seq": n.PublishJob("s.unwanted").Seq})

		want := []string{"bad 1 0 3 1 0 4 2", "ok 1 1 0 0 0 1 1", "term 1 0 1 1 0 1 1", "unwanted 1 0 0 0 1 0 0"}
		n.wantStats(want...)
		if ok := n.stats(m{"task": "ok"}).Total; ok.Wait.P50.Round(2*time.Second) != 4*time.Second ||
			ok.Run.P99.Round(time.Second) != time.Second {
			t.Errorf("%+v", ok)
		}
		if got := n.streamReport(engine.ReportQuery{Totals: true}).Totals.Tasks["bad"]; got.Failed != 3 || got.Run.Seconds != 2 {
			t.Errorf("totals %+v", got)
		}
		n.Replan(func() { pass(statsSaved) })
		n.FailOver()
		n.wantStats(want...)
		if got := n.streamReport(engine.ReportQuery{}).LastHour; got != (stats.Counts{Done: 1, Failed: 4, Dead: 2}) {
			t.Errorf("last hour %+v", got)
		}
	})
}

func TestStatsCountATermWithoutDeadLettersAsDead(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", nil)
		n.PublishJob("s.a")
		n.runFor(time.Second, "+TERM")
		n.wantStats("a 1 0 1 1 0 1 1")
	})
}

func TestStatsShowThePast(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		run := func(subject string, d time.Duration) {
			n.Burst(10, func(int) (string, string) { return subject, "" })
			n.runFor(d, "+ACK")
		}
		run("s.steady", time.Second)
		run("s.slowing", time.Second)
		pass(stats.SlotLength)
		n.PublishJob("s.stuck", jsapi.HdrJobDelay, "10m")
		pass(4 * stats.SlotLength)
		n.runFor(time.Second, "+ACK")
		pass(statsSaved)
		applied := n.Group.Applied()
		if pass(stats.SlotLength); n.Group.Applied() != applied {
			t.Error("an idle queue writes")
		}
		n.FailOver()
		run("s.steady", time.Second)
		run("s.slowing", 3*time.Second)

		got := n.stats(m{"since": "1s"}).Tasks
		if len(got) != 2 || !got[0].Slower || got[1].Slower || got[1].EarlierRun.Count != 10 {
			t.Errorf("%+v", got)
		}
		var depths []jsapi.JobCounts
		series := n.stats(m{"since": "30m", "series": true}).Series
		for _, point := range series {
			depths = append(depths, point.Depth)
		}
		if diff := cmp.Diff([]jsapi.JobCounts{{}, {Delayed: 1}, {Delayed: 1}, {Ready: 1}, {Ready: 1}, {}, {}}, depths); diff != "" {
			t.Fatal(diff)
		}
		if series[0].Done != 20 || series[5].Wait.P50.Round(5*time.Minute) != 10*time.Minute || series[6].Done != 20 {
			t.Errorf("%+v", series)
		}
	})
}

func TestStatsAreSavedBeforeATermEndsAsPlanned(t *testing.T) {
	t.Parallel()
	cfg := Config{AwaitSuccessor: func(context.Context, uint32, uint64, bool) error { return nil }}
	withHistory(t, cfg, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.a")
		if err := n.Server.Transfer(t.Context(), 1, func(context.Context) error { n.EndTerm(); return nil }); err != nil {
			t.Fatal(err)
		}
		n.Lead()
		n.PublishJob("s.a")
		n.Server.Settle(t.Context())
		n.FailOver()
		n.wantStats("a 2 0 0 0 0 0 0")
	})
}

func TestRejectedPublishesLeaveATrace(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, m{"allow_atomic": true}, func(t *testing.T, n *node) {
		if notes := must[jsapi.StreamInfoResponse](n, "STREAM.INFO.S", nil).Holdfast; notes != nil {
			t.Errorf("notes of a new queue: %+v", notes)
		}
		bad := []string{jsapi.HdrJobPriority, "10"}
		n.Replan(func() { n.Enqueue("s.many", "id", "", ingresstest.Lines(bad...), ingresstest.Lines(bad...)) })
		n.Atomically(nil, bad)
		n.Hub.Client.Inject(Msg{Subject: "s.silent", Header: []byte(header(bad...))})
		wait()
		for range 2 {
			got, notes := n.stats(nil), must[jsapi.StreamInfoResponse](n, "STREAM.INFO.S", nil).Holdfast
			if last := got.LastRejection; got.Rejected != 5 || notes.RejectedPublishes != 5 || *notes.LastRejection != *last ||
				last.Subject != "s.silent" || !strings.Contains(last.Error, "use a number from 0 to 9") {
				t.Fatalf("%d rejected, the last %+v; %+v", got.Rejected, last, notes)
			}
			pass(statsSaved)
			n.FailOver()
		}
	})
}

func TestPublishesThatOverflowTheEngineCountAsRejected(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{QueueBytes: 16 << 10}, nil, func(t *testing.T, n *node) {
		n.Burst(500, func(int) (string, string) { return "s.a", "" })
		if got := n.stats(nil); got.Rejected == 0 || got.Rejected+got.Total.Enqueued != 500 {
			t.Errorf("%d rejected, %d enqueued", got.Rejected, got.Total.Enqueued)
		}
	})
}

func TestStatsRequestsAreChecked(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		for _, since := range []string{"25h", "0s", "-1h", "night"} {
			n.WantError(n.sendJobCall("STATS", `{"since":"`+since+`"}`), jsapi.CodeBadRequest, "up to 24h")
		}
		for _, verb := range []string{"STATS", "WORKERS"} {
			n.WantError(n.Send("$JS.API.JOB."+verb+".H", "", ""), jsapi.CodeBadRequest, "not a job queue")
		}
	})
}

func TestWorkersAreListedWithTheirJobs(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.Burst(26, func(int) (string, string) { return "s.a", "" })
		if !n.ConsumerInfo("W").NoWorker() {
			t.Error("the consumer has a worker")
		}
		n.Fetch(25)
		n.Pull("W", `{"batch":4,"holdfast_worker":"w1"}`)
		n.Pull("W", `{"batch":2,"holdfast_worker":"w2"}`)
		got := must[jsapi.JobWorkersResponse](n, "JOB.WORKERS.S", nil).Workers
		if len(got) != 3 || got[0].Name != "" || got[0].Running != 25 || len(got[0].Jobs) != 20 || n.ConsumerInfo("W").NoWorker() {
			t.Fatalf("%+v", got)
		}
		lease := jsapi.JobLease{Seq: 26, Task: "a", Started: time.Now(), Attempts: 1}
		if diff := cmp.Diff([]jsapi.JobWorker{
			{Name: "w1", Consumer: "W", Free: 3, Running: 1, Jobs: []jsapi.JobLease{lease}}, {Name: "w2", Consumer: "W", Free: 2},
		}, got[1:], cmp.Comparer(func(a, b time.Time) bool { return a.Sub(b).Abs() < time.Millisecond })); diff != "" {
			t.Error(diff)
		}
	})
}
