package scenarios_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const year = 365 * 24 * time.Hour

// wantDueAt checks that the jobs run within a second of a true time, and not before, although the leader changes.
func (n *node) wantDueAt(at time.Time, seqs ...uint64) []sent {
	n.T.Helper()
	n.WantJobs()
	pass(time.Until(at) - time.Second)
	n.FailOver()
	n.WantJobs()
	pass(2 * time.Second)
	jobs := n.Fetch(len(seqs) + 1)
	if got := slices.Sorted(slices.Values(n.Seqs(jobs))); !slices.Equal(got, seqs) {
		n.T.Fatalf("got the jobs %v, want %v", got, seqs)
	}
	return jobs
}

func (n *node) finishAll(jobs []sent) {
	for _, job := range jobs {
		n.confirm(job, "", "")
	}
}

// startWaits starts five waits of a length: a snooze, a nak, a wait for a signal, a moved job and a delay.
func (n *node) startWaits(length time.Duration) {
	for _, reply := range []string{"+SNOOZE %v", `-NAK {"delay":%d}`, "+SIGNAL approval %v"} {
		seq := n.PublishJob("s.a").Seq
		n.confirm(n.WantJobs(seq)[0], fmt.Sprintf(reply, length), "")
	}
	n.jobCall("RUN", m{"seq": n.PublishJob("s.a").Seq, "delay": length.String()})
	n.PublishJob("s.a", jsapi.HdrJobDelay, length.String())
}

func TestWaitsKeepTheirLengthWhenTheClockCatchesUp(t *testing.T) {
	t.Parallel()
	for _, behind := range []time.Duration{8 * time.Second, time.Hour} {
		withHistory(t, Config{}, m{"allow_msg_ttl": true}, func(t *testing.T, n *node) {
			t.Log("behind by", behind)
			n.SkewClock(-behind)
			pass(behind) // so that the clock does not go back
			start := time.Now()
			n.startWaits(40 * time.Minute)
			setTime := n.PublishJob("s.a", jsapi.HdrJobDeliverAt, start.Add(20*time.Minute).Format(time.RFC3339)).Seq
			n.PublishJob("s.a", jsapi.HdrJobDelay, "forever", jsapi.HdrTTL, "50m")
			pass(10 * time.Minute)
			n.Group.Clock.CatchUp()
			n.finishAll(n.wantDueAt(start.Add(20*time.Minute), setTime))
			n.finishAll(n.wantDueAt(start.Add(40*time.Minute), 1, 2, 3, 4, 5))
			pass(9 * time.Minute)
			n.WantMessages(1, "before its TTL")
			pass(time.Minute)
			n.WantMessages(0, "after its TTL")
		})
	}
}

func TestAJumpEndsNoLeaseAndNoDuplicateWindow(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.SkewClock(-time.Hour)
		pass(time.Hour)
		n.PublishJob("s.a", jsapi.HdrJobTimeout, "1m", jsapi.HdrMsgID, "once")
		job := n.WantJobs(1)[0]
		pass(10 * time.Second)
		n.Group.Clock.CatchUp()
		pass(5 * time.Second)
		n.WantJobs()
		n.confirm(job, "+WPI", "")
		n.FailOver()
		n.confirm(job, "+WPI", "")
		if !n.PublishJob("s.a", jsapi.HdrMsgID, "once").Duplicate {
			t.Error("the message ID was forgotten")
		}
		pass(31 * time.Second)
		n.WantJobs(1)
	})
}

func TestASignalEndsAWaitThatAJumpHasPassed(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.SkewClock(-time.Hour)
		pass(time.Hour)
		n.PublishJob("s.a")
		n.confirm(n.WantJobs(1)[0], "+SIGNAL approval 40m", "")
		n.Group.Clock.CatchUp()
		n.wantHeld(1, jsapi.JobDelayed, jsapi.HeldByTime)
		n.Reply(n.sendSignal(1, "approval", "yes"))
		n.WantJobs(1)
	})
}

// awaitAsAWorker awaits a signal until 40 minutes after the first line of the journal.
func (n *node) awaitAsAWorker(job sent) (answer string) {
	saved, _, _ := strings.Cut(n.wantAnswer(job, "+READ 0", "+LINES\n"), "\t")
	began, _ := strconv.ParseInt(saved, 10, 64)
	wait := fmt.Sprintf(`{"name":"a","signals":["ok"],"until":%d}`, began+(40*time.Minute).Milliseconds())
	return n.wantAnswer(job, awaiting(wait), "")
}

