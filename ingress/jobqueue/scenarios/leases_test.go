package scenarios_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func TestWhatFollowsAJobWaitsUntilItHasStopped(t *testing.T) {
	t.Parallel()
	timeout := []string{jsapi.HdrJobTimeout, "1s"}
	call := func(subject, body string) func(*node) { return func(n *node) { n.Call(subject, body) } }
	for name, tc := range map[string]struct {
		headers []string
		stop    func(*node)
		told    string
		next    uint64
	}{
		"timeout":      {timeout, nil, jsapi.ReplyErrLeaseLost, 1},
		"last attempt": {append(timeout, jsapi.HdrJobMaxAttempts, "1"), nil, jsapi.ReplyErrLeaseLost, 2},
		"cancel":       {timeout, call("JOB.CANCEL.S", `{"seq":1}`), jsapi.ReplyErrLeaseLost, 2},
		"expiry":       {[]string{jsapi.HdrTTL, "1s"}, nil, jsapi.ReplyErrCancelled, 2},
		"purge":        {nil, call("STREAM.PURGE.S", ""), jsapi.ReplyErrCancelled, 2},
		"replacement":  {[]string{jsapi.HdrJobUnique, "u"}, nil, "", 2},
	} {
		for _, stops := range []bool{true, false} {
			t.Run(fmt.Sprint(name, " ", stops), func(t *testing.T) {
				t.Parallel()
				withHistory(t, Config{}, m{"allow_msg_ttl": true}, func(_ *testing.T, n *node) {
					n.CreateConsumer("W", m{"ack_wait": 3 * time.Second, "metadata": m{jsapi.MetaRetryMax: "0s"}})
					n.PublishJob("s.a", append([]string{jsapi.HdrJobKey, "k"}, tc.headers...)...)
					job := n.WantJobs(1)[0]
					if tc.stop != nil {
						tc.stop(n)
					}
					n.PublishJob("s.a", replacing(jsapi.HdrJobKey, "k")...)
					n.FailOver()
					for range 6 {
						pass(2 * time.Second)
						n.confirm(job, "+WPI", tc.told)
						n.WantJobs()
					}
					if stops {
						n.confirm(job, "-NAK", "")
					} else {
						pass(3*time.Second + time.Millisecond)
					}
					n.WantJobs(tc.next)
				})
			})
		}
	}
}

func TestAnyReplyButAnAckFailsAnAttemptThatHasTimedOut(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.a", jsapi.HdrJobTimeout, "1s", jsapi.HdrJobMaxAttempts, "5")
		n.PublishJob("s.b", hdrBatch, "children", jsapi.HdrJobDelay, "1h")
		for _, tc := range [][2]string{
			{"-NAK stopped", ""},
			{"+TERM", jsapi.ReplyErrLeaseLost},
			{"+SNOOZE 1h", jsapi.ReplyErrLeaseLost},
			{"+WAIT children", jsapi.ReplyErrLeaseLost},
			{"+ACK", ""},
		} {
			job := n.WantJobs(1)[0]
			pass(2 * time.Second)
			n.replyWith(job, tc[0], tc[1], jsapi.HdrJobProgress, "next step")
		}
		got := n.wantRecords("1 done")[0]
		if fmt.Sprint(errorsOf(&got)) != "[timeout stopped timeout timeout timeout]" || got.Attempts != 5 || got.Progress != "" {
			t.Errorf("record %+v", got)
		}
	})
}

// withRunningJobs runs a test on a job queue and on a plain stream. Its consumer W has an ack wait of 5 s and has just
// delivered the messages 1 and 2.
func withRunningJobs(t *testing.T, cfg Config, f func(t *testing.T, n *node, running []sent)) {
	for _, kind := range []string{"job queue", "plain stream"} {
		t.Run(kind, func(t *testing.T) {
			inWorld(t, cfg, func(t *testing.T, n *node) {
				settings := m{"ack_wait": 5 * time.Second}
				if kind == "job queue" {
					n.CreateJobQueue(nil, nil)
					settings["metadata"] = m{jsapi.MetaRetryBase: "0s"}
				} else {
					n.CreateStream(nil)
				}
				n.CreateConsumer("W", settings)
				n.PublishJob("s.a")
				n.PublishJob("s.a")
				f(t, n, n.WantJobs(1, 2))
			})
		})
	}
}

