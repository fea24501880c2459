package scenarios_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/ingress/jobs/journal"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// wantWithVersions pulls as a worker whose code has these versions.
func (n *node) wantWithVersions(versions string, want ...uint64) []sent {
	n.T.Helper()
	got := n.Deliveries(n.Pull("W", `{"batch":100,"no_wait":true,"holdfast_workflows":true,"holdfast_versions":{`+versions+`}}`))
	if !slices.Equal(n.Seqs(got), want) {
		n.T.Fatalf("code with the versions %s got the jobs %v, want %v", versions, n.Seqs(got), want)
	}
	return got
}

func (n *node) wantVersion(job sent, want string) {
	n.T.Helper()
	if got, _ := jsapi.HeaderGet([]byte(job.Header), "Holdfast-Journal-Version"); string(got) != want {
		n.T.Fatalf("delivered the version %q, want %q", got, want)
	}
}

// awaitJob opens a long pull of a named worker, and returns its inbox.
func (n *node) awaitJob(worker, versions string, batch int) string {
	return n.Pull("W", fmt.Sprintf(`{"batch":%d,"expires":%d,"holdfast_workflows":true,"holdfast_worker":%q,`+
		`"holdfast_process":%d,"holdfast_versions":{%s}}`, batch, time.Hour, worker, worker[0], versions))
}

func (n *node) returnUnreadable(job sent, why string) {
	n.T.Helper()
	headers := header("X-Holdfast-Unstarted", "true", "X-Holdfast-Unreadable", why)
	if got := n.Reply(n.Send(job.Reply, headers, "+SNOOZE 15s")).Body; got != "" {
		n.T.Fatalf("the snooze got %q", got)
	}
}

func TestAJobReachesOnlyCodeOfItsVersion(t *testing.T) {
	t.Parallel()
	disturbed(t, func(t *testing.T, n *node, disturb func()) {
		n.PublishJob("s.trip")
		n.declareUndo(nil)
		job := n.wantWorkflows(1)[0]
		n.wantVersion(job, "")
		n.confirm(job, appending(0, `,"version":2`, "charge")+"+SNOOZE 0s", "")
		disturb()
		for _, versions := range []string{``, `"trip":1`, `"a":9,"strip":9,"trip.x":9`} {
			n.wantWithVersions(versions)
			info := n.wantHeld(1, jsapi.JobDelayed, jsapi.HeldByVersion)
			if info.Version != 2 || info.Attempts != 0 || !strings.Contains(info.PutOff, `version 2 or higher of "trip"`) {
				t.Fatalf("info %+v", info)
			}
			pass(journal.MaxPutOff)
		}
		n.WantJobs()
		pass(journal.MaxPutOff)

		job = n.wantWithVersions(`"a":1,"trip":3`, 1)[0]
		n.wantVersion(job, "2")
		if info := n.wantHeld(1, jsapi.JobRunning, ""); info.PutOff != "" {
			t.Fatalf("a running job is put off: %s", info.PutOff)
		}
		n.confirm(job, appending(1, `,"version":3`, "ship")+"+RESTART {}\nx", "")
		job = n.wantWithVersions(`"trip":3`, 1)[0]
		n.wantVersion(job, "2")
		n.confirm(job, `+RESTART {"version":3}`, "")
		job = n.wantWithVersions(`"trip":3`, 1)[0]
		n.wantVersion(job, "3")

		n.confirm(job, "+TERM", "")
		disturb()
		n.wantWithVersions(`"trip":2`)
		n.wantHeld(2, jsapi.JobDelayed, jsapi.HeldByVersion)
		pass(journal.MaxPutOff)
		undo := n.wantWithVersions(`"trip":3`, 2)[0]
		if failureOf(undo).Version != 3 || n.records()[0].Version != 3 {
			t.Fatalf("the failure is %+v, and the record %+v", failureOf(undo), n.records()[0])
		}
		n.confirm(undo, "+ACK", "")
		n.wantRedrive(m{"force": true}, 1, jsapi.RedriveSkips{})
		n.wantWithVersions(`"trip":2`)
		n.jobCall("RUN", m{"seq": 3})
		n.confirm(n.wantWithVersions(`"trip":3`, 3)[0], "+DONE {}", "")
		n.wantJobRows(2) // the consumer's state and the declaration
	})
}

