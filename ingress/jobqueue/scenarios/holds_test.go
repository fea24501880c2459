package scenarios_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/declare"
)

const hdrHold = "X-Holdfast-Hold"

func (n *node) publishFor(tenants ...string) {
	for _, tenant := range tenants {
		n.PublishJob("s.a", jsapi.HdrJobTenant, tenant)
	}
}

func (n *node) wantRunnable(want uint64) {
	n.T.Helper()
	if got := *n.ConsumerInfo("W").Runnable; got != want {
		n.T.Fatalf("%d jobs are runnable, want %d", got, want)
	}
}

func (n *node) wantNoHolds() {
	n.T.Helper()
	if holds := n.ConsumerInfo("W").Holds; holds != nil {
		n.T.Fatalf("the consumer has the holds %+v", holds)
	}
}

func TestAnyReplyHoldsItsTenantThroughALeaderChange(t *testing.T) {
	t.Parallel()
	const suspension = `+JOURNAL {"at":0,"count":1}` + "\nfailed\n" + `+AWAIT {"suspend":true,"waits":[{"name":"w","timeout":60000}]}`
	for _, reply := range []string{"-NAK 1m", "+SNOOZE 1m", "+TERM", "+ACK", suspension} {
		withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
			n.publishFor("acme", "acme")
			job, end := n.Fetch(1)[0], time.Now().Add(6*time.Second)
			n.Replan(func() { n.Send(job.Reply, header(hdrHold, "tenant 6s"), reply) })
			if info := n.ConsumerInfo("W"); info.NoWorker() || info.Holds == nil || info.Holds.Tenants[0].Tenant != "acme" {
				t.Fatalf("after %q: %+v", reply, info)
			}
			n.PublishJob("s.a", jsapi.HdrJobTenant, "acme", jsapi.HdrJobDelay, "2s")
			n.PublishJob("s.a", jsapi.HdrJobTenant, "acme", jsapi.HdrJobPriority, "9")
			n.PublishJob("s.a", jsapi.HdrJobTenant, "other", jsapi.HdrJobDelay, "1h")
			n.publishFor("other")
			n.wantRunnable(1)
			n.FailOver()
			n.wantRunnable(1)
			n.wantJobsOf("W", 6)
			if info := n.wantHeld(2, jsapi.JobReady, jsapi.HeldByHold); info.HeldUntil.Sub(end).Abs() > time.Second {
				t.Errorf("held until %v, want %v", info.HeldUntil, end)
			}
			pull := n.Pull("W", `{"batch":9}`)
			pass(time.Until(end) - time.Millisecond)
			n.WantNoReply(pull, "during the hold")
			pass(time.Second)
			if got := n.Seqs(n.Deliveries(pull)); !slices.Equal(got, []uint64{4, 2, 3}) {
				t.Errorf("after the hold, got the jobs %v", got)
			}
			n.wantNoHolds()
		})
	}
}

func TestAHoldLastsAtMostAnHourAndIsNeverShortened(t *testing.T) {
	t.Parallel()
	for _, scope := range []string{"queue", "tenant"} {
		inWorld(t, Config{}, func(t *testing.T, n *node) {
			n.CreateJobQueue(nil, nil)
			n.CreateConsumer("W", nil)
			n.PublishJob("s.a")
			job := n.Fetch(1)[0]
			n.replyWith(job, "+WPI", "", hdrHold, scope+" 2d")
			n.replyWith(job, "+ACK", "", hdrHold, scope+" 1s")
			n.Call("STREAM.PURGE.S", "")
			n.PublishJob("s.a")
			pass(59 * time.Minute)
			n.wantRunnable(0)
			n.wantJobsOf("W")
			pass(61 * time.Second)
			if rows := n.recount().indexes["W"].rows[rowHold]; len(rows) > 0 {
				t.Errorf("an ended hold has left %v", rows)
			}
			n.wantJobsOf("W", 2)
		})
	}
}

func TestOnlyAnAcceptedReplyWithTheLeaseHolds(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		job := n.startJob()
		reject := func(hold, body, want string) {
			t.Helper()
			if got := n.Reply(n.Send(job.Reply, header(hdrHold, hold), body)).Body; !strings.HasPrefix(got, want) {
				t.Errorf("%q with the hold %q got %q, want %q", body, hold, got, want)
			}
			n.wantNoHolds()
		}
		for _, hold := range []string{"", "tenant", "key 1s", "queue -1s", "queue soon"} {
			reject(hold, "-NAK", "-ERR bad hold")
		}
		reject("queue 1m", `+JOURNAL {"at":5,"count":1}`+"\nstep\n-NAK", "-ERR bad journal")
		n.confirm(job, "-NAK", "")
		reject("queue 1m", "+WPI", jsapi.ReplyErrLeaseLost)
	})
}

func TestLiftedHoldsServeTheWaitingPulls(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		verb, body string
		jobs       int
	}{
		{"JOB.CONFIGURE.S", `{"paused":false}`, 2},
		{"CONSUMER.PAUSE.S.W", ``, 2},
		{"JOB.CONFIGURE.S", `{"lift_hold":"b"}`, 1},
		{"JOB.CONFIGURE.S", `{"lift_hold":"c","consumer":{"max_deliver":7}}`, 0},
		{"JOB.DECLARE.S", `{}`, 0},
	} {
		withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
			n.publishFor("a", "b")
			for _, job := range n.Fetch(2) {
				n.replyWith(job, "+SNOOZE 0s", "", hdrHold, "tenant 1h")
			}
			pull := n.Pull("W", `{"batch":9}`)
			n.Call(tc.verb, tc.body)
			pass(10 * time.Millisecond)
			if got := len(n.Deliveries(pull)); got != tc.jobs {
				t.Errorf("%+v: got %d jobs", tc, got)
			}
		})
	}
}

func TestABurstStartsAtOnceAndIsNotRenewedByALeaderChange(t *testing.T) {
	t.Parallel()
	for rate, burst := range map[string]string{jsapi.MetaRate: jsapi.MetaBurst, jsapi.MetaTenantRate: jsapi.MetaTenantBurst} {
		withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
			configure := func(changes m) []string {
				return must[declare.Response](n, "JOB.CONFIGURE.S", m{"consumer": changes}).Warnings
			}
			configure(m{rate: "100/1h", burst: "5", "ack_wait": time.Hour})
			n.Call("JOB.DECLARE.S", "{}")
			n.publishFor(slices.Repeat([]string{"acme"}, 20)...)
			n.wantRunnable(5)
			first := n.wantJobsOf("W", 1, 2, 3, 4, 5)[0]
			n.FailOver()
			n.wantJobsOf("W")
			n.replyWith(first, "+SNOOZE 1h", "", "X-Holdfast-Unstarted", "true")
			pass(time.Second)
			n.wantJobsOf("W", 6)
			pass(75 * time.Second)
			n.wantJobsOf("W", 7, 8)
			configure(m{rate: "1/s"})
			pass(time.Minute)
			n.wantJobsOf("W", 9, 10, 11, 12, 13)

			n.wantChangesRejected(`{"consumer":{"`+burst+`":"10001"}}`, "1 to 10000")
			warnings := configure(m{rate: nil})
			if len(warnings) != 1 || !slices.Equal(warnings, n.ConsumerInfo("W").Holdfast.Warnings) {
				t.Errorf("a burst without its rate got the warnings %q", warnings)
			}
		})
	}
}