func TestAWorkflowsDeadlineKeepsItsLength(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.SkewClock(-time.Hour)
		pass(time.Hour)
		n.PublishJob("s.a")
		n.PublishJob("s.a")
		jobs := n.wantWorkflows(1, 2)
		n.confirm(jobs[0], appending(0, "", "approval")+awaiting(`{"name":"a","signals":["ok"],"timeout":2400000}`), "")
		saved, _ := strconv.ParseInt(n.wantAnswer(jobs[1], appending(0, "", "approval"), "+SAVED "), 10, 64)
		pass(10 * time.Second)
		n.Group.Clock.CatchUp()
		// The second run still has the time from before the jump.
		n.confirm(jobs[1], awaiting(fmt.Sprintf(`{"name":"a","signals":["ok"],"until":%d}`, saved+2400000)), "")
		if answer := n.awaitAsAWorker(n.wantWorkflows(1)[0]); answer != "" {
			t.Fatalf("the wait has ended early: %s", answer)
		}
		pass(40*time.Minute - 11*time.Second)
		n.wantWorkflows()
		pass(2 * time.Second)
		for _, job := range n.wantWorkflows(1, 2) {
			if answer := n.awaitAsAWorker(job); !strings.Contains(answer, `"timeout"`) {
				t.Errorf("the wait has not ended: %q", answer)
			}
		}
	})
}

func TestABootAheadDeletesNothingEarlyAndDowntimeCounts(t *testing.T) {
	t.Parallel()
	var paused atomic.Bool
	cfg := Config{AgesTrusted: func(uint32) bool { return !paused.Load() }}
	withHistory(t, cfg, m{"allow_msg_ttl": true, "max_age": 3 * time.Hour}, func(_ *testing.T, n *node) {
		start := time.Now()
		n.startWaits(2 * time.Hour)
		for _, ttl := range []string{"4m", "40m", "9h"} {
			n.PublishJob("s.a", jsapi.HdrJobDelay, "forever", jsapi.HdrTTL, ttl)
		}
		pass(time.Second)
		paused.Store(true)
		n.Reboot(5*time.Minute, time.Hour)
		pass(5 * time.Second)
		n.Group.Clock.NoticeOvershoot()
		pass(10 * time.Minute)
		paused.Store(false)
		pass(2 * time.Second)
		n.WantMessages(7, "after the pause")
		pass(time.Until(start.Add(40*time.Minute - time.Second)))
		n.FailOver()
		n.WantMessages(7, "before the second TTL")
		pass(2 * time.Second)
		n.WantMessages(6, "after the second TTL")
		n.Group.Clock.Rewind()
		n.finishAll(n.wantDueAt(start.Add(2*time.Hour), 1, 2, 3, 4, 5))
		pass(time.Until(start.Add(3*time.Hour - time.Second)))
		n.WantMessages(1, "before max_age")
		pass(2 * time.Second)
		n.WantMessages(0, "after max_age")
	})
}

func TestRewindingMakesSetTimesRightAndKeepsWaits(t *testing.T) {
	t.Parallel()
	for _, ahead := range []time.Duration{8 * time.Second, time.Hour, year} {
		withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
			t.Log("ahead by", ahead)
			n.SkewClock(ahead)
			start := time.Now()
			at := start.Add(20 * time.Minute).UTC()
			n.startWaits(40 * time.Minute)
			n.PublishJob("s.a", jsapi.HdrJobDeliverAt, at.Format(time.RFC3339), jsapi.HdrJobKey, "k")
			n.PublishJob("s.a", jsapi.HdrJobDeliverAt, at.Format(time.RFC3339), jsapi.HdrJobKey, "other")
			n.Group.Clock.Rewind()
			n.PublishJob("s.a", jsapi.HdrJobDeliverAt, at.Format(time.RFC3339))
			n.jobCall("RUN", m{"seq": n.PublishJob("s.a").Seq, "at": at})
			n.changeSchedule(everyMinute(m{"pattern": "@at " + at.Format(time.RFC3339)}))
			for seq := uint64(6); seq <= 10; seq++ {
				if due := n.jobCall("INFO", m{"seq": seq}).Due; !due.Equal(at) {
					t.Errorf("job %d is due at %v, want %v", seq, due, at)
				}
			}
			n.jobCall("RUN", m{"seq": 7})
			n.finishAll(n.WantJobs(7))
			n.finishAll(n.wantDueAt(at, 6, 8, 9, 11))
			n.finishAll(n.wantDueAt(start.Add(40*time.Minute), 1, 2, 3, 4, 5))
		})
	}
}