func TestOlderJournalsAndCheckpointsKeepVersionZero(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.trip")
		n.PublishJob("s.trip")
		old := n.wantWorkflows(1, 2)
		n.confirm(old[0], appending(0, "", "a")+"+SNOOZE 0s", "")
		n.Reply(n.Send(old[1].Reply, header(saving("{}")...), "+SNOOZE 0s"))
		for i, job := range n.wantWithVersions(`"trip":2`, 1, 2) {
			n.confirm(job, appending(1-i, `,"version":2`, "b")+"+SNOOZE 0s", "")
		}
		for _, job := range n.wantWorkflows(1, 2) {
			n.wantVersion(job, "")
		}
	})
}

func TestAnotherServiceRunsAFailureJobOfAnyVersion(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.declareUndo(nil)
		must[jsapi.DeclareResponse](n, "JOB.DECLARE.S", m{"service": "U", "tasks": []string{"undo"}})
		n.PublishJob("s.trip")
		n.confirm(n.wantWorkflows(1)[0], appending(0, `,"version":2`, "a")+"+TERM", "")
		if got := n.Seqs(n.fetchSupported("U")); !slices.Equal(got, []uint64{2}) {
			t.Fatalf("the service got %v", got)
		}
	})
}

func TestOldAndNewCodeTogetherDelayNoJobMuch(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		const count, runTime = 40, 100 * time.Millisecond
		n.Burst(count, func(int) (string, string) { return "s.trip", "" })
		for _, job := range n.fetchWorkflows() {
			n.confirm(job, appending(0, `,"version":2`, "a")+"+SNOOZE 1s", "")
		}
		old := n.awaitJob("old", "", 100)
		pass(time.Second)
		n.PublishJob("s.plain")
		if got := n.Seqs(n.Deliveries(old)); !slices.Equal(got, []uint64{count + 1}) {
			t.Fatalf("the old worker got %v", got)
		}
		start := time.Now()
		for range count { // the only new worker has one slot
			inbox := n.awaitJob("new", `"trip":2`, 1)
			got := n.Deliveries(inbox)
			for ; len(got) == 0 && time.Since(start) < time.Minute; got = n.Deliveries(inbox) {
				pass(10 * time.Millisecond)
			}
			pass(runTime)
			n.confirm(got[0], "+DONE {}", "")
		}
		if took := time.Since(start); took > 2*count*runTime {
			t.Errorf("the jobs took %v", took)
		}
		if totals := n.streamReport(engine.ReportQuery{Totals: true}).Totals; totals.NoVersion != 0 {
			t.Errorf("a deploy counts as %d jobs without a worker", totals.NoVersion)
		}
	})
}

func TestANewJobDoesNotWaitUntilAllDueJobsArePutOff(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		const count = 20
		n.Burst(count+2, func(int) (string, string) { return "s.trip", "" })
		for _, job := range n.Fetch(count) {
			n.confirm(job, appending(0, `,"version":2`, "a")+"+SNOOZE 0s", "")
		}
		if got := n.Seqs(n.Deliveries(n.awaitJob("old", "", 2))); !slices.Equal(got, []uint64{count + 1, count + 2}) {
			t.Fatalf("the old worker got %v", got)
		}
		n.WantCounts(jsapi.JobCounts{Running: 2, Delayed: 2, Ready: count - 2})
	})
}

func TestARolledBackVersionIsCountedAndContinuesSoon(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.trip")
		n.confirm(n.wantWorkflows(1)[0], appending(0, `,"version":2`, "a")+"+SNOOZE 0s", "")
		old := n.awaitJob("old", `"trip":1`, 1)
		pass(10 * time.Minute)
		if got := n.streamReport(engine.ReportQuery{Totals: true}).Totals.NoVersion; got < 30 || got > 100 {
			t.Errorf("the job was put off %d times", got)
		}
		fixed := n.awaitJob("new", `"trip":2`, 1)
		pass(journal.MaxPutOff)
		if len(n.Deliveries(old)) != 0 || len(n.Deliveries(fixed)) != 1 {
			t.Error("the job has not reached the new worker")
		}
	})
}

