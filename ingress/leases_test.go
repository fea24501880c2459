package ingress

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// withRunningJobs runs a test on a job queue and on a plain stream. Its consumer W has an ack wait of 5 s and has just
// delivered the messages 1 and 2.
func withRunningJobs(t *testing.T, cfg Config, f func(t *testing.T, n *node, running []sent)) {
	for _, kind := range []string{"job queue", "plain stream"} {
		t.Run(kind, func(t *testing.T) {
			inWorld(t, cfg, func(t *testing.T, n *node) {
				settings := m{"ack_wait": 5 * time.Second}
				if kind == "job queue" {
					n.jobQueue(nil, nil)
					settings["metadata"] = m{jsapi.MetaRetryBase: "0s"}
				} else {
					n.stream(nil)
				}
				n.consumer("W", settings)
				n.job("s.a")
				n.job("s.a")
				f(t, n, n.wantJobs(1, 2))
			})
		})
	}
}

func (n *node) withoutLeader(d time.Duration) {
	n.endTerm()
	pass(d)
	n.lead()
}

func TestLeasesOutlastOutages(t *testing.T) {
	t.Parallel()
	const length = 4 * time.Second
	for name, outage := range map[string]func(n *node){
		"no leader": func(n *node) { n.withoutLeader(length) },
		"long restart, then another leader": func(n *node) {
			n.withoutLeader(5 * time.Minute)
			n.wantJobs()
			n.withoutLeader(time.Second)
		},
		"leader lease lost": func(n *node) {
			n.term.set(func() { n.term.lease = false })
			pass(length)
			n.term.set(func() { n.term.lease = true })
		},
		"disk stall": func(n *node) {
			n.term.hold()
			n.send("$JS.API.CONSUMER.PAUSE.S.W", "", "")
			pass(length)
			n.term.release()
		},
		"slow rebuild": func(n *node) {
			n.rebuild(func() {
				n.send("$JS.API.CONSUMER.PAUSE.S.W", "", "")
				pass(length)
			})
		},
		"paused process": func(n *node) {
			resume := n.stall()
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
				n.wantJobs()
				n.confirm(running[0], "+WPI", "")
				pass(3301 * time.Millisecond)
				n.wantJobs(2) // its worker is dead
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
		n.withS(func(st engineStream) { st.consumers().ExtendWindowsAfterOutage() })
		pass(4900 * time.Millisecond)
		n.wantJobs()
		pass(101 * time.Millisecond)
		n.wantJobs(1, 2)
	})
}

func TestRepeatedFailoversDoNotHoldTheJobOfADeadWorker(t *testing.T) {
	t.Parallel()
	withRunningJobs(t, Config{}, func(t *testing.T, n *node, running []sent) {
		limit := 12 * time.Minute
		if n.consumerInfo("W").Holdfast != nil {
			limit = 30 * time.Second
		}
		for began := time.Now(); time.Since(began) < limit; pass(2 * time.Second) {
			n.withoutLeader(limit / 15)
			n.confirm(running[0], "+WPI", "")
			if got := n.seqs(n.fetch(2)); len(got) > 0 {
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
		n.jobQueue(nil, nil)
		n.consumer("W", m{"ack_wait": time.Hour, "metadata": m{jsapi.MetaRetryBase: "0s"}})
		n.job("s.a")
		n.wantJobs(1)
		pass(59 * time.Minute)
		n.term.hold()
		n.publish("s.a", header(jsapi.HdrJobDelay, "1h"), "x")
		pass(2 * time.Second)
		n.term.release()
		pass(59 * time.Second)
		n.wantJobs()
		pass(1001 * time.Millisecond)
		n.wantJobs(1)
	})
}

func TestALateAckRemovesItsDeadLetter(t *testing.T) {
	t.Parallel()
	withDeadPair(t, Config{}, func(t *testing.T, n deadPair) {
		n.setTarget("CREATE", nil)
		n.fail(200)
		late, unconfirmed := sent{reply: n.take("s.a", "", "late")}, n.take("s.a", "", "unconfirmed")
		termed, denied := sent{reply: n.take("s.a", "", "termed")}, sent{reply: n.take("s.a", "", "denied")}
		n.confirm(termed, "+TERM", "")
		pass(31 * time.Second)
		n.wantPayloads("D", numbers(0, 200)+" termed late unconfirmed denied")
		n.newLeader()
		n.confirm(late, "+ACK", "")
		n.confirm(late, "+ACK", "")
		n.term.hold()
		n.ack(unconfirmed, "")
		n.term.refuse(record.ErrRefused)
		n.term.release()
		n.confirm(termed, "+ACK", "-ERR lease lost")
		n.setTarget("UPDATE", m{"deny_delete": true})
		n.confirm(denied, "+ACK", "-ERR lease lost")
		n.wantPayloads("D", numbers(0, 200)+" termed denied")
		if got := n.consumerInfo("C").Holdfast.Warnings; !strings.HasPrefix(string(got), "2 jobs were") {
			t.Errorf("warnings %q", got)
		}
	})
}

func TestLeasesThatExpireInAPrefetchBufferAreReported(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.jobQueue(nil, nil)
		n.consumer("W", nil)
		warnings := func() []string {
			return must[struct{ Holdfast struct{ Warnings []string } }](n, "CONSUMER.INFO.S.W", nil).Holdfast.Warnings
		}
		n.burst(3, func(int) (string, string) { return "s.a", "" })
		prefetched := n.wantJobs(1, 2, 3)
		n.confirm(prefetched[0], "", "")
		n.confirm(prefetched[0], "", "")
		pass(32 * time.Second)
		if got := warnings(); got != nil {
			t.Errorf("warnings %q for a repeated ack and a dead worker", got)
		}
		n.fetch(1)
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
		"rebuilt":     (*node).rebuild,
		"failed over": func(n *node, request func()) {
			n.term.hold()
			request()
			n.term.commit()
			n.failOver()
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(_ *testing.T, n *node) {
				n.jobQueue(nil, nil)
				n.consumer("W", m{"metadata": m{jsapi.MetaRetryBase: "1h"}})
				n.burst(count+1, func(int) (string, string) { return "s.a", "" })
				n.job("s.a", jsapi.HdrJobDelay, "1h")
				running := n.fetch(count + 1)
				for _, job := range running[1:] {
					n.ack(job.reply, "-NAK")
				}
				n.ack(running[0].reply, "-NAK 1h")
				update(n, func() {
					n.send("$JS.API.CONSUMER.DURABLE.CREATE.S.W", "", `{"stream_name":"S","config":{"durable_name":"W",`+
						`"ack_policy":"explicit","metadata":{"holdfast.retry_max":"1s"}}}`)
				})
				n.consumerInfo("W")
				pass(2 * time.Second)
				n.wantCounts(jsapi.JobCounts{Ready: count, Delayed: 2})
			})
		})
	}
}