// firings lets time pass, and returns the true times of day at which jobs ran, each with its Nats-Schedule-Next.
func (n *node) firings(length time.Duration) (all []string) {
	for end := time.Now().Add(length); time.Now().Before(end); {
		pass(5 * time.Minute)
		if time.Now().Minute()%20 == 5 {
			n.FailOver()
		}
		for _, job := range n.Fetch(9) {
			next, _ := jsapi.HeaderGet([]byte(job.Header), jsapi.HdrScheduleNext)
			all = append(all, time.Now().UTC().Format("15:04")+">"+string(next[11:16]))
			n.confirm(job, "", "")
		}
	}
	return all
}

func TestRewindingMakesCronRightAndRepeatsNoFiring(t *testing.T) {
	t.Parallel()
	// Virtual time begins at midnight. The clock goes ahead at 00:01, and is rewound at 00:16.
	for _, c := range []struct {
		name, pattern string
		ahead         time.Duration
		// legacy leaves no record of the boot, and late creates the schedule after it.
		legacy, late  bool
		before, after string
	}{
		{name: "daily", pattern: "30 1 * * *", ahead: time.Hour, after: "01:31>01:30"},
		{name: "fired by the boot", pattern: "30 0 * * *", ahead: time.Hour, before: "00:06>00:30"},
		{name: "fired while ahead", pattern: "10 1 * * *", ahead: time.Hour, before: "00:11>01:10"},
		{name: "fired by 0.5.0", pattern: "10 1 * * *", ahead: time.Hour, legacy: true, before: "00:11>01:10"},
		{name: "created while ahead", pattern: "30 0 * * *", ahead: time.Hour, legacy: true, late: true, after: "00:31>00:30"},
		{
			name: "frequent", pattern: "*/25,0 * * * *", ahead: 69 * time.Minute, before: "00:06>01:25 00:16>01:50",
			after: "00:51>01:00 01:01>01:50 01:51>02:00 02:01>02:25",
		},
		{
			name: "a year ahead in 0.5.0", pattern: "0 * * * *", ahead: year, legacy: true, before: "00:06>01:00",
			after: "01:01>02:00 02:01>03:00",
		},
	} {
		withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
			create := func() { n.changeSchedule(everyMinute(m{"pattern": c.pattern, "overlap": true})) }
			if !c.late {
				create()
			}
			pass(time.Minute)
			if c.legacy {
				n.SkewClock(c.ahead)
			} else {
				n.Reboot(0, c.ahead)
			}
			if c.late {
				create()
			}
			before := strings.Join(n.firings(15*time.Minute), " ")
			n.Group.Clock.Rewind()
			if after := strings.Join(n.firings(2*time.Hour), " "); before != c.before || after != c.after {
				t.Errorf("%s: fired %q and then %q, want %q and %q", c.name, before, after, c.before, c.after)
			}
		})
	}
}

func TestAPauseAndAnIntervalFollowTheirClocks(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.SkewClock(-time.Hour)
		pass(time.Hour)
		start := time.Now()
		n.changeSchedule(everyMinute(m{"pattern": "@every 40m"}))
		pass(10 * time.Minute)
		n.Group.Clock.CatchUp()
		n.finishAll(n.wantDueAt(start.Add(40*time.Minute), 2))
		n.changeSchedule(scheduleAction(jsapi.ScheduleDelete))

		n.SkewClock(time.Hour)
		n.Group.Clock.Rewind()
		until := time.Now().Add(time.Minute)
		must[jsapi.PauseResponse](n, "CONSUMER.PAUSE.S.W", m{"pause_until": until})
		n.wantDueAt(until, n.PublishJob("s.a").Seq)
	})
}
