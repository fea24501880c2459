package scenarios_test

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// failFirstFiring gives the schedule's first job, which has the sequence 2, a failed attempt before each of a number of
// further firings. It returns the time of the first firing.
func (n *node) failFirstFiring(firings int) time.Time {
	n.T.Helper()
	first := n.changeSchedule(everyMinute(nil)).Next[0]
	pass(time.Minute + time.Second)
	for range firings {
		n.finishJobs("-NAK the database is down", 2)
		n.Replan(func() { pass(time.Minute) })
	}
	return first
}

func (n *node) createRetryingQueue(settings m) {
	n.CreateJobQueue(settings, nil)
	n.CreateConsumer("W", m{"ack_wait": time.Hour, "metadata": m{jsapi.MetaRetryBase: "1000h", jsapi.MetaRetryMax: "1000h"}})
}

// wantLate checks the numbers of the schedule's late and skipped firings, and the age that the metric reports.
func (n *node) wantLate(late int, skipped uint64) jsapi.JobInfo {
	n.T.Helper()
	got := must[jsapi.JobListResponse](n, "JOB.LIST.S", m{"state": "schedule"}).Jobs[0]
	if len(got.Late) != late || got.Skipped != skipped {
		n.T.Fatalf("listed %+v, want %d late and %d skipped firings", got, late, skipped)
	}
	var age time.Duration
	if late > 0 {
		age = time.Since(got.Late[0])
	}
	report, err := n.Server.Report(n.T.Context(), 1, engine.ReportQuery{Stream: "S", Totals: true})
	if err != nil || report.Streams[0].Totals.OldestLateFiring != age {
		n.T.Fatalf("reported %+v, %v, want the age %v", report.Streams[0].Totals, err, age)
	}
	return got
}

// finishFiring expects exactly one job to be ready, which has the time of a firing.
func (n *node) finishFiring(at time.Time) {
	n.T.Helper()
	pass(time.Millisecond)
	ready := n.Fetch(10)
	if len(ready) != 1 {
		n.T.Fatalf("%d jobs are ready, want that of %v", len(ready), at)
	}
	n.wantScheduledAt(ready[0], at)
	n.confirm(ready[0], "", "")
}

func TestLateFiringsRunInOrderOnceTheFailingJobHasEnded(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*node){
		"done":      func(n *node) { n.finishJobs("", 2) },
		"dead":      func(n *node) { n.finishJobs("+TERM", 2) },
		"cancelled": func(n *node) { n.jobCall("CANCEL", m{"seq": 2}) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, n *node) {
				n.createRetryingQueue(nil)
				first := n.failFirstFiring(12)
				n.FailOver()
				if got := n.wantLate(10, 2); !strings.Contains(got.SkipReason, "10 firings were late") {
					t.Errorf("the reason is %q", got.SkipReason)
				}
				end(n)
				for i := range 10 {
					if i == 3 {
						n.FailOver()
					}
					n.finishFiring(first.Add(time.Duration(i+1) * time.Minute))
				}
				n.WantJobs()
				n.wantLate(0, 2)
				pass(time.Minute)
				n.finishFiring(first.Add(13 * time.Minute))
			})
		})
	}
}

func TestAFiringIsLateWhileARetryRunsOrWaitsForItsWorkersDelay(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.createRetryingQueue(nil)
		n.failFirstFiring(0)
		job := n.Fetch(1)[0]
		pass(time.Minute)
		n.wantLate(0, 1) // the first attempt is only slow
		n.confirm(job, "-NAK 90s", "")
		pass(2 * time.Minute)
		n.wantLate(2, 1)
		n.WantJobs(2)
		pass(time.Minute)
		n.wantLate(3, 1)
	})
}

func TestAFiringIsLateOnlyForAWorkflowThatHasFailed(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		first := n.failFirstFiring(0)
		n.confirm(n.wantWorkflows(2)[0], appending(0, "", "sleeping")+awaiting(`{"name":"nap","timeout":90000}`), "")
		pass(90 * time.Second)
		n.wantLate(0, 1)
		n.confirm(n.wantWorkflows(2)[0], awaiting(`{"name":"a","timeout":3600000,"retry":true}`), "")
		pass(30 * time.Second)
		n.wantLate(1, 1)
		n.confirm(n.wantWorkflows(2)[0], "+ACK", "")
		pass(time.Millisecond)
		n.wantScheduledAt(n.wantWorkflows(3)[0], first.Add(2*time.Minute))
	})
}

