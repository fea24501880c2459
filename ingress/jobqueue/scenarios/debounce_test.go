package scenarios_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func replacing(kv ...string) []string {
	return append(kv, jsapi.HdrJobUnique, "u", jsapi.HdrJobReplace, "true")
}

func TestOnlyTheLastReplacingPublishRuns(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(m{"max_msgs": 1, "max_msgs_per_subject": 1, "discard": "new", "discard_new_per_subject": true}, nil)
		n.CreateConsumer("W", nil)
		publish := func() {
			n.Burst(100, func(int) (string, string) { return "s.a", header(replacing(jsapi.HdrJobDelay, "2s")...) })
		}
		for round := range 10 {
			switch round {
			case 3:
				n.Replan(publish)
			case 6:
				n.FailOver()
				fallthrough
			default:
				publish()
			}
			pass(1900 * time.Millisecond)
			n.WantJobs()
			n.WantCounts(jsapi.JobCounts{Delayed: 1})
		}
		pass(101 * time.Millisecond)
		n.confirm(n.WantJobs(1000)[0], "+ACK", "")
		n.wantJobRows(1)
	})
}

func TestReplacingARunningJobGivesOneMoreRun(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.a", jsapi.HdrJobUnique, "u", jsapi.HdrJobKey, "k")
		first := n.WantJobs(1)[0]
		n.PublishJob("s.a", replacing(jsapi.HdrJobKey, "k")...)
		n.PublishJob("s.a", replacing(jsapi.HdrJobKey, "k", jsapi.HdrJobID, "third")...)
		if got := n.wantRecords("2 cancelled")[0]; got.Reason != jsapi.JobReasonReplaced {
			t.Errorf("the replaced job has the reason %q", got.Reason)
		}
		n.WantJobs()
		n.confirm(first, "+ACK", "")
		for _, kv := range [][]string{{jsapi.HdrJobUnique, "u"}, replacing(jsapi.HdrJobID, "third")} {
			if ack := n.PublishJob("s.a", kv...); ack.Seq != 3 || !ack.Duplicate {
				t.Errorf("%v: %+v, want a duplicate of job 3", kv, ack)
			}
		}
		n.confirm(n.WantJobs(3)[0], "+ACK", "")
		n.wantRecords("2 cancelled", "1 done", "3 done")
	})
}

func TestAJobThatWasReplacedWhileItRanDoesNotRunAgain(t *testing.T) {
	t.Parallel()
	reply := func(body string) func(*node, sent) { return func(n *node, job sent) { n.confirm(job, body, "") } }
	expire := func(*node, sent) { pass(2 * time.Minute) }
	for name, tc := range map[string]struct {
		headers []string
		fail    func(*node, sent)
	}{
		"nak": {fail: reply("-NAK failed")}, "term": {fail: reply("+TERM")}, "snooze": {fail: reply("+SNOOZE 0s")},
		"wait": {fail: reply("+WAIT signal")}, "expiry": {fail: expire},
		"timeout":      {[]string{jsapi.HdrJobTimeout, "1s"}, expire},
		"last attempt": {[]string{jsapi.HdrJobMaxAttempts, "1"}, reply("-NAK")},
		"new consumer": {fail: func(n *node, _ sent) { n.recreateConsumer() }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
				n.PublishJob("s.a", replacing(append(tc.headers, hdrBatch, "old")...)...)
				n.PublishJob("s.b", hdrBatch, "signal")
				both := n.WantJobs(1, 2)
				n.confirm(both[1], "+ACK", "")
				n.PublishJob("s.a", replacing()...)
				n.finishJobs("+ACK", 3)
				n.FailOver()
				tc.fail(n, both[0])
				n.wantRedriven(0, 0)
				n.WantCounts(jsapi.JobCounts{})
				if got := n.wantRecords("2 done", "3 done", "1 cancelled")[2]; got.Reason != jsapi.JobReasonReplaced {
					t.Errorf("record %+v", got)
				}
				n.wantBatch("old", 0, 0, 1)
				n.wantBatchesForgotten()
			})
		})
	}
}

func TestARejectedPublishReplacesNothing(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateJobQueue(m{"max_bytes": 2000, "discard": "new"}, nil)
		n.PublishJob("s.a", replacing()...)
		n.WantError(n.Publish("s.a", header(replacing()...), strings.Repeat("x", 2000)), jsapi.CodeStreamStoreFailed, "bytes")
		n.WantError(n.Publish("s.a", header(jsapi.HdrJobReplace, "true"), ""), jsapi.CodeBadRequest, "needs Holdfast-Unique")
		n.WantError(n.Publish("s.a", header(jsapi.HdrJobUnique, "u", jsapi.HdrJobReplace, "false"), ""), jsapi.CodeBadRequest, "use true")
		n.CreateConsumer("W", nil)
		n.WantJobs(1)
	})
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateJobQueue(m{"deny_delete": true}, nil)
		n.WantError(n.Publish("s.a", header(replacing()...), ""), jsapi.CodeBadRequest, "deny_delete")
	})
}