func TestAnUnreadableJobIsPutOffUntilItsTTL(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, m{"allow_msg_ttl": true}, func(t *testing.T, n *node) {
		n.PublishJob("s.trip", jsapi.HdrTTL, "10m", jsapi.HdrJobMaxAttempts, "1")
		n.confirm(n.wantWorkflows(1)[0], appending(0, "", "a")+"+SNOOZE 0s", "")
		const rounds, why = 12, `step "charge": the field amount is missing`
		for round := range rounds {
			n.returnUnreadable(n.wantWorkflows(1)[0], why)
			info := n.wantHeld(1, jsapi.JobDelayed, jsapi.HeldByUnreadable)
			delay := time.Until(info.Due)
			startsTooLong := round == 0 && delay > time.Second
			endsTooShort := round == rounds-1 && delay < 3*time.Second
			if info.PutOff != why || info.Attempts != 0 || len(info.Errors) > 0 || delay > journal.MaxPutOff ||
				startsTooLong || endsTooShort {
				t.Fatalf("round %d has the delay %v: %+v", round, delay, info)
			}
			pass(delay)
		}
		if got := n.streamReport(engine.ReportQuery{Totals: true}).Totals.Unreadable; got != rounds {
			t.Errorf("counted %d", got)
		}
		n.FailOver()
		if info := n.jobCall("INFO", m{"seq": 1}); info.PutOff != why {
			t.Errorf("after a leader change: %+v", info)
		}
		pass(10 * time.Minute)
		n.wantRecords("1 cancelled")
		n.wantJobRows(1)
	})
}

func TestAnUnreadableJobPrefersAnotherWorker(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.trip")
		n.confirm(n.wantWorkflows(1)[0], appending(0, "", "a")+"+SNOOZE 0s", "")
		bad := n.awaitJob("bad", "", 5)
		job := n.Deliveries(bad)[0]
		good := n.awaitJob("good", "", 1)
		n.returnUnreadable(job, "why")
		pass(time.Second)
		if len(n.Deliveries(good)) != 1 {
			t.Error("the job has returned to the worker that cannot read it")
		}
	})
}

func TestWorkflowOptionsAreValidated(t *testing.T) {
	t.Parallel()
	const bad = "-ERR bad journal: "
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.a")
		job := n.wantWorkflows(1)[0]
		n.wantAnswer(job, appending(0, `,"version":1000001`, "a"), bad+`invalid "version"`)
		n.wantAnswer(job, appending(0, `,"children":"stop"`, "a"), bad+`invalid "children"`)
		n.wantAnswer(job, `+RESTART {"version":-1}`, bad)
		n.wantAnswer(job, `+DONE {"on_unread":"drop"}`, bad+`invalid "on_unread"`)
		n.wantAnswer(job, "+RESULTS first b", bad)
		n.wantAnswer(job, "+RESULTS 0 b", jsapi.ReplyErrBadBatch)
		if got := n.Reply(n.Pull("W", `{"holdfast_versions":{"a":"2"}}`)); !strings.Contains(got.Header, " 400 ") {
			t.Errorf("a pull with a bad version got %+v", got)
		}
	})
}

func TestPutOffsGrowToTheSnoozeButNotBeyondAnHour(t *testing.T) {
	t.Parallel()
	for snooze, longest := range map[string]time.Duration{"0s": journal.MaxPutOff, "10m": 10 * time.Minute, "1d": time.Hour} {
		withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
			n.PublishJob("s.a")
			var delays []time.Duration
			for range 30 {
				n.replyWith(n.WantJobs(1)[0], "+SNOOZE "+snooze, "", "X-Holdfast-Unreadable", "use a workflow")
				delays = append(delays, time.Until(n.wantHeld(1, jsapi.JobDelayed, jsapi.HeldByUnreadable).Due))
				pass(delays[len(delays)-1])
			}
			if delays[0] > time.Second || slices.Max(delays) > longest || delays[len(delays)-1] < longest/2 {
				t.Errorf("a snooze of %s has the delays %v", snooze, delays)
			}
		})
	}
}

func TestAJobWhoseTaskIsUnknownSaysSo(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.sned")
		n.replyWith(n.WantJobs(1)[0], "+SNOOZE 15s", "", "X-Holdfast-Unstarted", "true")
		info := n.wantHeld(1, jsapi.JobDelayed, jsapi.HeldByNoHandler)
		if !strings.Contains(info.PutOff, `know the task "sned"`) {
			t.Errorf("it is put off, because %q", info.PutOff)
		}
		pass(15 * time.Second)
		n.replyWith(n.WantJobs(1)[0], "+SNOOZE 15s", "")
		n.wantHeld(1, jsapi.JobDelayed, jsapi.HeldByTime)
	})
}