func (n *node) withoutLeader(d time.Duration) {
	n.EndTerm()
	pass(d)
	n.Lead()
}

func TestLeasesOutlastOutages(t *testing.T) {
	t.Parallel()
	const length = 4 * time.Second
	for name, outage := range map[string]func(n *node){
		"no leader": func(n *node) { n.withoutLeader(length) },
		"long restart, then another leader": func(n *node) {
			n.withoutLeader(5 * time.Minute)
			n.WantJobs()
			n.withoutLeader(time.Second)
		},
		"leader lease lost": func(n *node) {
			n.Term.Set(func() { n.Term.Lease = false })
			pass(length)
			n.Term.Set(func() { n.Term.Lease = true })
		},
		"disk stall": func(n *node) {
			n.Term.Hold()
			n.Send("$JS.API.CONSUMER.PAUSE.S.W", "", "")
			pass(length)
			n.Term.Release()
		},
		"slow rebuild": func(n *node) {
			n.Replan(func() {
				n.Send("$JS.API.CONSUMER.PAUSE.S.W", "", "")
				pass(length)
			})
		},
		"paused process": func(n *node) {
			resume := n.Stall()
			pass(length)
			resume()
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withRunningJobs(t, Config{}, func(_ *testing.T, n *node, running []sent) {
				pass(3 * time.Second)
				outage(n)
				pass(1700 * time.Millisecond)
				n.WantJobs()
				n.confirm(running[0], "+WPI", "")
				pass(3301 * time.Millisecond)
				n.WantJobs(2) // its worker is dead
			})
		})
	}
}

func TestLeasesOutlastAnUplinkOutage(t *testing.T) {
	t.Parallel()
	var down atomic.Bool
	withRunningJobs(t, Config{Detached: func(string) bool { return down.Load() }}, func(_ *testing.T, n *node, _ []sent) {
		down.Store(true)
		pass(8 * time.Second)
		down.Store(false)
		n.WithStream(func(st engineStream) { st.Consumers().ExtendWindowsAfterOutage() })
		pass(4900 * time.Millisecond)
		n.WantJobs()
		pass(101 * time.Millisecond)
		n.WantJobs(1, 2)
	})
}

func TestRepeatedFailoversDoNotHoldTheJobOfADeadWorker(t *testing.T) {
	t.Parallel()
	withRunningJobs(t, Config{}, func(t *testing.T, n *node, running []sent) {
		limit := 12 * time.Minute
		if n.ConsumerInfo("W").Holdfast != nil {
			limit = 30 * time.Second
		}
		for began := time.Now(); time.Since(began) < limit; pass(2 * time.Second) {
			n.withoutLeader(limit / 15)
			n.confirm(running[0], "+WPI", "")
			if got := n.Seqs(n.Fetch(2)); len(got) > 0 {
				if fmt.Sprint(got) != "[2]" {
					t.Errorf("redelivered %v, want only the message of the dead worker", got)
				}
				return
			}
		}
		t.Errorf("the message is still held after %v", limit)
	})
}

func TestAShortStallProlongsALeaseOnlyByItsLength(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", m{"ack_wait": time.Hour, "metadata": m{jsapi.MetaRetryBase: "0s"}})
		n.PublishJob("s.a")
		n.WantJobs(1)
		pass(59 * time.Minute)
		n.Term.Hold()
		n.Publish("s.a", header(jsapi.HdrJobDelay, "1h"), "x")
		pass(2 * time.Second)
		n.Term.Release()
		pass(59 * time.Second)
		n.WantJobs()
		pass(1001 * time.Millisecond)
		n.WantJobs(1)
	})
}