func TestLateFiringsOutlastAPauseAndAFullQueue(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.createRetryingQueue(m{"max_msgs": 2, "discard": "new"})
		first := n.failFirstFiring(2)
		n.changeSchedule(scheduleAction(jsapi.SchedulePause))
		n.finishJobs("", 2)
		pass(time.Hour)
		n.WantJobs()
		n.wantLate(2, 0)

		other := n.PublishJob("s.b").Seq
		n.changeSchedule(scheduleAction(jsapi.ScheduleResume))
		pass(10 * time.Second)
		n.finishJobs("", other)
		n.Replan(func() { pass(5 * time.Second) })
		n.finishFiring(first.Add(time.Minute))
		n.finishFiring(first.Add(2 * time.Minute))
		n.wantLate(0, 0)
	})
}

func TestRemovingTheJobOrTheScheduleStartsNoLateFiring(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		remove  func(*node)
		skipped uint64
	}{
		"a purge": {func(n *node) { must[jsapi.PurgeResponse](n, "STREAM.PURGE.S", m{"filter": "s.a"}) }, 2},
		"a bulk cancel": {func(n *node) {
			must[jsapi.JobBulkResponse](n, "JOB.BULK.S", m{"action": "cancel", "seqs": []int{2}})
		}, 0}, // its removal keeps them
		"a permanent cancel": {func(n *node) { n.removeJobs(jsapi.BulkCancel, nil, m{"permanent": true}) }, 2},
		"an erasure":         {func(n *node) { n.jobCall("ERASE", m{"seq": 2}) }, 2},
		"a full purge": {func(n *node) {
			must[jsapi.PurgeResponse](n, "STREAM.PURGE.S", m{})
			n.changeSchedule(everyMinute(nil))
		}, 0},
		"a delete of the schedule": {func(n *node) {
			n.changeSchedule(scheduleAction(jsapi.ScheduleDelete))
			n.changeSchedule(everyMinute(nil))
			n.finishJobs("", 2)
		}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(_ *testing.T, n *node) {
				n.createRetryingQueue(nil)
				n.failFirstFiring(2)
				c.remove(n)
				pass(10 * time.Second)
				n.WantJobs()
				n.wantLate(0, c.skipped)
			})
		})
	}
}

func TestTheFiringsOfADowntimeAreSkippedExceptTheFirst(t *testing.T) {
	t.Parallel()
	for _, pattern := range []string{"@every 1m", "* * * * *"} {
		inWorld(t, Config{}, func(_ *testing.T, n *node) {
			n.createRetryingQueue(nil)
			var skipped uint64
			for _, missed := range []uint64{0, 3, 1000} {
				next := n.changeSchedule(everyMinute(m{"pattern": pattern})).Next[0]
				n.EndTerm()
				pass(time.Until(next) + time.Duration(missed)*time.Minute + 20*time.Second)
				n.Lead()
				pass(time.Second)
				n.finishFiring(next)
				skipped += missed
				n.wantLate(0, skipped)
			}
		})
	}
}

func TestNoFiringIsLateBelowFeatureLevel17(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{FeatureLevel: func() int { return 16 }}, func(_ *testing.T, n *node) {
		n.createRetryingQueue(nil)
		n.failFirstFiring(2)
		n.wantLate(0, 2)
	})
}

func TestASearchOfAHistorySelectsTheJobsOfSchedules(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.failFirstFiring(0)
		n.PublishJob("s.a")
		n.finishJobs("", 2, 3)
		history := must[jsapi.StreamInfoResponse](n, "STREAM.INFO.S", m{}).Config.History()
		if got := must[jsapi.JobSearchResponse](n, "JOB.SEARCH."+history, m{"firings": true}); len(got.Seqs) != 1 {
			t.Errorf("found %+v, want one record", got)
		}
	})
}

func TestFrequentFiringsDoNotShortenTheLifeOfAFailingJob(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", m{"max_deliver": 4, "metadata": m{jsapi.MetaRetryBase: "10m", jsapi.MetaRetryMax: "1h"}})
		n.failFirstFiring(0)
		for minute := range 10 + 20 + 40 { // the three backoffs
			n.finishJobs("-NAK the database is down", 2)
			if minute == 35 {
				n.FailOver()
			}
			pass(time.Minute)
			if info := n.latest(2); info.State != jsapi.JobReady || info.Attempts == 0 {
				t.Fatalf("after %d minutes, the job is %+v", minute+1, info)
			}
		}
		n.finishJobs("-NAK the database is down", 2)
		if info := n.latest(2); info.State != jsapi.JobDead || info.Attempts != 4 {
			t.Errorf("after its backoffs, the job is %+v", info)
		}
	})
}
