package scenarios_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const pullAhead = `"batch":10,"expires":10000000000,"holdfast_ahead":true`

func (n *node) publishBacklog(count int, headers ...string) {
	for range count {
		n.PublishJob("s.a", headers...)
	}
}

// wantAhead pulls ten jobs ahead. If it gets fewer, the pull must have ended at once.
func (n *node) wantAhead(process string, want int) []sent {
	n.T.Helper()
	inbox := n.pullAs(process, pullAhead)
	got := n.Deliveries(inbox)
	if len(got) != want {
		n.T.Fatalf("%d jobs were leased ahead, want %d", len(got), want)
	}
	if waiting := n.ConsumerInfo("W").NumWaiting; waiting != 0 {
		n.T.Fatalf("%d pulls still wait", waiting)
	}
	return got
}

func TestALeaseThatIsAheadUsesNoAttemptUnlessItWasRenewed(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.publishBacklog(40, jsapi.HdrJobMaxAttempts, "2")
		held := n.wantAhead("killed", 10)
		n.confirm(held[0], "+WPI", "")
		pass(time.Minute)
		for seq := 1; seq <= 10; seq++ {
			want := uint64(0)
			if seq == 1 {
				want = 1
			}
			info := n.jobCall("INFO", m{"seq": seq})
			if info.Attempts != want || strings.Contains(info.Errors[0].Text, "may not have started") != (want == 0) {
				t.Errorf("job %d is %+v", seq, info)
			}
		}
	})
}

func TestAJobThatMustNotWaitEndsAPullAhead(t *testing.T) {
	t.Parallel()
	for _, header := range [][]string{{jsapi.HdrJobMaxAttempts, "1"}, {jsapi.HdrJobTimeout, "9s"}} {
		withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
			n.publishBacklog(3, jsapi.HdrJobTimeout, "10s")
			n.PublishJob("s.a", header...)
			n.publishBacklog(40)
			n.wantAhead("quick", 3)
			n.wantAhead("quick", 0)
			n.wantJobsAs("quick", 4, 5, 6, 7, 8, 9, 10, 11, 12, 13)
			n.wantAhead("quick", 10)
		})
	}
}

func TestJobsAreLeasedAheadOnlyFromADeepBacklogWithoutLimits(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		backlog  int
		consumer m
		want     int
	}{
		"deep":            {40, nil, 10},
		"becomes shallow": {18, nil, 3},
		"empty":           {0, nil, 0},
		"max_ack_pending": {40, m{"max_ack_pending": 500}, 0},
		"nearly that":     {40, m{"max_ack_pending": 504}, 4},
		"rate":            {40, m{"metadata": m{jsapi.MetaRate: "1000/1s"}}, 0},
		"tenant rate":     {40, m{"metadata": m{jsapi.MetaTenantRate: "1000/1s"}}, 0},
		"tenant limit":    {40, m{"metadata": m{jsapi.MetaTenantMaxRunning: "100"}}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(_ *testing.T, n *node) {
				n.CreateJobQueue(nil, nil)
				n.CreateConsumer("W", tc.consumer)
				n.publishBacklog(tc.backlog)
				n.wantAhead("quick", tc.want)
			})
		})
	}
}

func TestHeldJobsThatGoBackKeepTheirOrder(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.publishBacklog(40)
		held := n.wantAhead("slow", 10)
		for _, job := range held {
			n.replyWith(job, "+SNOOZE 0s", "", "X-Holdfast-Unstarted", "true")
		}
		if again := n.wantAhead("idle", 10); !slices.Equal(n.Seqs(again), n.Seqs(held)) {
			t.Errorf("the idle worker got the jobs %v", n.Seqs(again))
		}
	})
}