func TestALateAckRemovesItsDeadLetter(t *testing.T) {
	t.Parallel()
	withDeadPair(t, Config{}, func(t *testing.T, n deadPair) {
		n.setTarget("CREATE", nil)
		n.fail(200)
		late, unconfirmed := sent{Reply: n.take("s.a", "", "late")}, n.take("s.a", "", "unconfirmed")
		termed, denied := sent{Reply: n.take("s.a", "", "termed")}, sent{Reply: n.take("s.a", "", "denied")}
		n.confirm(termed, "+TERM", "")
		pass(31 * time.Second)
		n.wantPayloads("D", numbers(0, 200)+" termed late unconfirmed denied")
		n.newLeader()
		n.confirm(late, "+ACK", "")
		n.confirm(late, "+ACK", "")
		n.Term.Hold()
		n.Ack(unconfirmed, "")
		n.Term.Reject(record.ErrRefused)
		n.Term.Release()
		n.confirm(termed, "+ACK", "-ERR lease lost")
		n.setTarget("UPDATE", m{"deny_delete": true})
		n.confirm(denied, "+ACK", "-ERR lease lost")
		n.wantPayloads("D", numbers(0, 200)+" termed denied")
		if got := n.ConsumerInfo("C").Holdfast.Warnings; len(got) != 1 || !strings.HasPrefix(got[0], "2 jobs were") {
			t.Errorf("warnings %q", got)
		}
	})
}

func TestLeasesThatExpireInAPrefetchBufferAreReported(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", nil)
		warnings := func() []string {
			return must[struct{ Holdfast struct{ Warnings []string } }](n, "CONSUMER.INFO.S.W", nil).Holdfast.Warnings
		}
		n.Burst(3, func(int) (string, string) { return "s.a", "" })
		prefetched := n.WantJobs(1, 2, 3)
		n.confirm(prefetched[0], "", "")
		n.confirm(prefetched[0], "", "")
		pass(32 * time.Second)
		if got := warnings(); got != nil {
			t.Errorf("warnings %q for a repeated ack and a dead worker", got)
		}
		n.Fetch(1)
		n.confirm(prefetched[1], "", "")
		n.confirm(prefetched[2], "", "")
		if got := warnings(); len(got) != 1 || !strings.HasPrefix(got[0], "2 jobs were") || !strings.Contains(got[0], "PullMaxMessages(1)") {
			t.Errorf("warnings %q", got)
		}
		pass(15 * time.Minute)
		if got := warnings(); got != nil {
			t.Errorf("warnings %q long after the last late ack", got)
		}
	})
}

func TestALowerRetryMaxAppliesToWaitingRetries(t *testing.T) {
	t.Parallel()
	const count = 3 * jobs.MaxStep
	for name, update := range map[string]func(n *node, request func()){
		"undisturbed": func(_ *node, request func()) { request() },
		"rebuilt":     (*node).Replan,
		"failed over": func(n *node, request func()) {
			n.Term.Hold()
			request()
			n.Term.Commit()
			n.FailOver()
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(_ *testing.T, n *node) {
				n.CreateJobQueue(nil, nil)
				n.CreateConsumer("W", m{"metadata": m{jsapi.MetaRetryBase: "1h"}})
				n.Burst(count+1, func(int) (string, string) { return "s.a", "" })
				n.PublishJob("s.a", jsapi.HdrJobDelay, "1h")
				running := n.Fetch(count + 1)
				for _, job := range running[1:] {
					n.Ack(job.Reply, "-NAK")
				}
				n.Ack(running[0].Reply, "-NAK 1h")
				update(n, func() {
					n.Send("$JS.API.CONSUMER.DURABLE.CREATE.S.W", "", `{"stream_name":"S","config":{"durable_name":"W",`+
						`"ack_policy":"explicit","metadata":{"holdfast.retry_max":"1s"}}}`)
				})
				n.ConsumerInfo("W")
				pass(2 * time.Second)
				n.WantCounts(jsapi.JobCounts{Ready: count, Delayed: 2})
			})
		})
	}
}

func TestAJobWithAKeyGetsAnotherMinuteToStop(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.a", jsapi.HdrJobKey, "k", jsapi.HdrJobTimeout, "1s", jsapi.HdrJobMaxAttempts, "1")
		n.PublishJob("s.a", jsapi.HdrJobKey, "k")
		job := n.WantJobs(1)[0]
		for range 90 {
			pass(time.Second)
			n.Ack(job.Reply, "+WPI")
		}
		n.WantJobs()
		pass(2 * time.Second)
		n.WantJobs(2)
	})
}