func TestEachTenantGetsItsOwnRate(t *testing.T) {
	t.Parallel()
	const tenants, each = 100, 105
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, m{jsapi.MetaTenantToken: "2"})
		n.CreateConsumer("W", m{"max_ack_pending": tenants * each, "metadata": m{jsapi.MetaTenantRate: "10/1s"}})
		for range each {
			n.Burst(tenants, func(i int) (string, string) { return fmt.Sprintf("s.t%d", i), "" })
		}
		var got [tenants]int
		for range 2 {
			inbox := n.Pull("W", `{"batch":10000}`)
			pass(5 * time.Second)
			n.FailOver()
			for _, seq := range n.Seqs(n.Deliveries(inbox)) {
				got[(seq-1)%tenants]++
			}
		}
		for tenant, count := range got {
			if count < 95 || count > 100 {
				t.Errorf("tenant %d got %d jobs in 10 s, want 95 to 100", tenant, count)
			}
		}
	})
}

func TestRaisingTheTenantRateServesAWaitingPull(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", m{"metadata": m{jsapi.MetaTenantRate: "1/d"}})
		for _, tenant := range []string{"a", "a", "b"} {
			n.PublishJob("s.a", jsapi.HdrJobTenant, tenant)
		}
		for _, job := range n.WantJobs(1, 3) {
			n.confirm(job, "+ACK", "")
		}
		pass(time.Minute)
		n.wantHeld(2, jsapi.JobReady, jsapi.HeldByTenantRate)
		inbox := n.Pull("W", `{"batch":1}`)
		n.CreateConsumer("W", m{"metadata": m{jsapi.MetaTenantRate: "1/1s"}})
		pass(time.Second)
		got := n.Deliveries(inbox)
		if len(got) != 1 {
			t.Fatalf("%d jobs after the rate was raised, want 1", len(got))
		}
		n.confirm(got[0], "+ACK", "")
		pass(time.Minute)
		n.wantJobRows(1)
	})
}

func TestTenantRateIsValidated(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		for rate, want := range map[string]string{"0/1s": "count/period", "10": "count/period"} {
			body := fmt.Sprintf(`{"stream_name":"S","config":{"durable_name":"W","ack_policy":"explicit","metadata":{%q:%q}}}`,
				jsapi.MetaTenantRate, rate)
			n.WantError(n.Send("$JS.API.CONSUMER.CREATE.S.W", "", body), jsapi.CodeStreamInvalidConfig, want)
		}
	})
}

const finishing = `,"on_replace":"finish"`

func TestAReplacedWorkflowWithTheOptionFinishes(t *testing.T) {
	t.Parallel()
	sleep := awaiting(`{"name":"nap","timeout":60000}`)
	for name, play := range map[string]func(n *node, job sent, replace func()){
		"while it sleeps": func(n *node, job sent, replace func()) {
			n.confirm(job, appending(0, finishing, "reserve")+sleep, "")
			n.FailOver()
			n.Replan(replace)
		},
		"between its steps": func(n *node, job sent, replace func()) {
			n.wantAnswer(job, appending(0, finishing, "reserve"), "+SAVED")
			replace()
			n.confirm(job, sleep, "")
		},
		"during its first step": func(n *node, job sent, replace func()) {
			replace()
			n.wantAnswer(job, appending(0, finishing, "reserve"), "+SAVED")
			n.FailOver()
			n.confirm(job, "-NAK 1m", "")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
				n.PublishJob("s.a", replacing()...)
				play(n, n.wantWorkflows(1)[0], func() { n.Burst(1, debouncedForAnHour) })
				n.Burst(1, debouncedForAnHour) // it replaces job 2, which has saved nothing
				pass(61 * time.Second)
				resumed := n.wantWorkflows(1)[0]
				n.wantJournal(resumed, "reserve")
				n.confirm(resumed, "+ACK", "")
				n.Burst(1, debouncedForAnHour) // the end of job 1 has not freed the name of job 3
				pass(time.Hour + time.Second)
				n.confirm(n.wantWorkflows(4)[0], "+ACK", "")
				n.wantRecords("2 cancelled", "1 done", "3 cancelled", "4 done")
			})
		})
	}
}

func debouncedForAnHour(int) (subject, block string) {
	return "s.a", header(replacing(jsapi.HdrJobDelay, "1h")...)
}

func TestAReplacedWorkflowWithoutTheOptionOrAnEntryIsCancelled(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		for i, saves := range []string{appending(0, "", "reserve"), appending(0, finishing)} {
			n.PublishJob("s.a", replacing()...)
			n.confirm(n.wantWorkflows(uint64(i + 1))[0], saves+"+SNOOZE 1h", "")
		}
		n.PublishJob("s.a", replacing()...)
		n.wantRecords("1 cancelled", "2 cancelled")
		n.wantAnswer(n.wantWorkflows(3)[0], appending(0, `,"on_replace":"keep"`, "x"), "-ERR bad journal")
	})
}

func TestAFinishingWorkflowIsRedrivenBesideItsReplacement(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.a", replacing(jsapi.HdrJobMaxDelay, "1h")...)
		n.confirm(n.wantWorkflows(1)[0], appending(0, finishing, "reserve")+"+TERM", "")
		n.Burst(1, debouncedForAnHour)
		deadPair{n}.wantRedriven(n.Send(redriveS, "", `{"restart":true}`), 0, 1, 0)
		deadPair{n}.wantRedriven(n.Send(redriveS, "", ""), 1, 0, 0)
		n.Burst(1, debouncedForAnHour)
		resumed := n.wantWorkflows(3)[0]
		n.wantJournal(resumed, "reserve", redriveEntry)
		n.confirm(resumed, "+ACK", "")
		n.wantRecords("1 dead", "2 cancelled", "3 done")
	})
}
