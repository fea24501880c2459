package scenarios_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const hdrHeld = "X-Holdfast-Held"

// holdRun runs a job, and ends that run as held.
func (n *node) holdRun(seq uint64, kv ...string) {
	n.T.Helper()
	n.replyWith(n.wantSupported(seq)[0], "-NAK Busy: 429\nstack", "", append(kv, hdrHeld, "true")...)
}

func TestAHeldRunUsesNoAttemptAndKeepsItsError(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.a", jsapi.HdrJobMaxAttempts, "1")
		for range 45 {
			pass(5 * time.Minute)
			n.holdRun(1, jsapi.HdrJobRetryAfter, "1s")
		}
		n.FailOver()
		info := n.jobCall("INFO", m{"seq": 1})
		if info.Attempts != 0 || info.HeldRuns != 45 || !info.Retrying() || errorsOf(info)[0] != "nak Busy: 429\nstack" {
			t.Fatalf("the job is %+v", info)
		}
		if page := must[jsapi.JobListResponse](n, "JOB.LIST.S", m{"view": "retrying"}); len(page.Jobs) != 1 {
			t.Errorf("%d jobs are listed as retrying", len(page.Jobs))
		}
		pass(5 * time.Minute)
		n.confirm(n.WantJobs(1)[0], "+ACK", "")
		if got := n.wantRecords("1 done")[0]; got.Attempts != 1 {
			t.Errorf("the record is %+v", got)
		}
	})
}

func TestTheDelayOfHeldRunsDoublesUpToFiveMinutes(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.a")
		for _, run := range []struct{ delay, shortest, longest int }{
			{10, 10, 10}, {10, 10, 20}, {10, 20, 40}, {1, 4, 8}, {10, 80, 160}, {10, 160, 300}, {3600, 3600, 3600}, {10, 300, 300},
		} {
			n.holdRun(1, jsapi.HdrJobRetryAfter, fmt.Sprint(run.delay, "s"))
			left := time.Until(n.jobCall("INFO", m{"seq": 1}).Due)
			if seconds := int(left.Round(time.Second).Seconds()); seconds < run.shortest || seconds > run.longest {
				t.Fatalf("the job waits for %v, want %+v", left, run)
			}
			pass(left)
		}
	})
}

// Without the random part of the wait, these jobs return in ever rarer waves, and need more than four minutes.
func TestABacklogGetsThroughAnUpstreamWithFourCallsASecond(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.publishBacklog(100)
		for range 150 {
			for i, job := range n.Fetch(50) {
				if i < 4 {
					n.Ack(job.Reply, "+ACK")
				} else {
					n.replyWith(job, "-NAK 1s", "", hdrHeld, "true")
				}
			}
			pass(time.Second)
		}
		n.WantMessages(0, "after 150 s")
	})
}

func TestAJobThatIsAlwaysTurnedAwayLetsTheOthersRun(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.busy", jsapi.HdrJobPriority, "9")
		n.publishBacklog(300)
		for range 1200 { // one slot, for 12 s
			for _, job := range n.Fetch(1) {
				if job.Subject == "s.busy" {
					n.replyWith(job, "-NAK 1s", "", hdrHeld, "true", "X-Holdfast-Hold", "queue 1s")
				} else {
					n.Ack(job.Reply, "+ACK")
				}
			}
			pass(10 * time.Millisecond)
		}
		n.WantMessages(1, "after 12 s")
	})
}

func TestHeldRunsWithoutADelayBackOff(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.a", jsapi.HdrJobBackoff, "1s,10s")
		for _, seconds := range []int{1, 2, 4, 8, 10, 10} {
			n.holdRun(1)
			longest := time.Duration(seconds) * time.Second
			left := time.Until(n.jobCall("INFO", m{"seq": 1}).Due)
			if left < longest/2 || left > longest+time.Millisecond {
				t.Fatalf("the job waits for %v, want up to %v", left, longest)
			}
			pass(left)
		}
	})
}

func TestAJobDiesAfterThreeDaysAndAsManyHeldRunsAsAttempts(t *testing.T) {
	t.Parallel()
	const days = jobs.MaxHeldTime
	for name, pauses := range map[string][]time.Duration{
		"the time ends last":  {0, 0, 0, days - time.Second, time.Second},
		"the count ends last": {days, days},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
				n.declareUndo(nil)
				n.PublishJob("s.trip")
				n.holdRun(1)
				for _, pause := range pauses {
					n.FailOver()
					pass(pause)
					n.holdRun(1)
				}
				const text = "Busy: 429 (the job has been held for 3 days)"
				if got := n.wantRecords("1 dead")[0]; got.Reason != jsapi.JobReasonNak {
					t.Errorf("the record is %+v", got)
				}
				if r := failureOf(n.wantSupported(2)[0]); r.Error != text+"\nstack" {
					t.Errorf("the failure is %+v", r)
				}
				if letter := string((deadPair{n}).messages("D")[0].Header); !strings.Contains(letter, text) {
					t.Errorf("the letter has the headers %q", letter)
				}
			})
		})
	}
}

func TestHeldRunsCountAgainAfterTheJobHasMovedOn(t *testing.T) {
	t.Parallel()
	for reply, want := range map[string]uint64{
		"+SNOOZE 1s": 0, appending(0, `,"progress":true`, "step") + "+SNOOZE 0s": 0, "+SNOOZE 0s": 1, "-NAK": 1,
	} {
		withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
			n.PublishJob("s.a")
			n.holdRun(1)
			n.confirm(n.wantSupported(1)[0], reply, "")
			if got := n.jobCall("INFO", m{"seq": 1}).HeldRuns; got != want {
				t.Errorf("after %q, the job has %d held runs", reply, got)
			}
		})
	}
}

func TestAHeldRunThatHasTimedOutUsesAnAttempt(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.a", jsapi.HdrJobTimeout, "1s", jsapi.HdrJobMaxAttempts, "1")
		job := n.WantJobs(1)[0]
		pass(2 * time.Second)
		n.replyWith(job, "-NAK busy", "", hdrHeld, "true")
		if got := n.wantRecords("1 dead")[0]; fmt.Sprint(errorsOf(&got)) != "[timeout busy]" {
			t.Errorf("the record is %+v", got)
		}
	})
}
