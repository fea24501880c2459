package scenarios_test

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/ingress/jobqueue"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/link"
)

// confirm sends a worker's reply as a request and checks the answer.
func (n *node) confirm(job sent, payload, want string) {
	n.T.Helper()
	if got := n.Reply(n.Send(job.Reply, "", payload)); got.Body != want || got.Header != "" {
		n.T.Fatalf("%s answered %+v, want %q", payload, got, want)
	}
}

// lastRemovalRow stays for good, so that no number of a removal is used twice.
const lastRemovalRow = "\x00\x00\x00\x00\xbc"

// wantJobRows checks the number of rows in the index of stream 1, without those of its statistics.
func (n *node) wantJobRows(want int) {
	n.T.Helper()
	var keys []string
	_, err := n.Group.Store.JobRows(1, nil, []byte{0xff}, math.MaxInt32, func(key, _ []byte) bool {
		if !isStatsRow(key) && string(key) != lastRemovalRow {
			keys = append(keys, fmt.Sprintf("%x", key))
		}
		return true
	})
	if err != nil || len(keys) != want {
		n.T.Fatalf("index rows %v, want %d (%v)", keys, want, err)
	}
}

func TestDelayedJobsArriveOnTimeUnlessCancelled(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", nil)
		start := time.Now()
		delay := func(i int) time.Duration { return 5*time.Second + time.Duration(i*37%100)*100*time.Millisecond }
		n.Burst(100, func(i int) (string, string) {
			if i%2 == 0 {
				return "s.a", header(jsapi.HdrJobDelay, delay(i).String())
			}
			return "s.a", header("holdfast-deliver-at", start.Add(delay(i)).Format(time.RFC3339Nano))
		})
		for seq := 10; seq <= 100; seq += 10 {
			must[jsapi.SuccessResponse](n, "STREAM.MSG.DELETE.S", m{"seq": seq})
		}
		n.WantCounts(jsapi.JobCounts{Delayed: 90})
		n.WantJobs()
		first := n.Pull("W", `{"batch":100}`)
		pass(10 * time.Second)
		n.FailOver()
		second := n.Pull("W", `{"batch":100}`)
		pass(6 * time.Second)
		got := append(n.Deliveries(first), n.Deliveries(second)...)
		for i, seq := range n.Seqs(got) {
			if late := got[i].At.Sub(start) - delay(int(seq-1)); late < 0 || late > time.Millisecond || seq%10 == 0 {
				t.Errorf("job %d arrived %v late", seq, late)
			}
			n.Ack(got[i].Reply, "")
		}
		if len(got) != 90 || n.StreamState().Msgs != 0 {
			t.Errorf("%d jobs arrived, %d are left", len(got), n.StreamState().Msgs)
		}
		n.wantJobRows(1)
		n.WantIdle()
	})
}

func TestNewConsumerIndexesItsBacklogByPriorityThenSequence(t *testing.T) {
	t.Parallel()
	const count = 2*jobqueue.IndexStep + 100
	priority := func(seq uint64) int { return int(seq * 7 % 10) }
	for name, create := range map[string]func(n *node, request func()){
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
			inWorld(t, Config{}, func(t *testing.T, n *node) {
				n.CreateJobQueue(nil, nil)
				n.Burst(count, func(i int) (string, string) {
					return []string{"s.a.x", "s.b.x"}[min(i%8, 1)], header(jsapi.HdrJobPriority, strconv.Itoa(priority(uint64(i+1))))
				})
				create(n, func() {
					n.Send("$JS.API.CONSUMER.DURABLE.CREATE.S.W", "",
						`{"stream_name":"S","config":{"durable_name":"W","ack_policy":"explicit","filter_subject":"s.a.*"}}`)
				})
				var want []uint64
				for seq := uint64(1); seq <= count; seq += 8 {
					want = append(want, seq)
				}
				slices.SortStableFunc(want, func(a, b uint64) int { return priority(b) - priority(a) })
				n.WantCounts(jsapi.JobCounts{Ready: uint64(len(want))})
				n.WantJobs(want...)
				must[jsapi.SuccessResponse](n, "CONSUMER.DELETE.S.W", nil)
				n.wantJobRows(0)
				n.CreateConsumer("W", m{"filter_subject": "s.a.*"})
				n.WantJobs(want...)
			})
		})
	}
}

func TestRetriesBackOffUntilTheJobIsDead(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", m{"max_deliver": 4})
		n.PublishJob("s.a")
		job := n.WantJobs(1)[0]
		for _, longest := range []time.Duration{time.Second, 2 * time.Second, 4 * time.Second} {
			n.confirm(job, "-NAK", "")
			naked := time.Now()
			n.FailOver()
			inbox := n.Pull("W", "")
			pass(longest + time.Millisecond)
			job = n.Reply(inbox)
			if job.At.Sub(naked) < longest/2 {
				t.Errorf("retried after %v, want at least %v", job.At.Sub(naked), longest/2)
			}
		}
		if info := n.ConsumerInfo("W"); info.NumRedelivered != 1 || info.Delivered.Consumer != 4 || info.AckFloor.Consumer != 3 {
			t.Errorf("info %+v", info)
		}
		n.FailOver() // nobody touches the queue, and the lease expires all the same
		pass(time.Minute)
		if got := n.Reply(jsapi.SubjectMaxDeliveries + "S.W"); !strings.Contains(got.Body, `"deliveries":4`) {
			t.Errorf("advisory %s", got.Body)
		}
		if got := len(n.Hub.Leaf.To(jsapi.SubjectMsgNaked + "S.W")); got != 3 {
			t.Errorf("%d advisories of naks, want 3", got)
		}
		n.WantCounts(jsapi.JobCounts{Dead: 1})
		n.WantJobs()
		report, err := n.Server.Report(t.Context(), 1, engine.ReportQuery{})
		if err != nil {
			t.Fatal(err)
		}
		if got := report.Streams; len(got) != 1 || got[0].Name != "S" || len(got[0].Consumers) != 1 ||
			got[0].Consumers[0].Name != "W" || got[0].Consumers[0].Holdfast.Dead != 1 {
			t.Errorf("report of the node %+v", got)
		}
		n.confirm(job, "+ACK", "")
		n.WantStored()
		n.wantJobRows(1)
	})
}

func TestOnlyLeasesCountAgainstMaxAckPending(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", m{"max_ack_pending": 2})
		n.Burst(7, func(int) (string, string) { return "s.a", "" })
		for seq := uint64(1); seq < 7; seq += 2 {
			for _, job := range n.WantJobs(seq, seq+1) {
				n.Ack(job.Reply, "-NAK 1h")
			}
		}
		n.confirm(n.WantJobs(7)[0], "+TERM why", "")
		n.WantCounts(jsapi.JobCounts{Delayed: 6})
		n.WantStored(1, 2, 3, 4, 5, 6)
		n.Reply(jsapi.SubjectMsgTerminated + "S.W")
	})
}

func TestLeaseIsExtendedOnlyByItsDelivery(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", m{"ack_wait": 2 * time.Second, "metadata": m{jsapi.MetaRetryBase: "0s"}})
		n.PublishJob("s.a", jsapi.HdrJobKey, "k")
		n.PublishJob("s.a", jsapi.HdrJobKey, "k")
		old := n.WantJobs(1)[0]
		n.confirm(old, "+WPI 25h", "-ERR bad duration")
		n.confirm(old, "+WPI 20s", "")
		n.confirm(old, "+WPI", "")
		n.FailOver()
		pass(20*time.Second - time.Millisecond)
		n.WantJobs()
		pass(2 * time.Millisecond)
		current := n.WantJobs(1)[0]
		for _, payload := range []string{"+WPI", "+WPI 1m", "-NAK", "+TERM"} {
			n.confirm(old, payload, "-ERR lease lost")
		}
		n.Term.Set(func() { n.Term.Lease = false })
		n.WantNoReply(n.Send(old.Reply, "", "+WPI"), "only the leader knows which leases are lost")
		n.Term.Set(func() { n.Term.Lease = true })
		n.WantNoReply(n.Send("$JS.ACK.S.W.1.2.3.0.0", "", "+ACK"), "job 2 was never delivered")
		n.confirm(sent{Reply: strings.Replace(current.Reply, ".2.1.2.", ".1.2.3.", 1)}, "+ACK", "-ERR lease lost") // job 1's time
		n.confirm(old, "+ACK", "")
		n.WantStored(2)
		n.WantJobs() // the current lease still holds the key
		next := n.Reply(n.Send(current.Reply, "", "+NXT"))
		n.confirm(next, "", "")
		n.confirm(next, "", "")
		n.wantJobRows(1)
	})
}

func TestUniqueNameIsTakenWhileItsJobIsStored(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		unique := header(jsapi.HdrJobUnique, "u")
		var inboxes []string
		n.Replan(func() {
			for range 64 {
				inboxes = append(inboxes, n.Publish("s.a", unique, "x"))
			}
			n.WantNoReply(inboxes[1], "the first job is not committed")
		})
		n.WantAck(inboxes[0], `{"stream":"S","seq":1}`)
		n.CreateConsumer("W", nil)
		running := n.WantJobs(1)[0]
		n.FailOver()
		for _, inbox := range append(inboxes[1:], n.Publish("s.a", unique, "x")) {
			if got := n.Reply(inbox).Body; !strings.Contains(got, `"seq":1,`) || !strings.Contains(got, `"duplicate"`) {
				t.Fatalf("answered %s", got)
			}
		}
		n.PublishJob("s.b", jsapi.HdrJobUnique, "u")
		n.PublishJob("s.a", jsapi.HdrJobUnique, "u", jsapi.HdrJobTenant, "t")
		n.confirm(running, "", "")
		n.PublishJob("s.a", jsapi.HdrJobUnique, "u")
		n.WantStored(2, 3, 4)
	})
}

func TestRateSpacesDeliveriesAcrossAFailover(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", m{"metadata": m{jsapi.MetaRate: "100/1s"}})
		n.Burst(300, func(int) (string, string) { return "s.a", "" })
		got := 0
		for range 2 {
			inbox := n.Pull("W", `{"batch":300}`)
			pass(time.Second)
			n.FailOver()
			got += len(n.Deliveries(inbox))
		}
		if got < 190 || got > 200 {
			t.Errorf("%d jobs in 2 s, want 190 to 200", got)
		}
	})
}

func TestARateHoldsAfterIdlenessAndAStalledCommit(t *testing.T) {
	t.Parallel()
	for _, setting := range []string{jsapi.MetaRate, jsapi.MetaTenantRate} {
		inWorld(t, Config{}, func(t *testing.T, n *node) {
			n.CreateJobQueue(nil, nil)
			n.CreateConsumer("W", m{"metadata": m{setting: "100/1s"}})
			pass(3 * time.Second)
			n.Burst(400, func(int) (string, string) { return "s.a", "" })
			inbox, before := n.Pull("W", `{"batch":400}`), 0
			wantOnePeriod := func() {
				t.Helper()
				pass(time.Second)
				got := len(n.Deliveries(inbox)) - before
				before += got
				if got < 95 || got > 100 {
					t.Errorf("%s: %d jobs in one second", setting, got)
				}
			}
			wantOnePeriod()
			n.Term.Hold()
			pass(300 * time.Millisecond)
			n.Term.Release()
			wantOnePeriod()
		})
	}
}

func TestTenantCapLeavesWorkersToOthers(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateJobQueue(nil, m{jsapi.MetaTenantToken: "2"})
		n.CreateConsumer("W", m{"metadata": m{jsapi.MetaTenantMaxRunning: "2"}})
		n.Burst(5, func(int) (string, string) { return "s.a", header(jsapi.HdrJobPriority, "9") })
		n.PublishJob("s.b")
		running := n.WantJobs(1, 2, 6)
		n.FailOver()
		n.WantJobs()
		n.Ack(running[0].Reply, "")
		n.WantJobs(3)
		n.CreateConsumer("W", m{"metadata": m{jsapi.MetaTenantMaxRunning: "3"}})
		n.WantJobs(4)
	})
}

func TestEveryRemovalUpdatesTheIndex(t *testing.T) {
	t.Parallel()
	purge := func(request m) func(*node) {
		return func(n *node) { must[jsapi.PurgeResponse](n, "STREAM.PURGE.S", request) }
	}
	fill := func(n *node) { n.Burst(4, func(int) (string, string) { return "s.a", "" }) }
	for name, c := range map[string]struct {
		settings m
		ttl      string
		remove   func(*node)
		left     uint64
	}{
		"delete": {remove: func(n *node) {
			for _, seq := range []int{3, 1, 4, 2} {
				must[jsapi.SuccessResponse](n, "STREAM.MSG.DELETE.S", m{"seq": seq})
			}
		}},
		"purge":            {remove: purge(m{})},
		"purge of subject": {remove: purge(m{"filter": "s.a"})},
		"purge up to":      {remove: purge(m{"seq": 5})},
		"max_msgs":         {settings: m{"max_msgs": 4}, remove: fill, left: 4},
		"per subject":      {settings: m{"max_msgs_per_subject": 4}, remove: fill, left: 4},
		"max_age":          {settings: m{"max_age": 3 * time.Minute}, remove: func(*node) { pass(4 * time.Minute) }},
		"ttl":              {settings: m{"allow_msg_ttl": true}, ttl: "3m", remove: func(*node) { pass(4 * time.Minute) }},
		"rollup":           {settings: m{"allow_rollup_hdrs": true}, remove: func(n *node) { n.PublishJob("s.a", jsapi.HdrRollup, "sub") }, left: 1},
		"rollup of all":    {settings: m{"allow_rollup_hdrs": true}, remove: func(n *node) { n.PublishJob("s.a", jsapi.HdrRollup, "all") }, left: 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(_ *testing.T, n *node) {
				n.CreateJobQueue(c.settings, nil)
				n.CreateConsumer("W", m{"ack_wait": time.Hour})
				for i, kv := range [][]string{{jsapi.HdrJobKey, "k"}, {jsapi.HdrJobKey, "k"}, {jsapi.HdrJobDelay, "2m"}, nil} {
					n.PublishJob("s.a", append(kv, jsapi.HdrJobUnique, strconv.Itoa(i), jsapi.HdrTTL, c.ttl)...)
				}
				running := n.Fetch(1)
				n.WantCounts(jsapi.JobCounts{Running: 1, Blocked: 1, Delayed: 1, Ready: 1})
				c.remove(n)
				n.FailOver()
				n.WantCounts(jsapi.JobCounts{Running: 1, Ready: c.left})
				for _, job := range append(running, n.Fetch(5)...) {
					n.confirm(job, "", "")
				}
				n.WantStored()
				n.wantJobRows(1)
			})
		})
	}
}

func TestInvalidJobsAreRejected(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateJobQueue(m{"max_age": time.Hour}, m{jsapi.MetaMaxPriority: "5", jsapi.MetaTenantToken: "3", jsapi.MetaKeyFrom: "subject"})
		for text, h := range map[string]string{
			jsapi.HdrJobDelay:     header(jsapi.HdrJobDelay, "soon"),
			"max_age":             header(jsapi.HdrJobDelay, "1h"),
			"combined":            header(jsapi.HdrJobDelay, "1s", jsapi.HdrJobDeliverAt, "2000-01-01T00:00:00Z"),
			"empty":               header(jsapi.HdrJobUnique, ""),
			"repeated":            header(jsapi.HdrJobUnique, "a", "holdfast-unique", "b"),
			"Holdfast-Dealy":      header("Holdfast-Dealy", "1s"),
			"quorum":              withAck("leader"),
			jsapi.MetaMaxPriority: header(jsapi.HdrJobPriority, "6"),
			jsapi.MetaKeyFrom:     header(jsapi.HdrJobKey, "k"),
			jsapi.MetaTenantToken: header(jsapi.HdrJobTenant, "other"),
		} {
			n.WantError(n.Publish("s.a.t", h, "x"), jsapi.CodeBadRequest, text)
		}
		n.WantError(n.Publish("s.a", "", "x"), jsapi.CodeBadRequest, jsapi.MetaTenantToken)
		n.WantError(n.Publish("s.a.t", header("Big", strings.Repeat("x", 63<<10)), ""), jsapi.CodeStreamHeaderExceedsMaximum, "dead-letter")
		n.WantError(n.Publish("s.a.t", "", strings.Repeat("x", 1<<20-1023)), jsapi.CodeStreamMessageExceedsMaximum, "max_payload")
		n.WantStored()
		n.WantAck(n.Publish("s.a.t", "", strings.Repeat("x", 1<<20-1024)), `{"stream":"S","seq":1}`)
		n.CreateConsumer("W", nil)
		n.WantError(n.Send("$JS.API.CONSUMER.RESET.S.W", "", ""), jsapi.CodeConsumerInvalidReset, "job queue")
	})
}

func TestPlainStreamIgnoresJobHeaders(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(m{"retention": "workqueue"})
		n.CreateConsumer("W", nil)
		for range 2 {
			n.PublishJob("s.a", jsapi.HdrJobDelay, "1h", jsapi.HdrJobUnique, "u", jsapi.HdrJobPriority, "high")
		}
		if got := n.WantJobs(1, 2); !strings.Contains(got[0].Header, "Holdfast-Delay: 1h") || n.ConsumerInfo("W").Holdfast != nil {
			t.Errorf("delivered %+v", got[0])
		}
		n.wantJobRows(0)
	})
}

// transcript lists the first lines of what came to an inbox, with "job" for a delivery.
func (n *node) transcript(inbox string) string {
	var out []string
	for _, s := range n.Hub.Leaf.To(inbox) {
		line, _, _ := strings.Cut(strings.TrimPrefix(s.Header, "NATS/1.0 "), "\r")
		if s.Subject != "" {
			line = "job"
		}
		out = append(out, line)
	}
	return strings.Join(out, ", ")
}

func TestJobPullsEndAsOthersDo(t *testing.T) {
	t.Parallel()
	for request, want := range map[string]string{
		`{"batch":1}`:                                                 "job",
		`{"batch":3,"no_wait":true}`:                                  "job, job, 404 No Messages",
		`{"batch":3,"max_bytes":60}`:                                  "job, 409 Message Size Exceeds MaxBytes",
		`{"batch":2,"max_bytes":1000}`:                                "job, job, 409 Batch Completed",
		`{"batch":3,"expires":1000000000}`:                            "job, job, 408 Request Timeout",
		`{"batch":3,"expires":1000000000,"idle_heartbeat":400000000}`: "job, job, 100 Idle Heartbeat, 100 Idle Heartbeat, 408 Request Timeout",
	} {
		t.Run(request, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, n *node) {
				n.CreateJobQueue(nil, nil)
				n.CreateConsumer("W", nil)
				n.Burst(2, func(int) (string, string) { return "s.a", "" })
				var inbox string
				n.Replan(func() {
					inbox = n.Pull("W", request)
					n.WantNoReply(inbox, "no delivery is committed")
				})
				pass(2 * time.Second)
				if got := n.transcript(inbox); got != want {
					t.Errorf("got %s, want %s", got, want)
				}
				if tok, _ := jsapi.ParseAckReply(n.Deliveries(inbox)[0].Reply); tok.Delivered != 1 || tok.ConsumerSeq != 1 {
					t.Errorf("the failed delivery was counted: %+v", tok)
				}
			})
		})
	}
}

func TestUnsentJobIsTakenBackUncounted(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", m{"max_deliver": 1})
		n.Burst(2, func(int) (string, string) { return "s.a", "" })

		n.Term.Hold()
		left := n.Pull("W", `{"batch":2}`)
		n.Hub.Leaf.SetSubscribed(left, false)
		n.Term.Release()
		n.WantNoReply(left, "the worker has left")
		n.WantCounts(jsapi.JobCounts{Ready: 2})

		n.Hub.Leaf.FailDeliveries(errors.New("too large"))
		if got := n.transcript(n.Pull("W", `{"batch":2}`)); !strings.HasPrefix(got, "409 Message Cannot Be Delivered") || strings.Contains(got, ",") {
			t.Errorf("got %s", got)
		}
		n.WantCounts(jsapi.JobCounts{Ready: 2})

		n.Hub.Leaf.FailDeliveries(link.ErrDown)
		inbox, entries := n.Pull("W", `{"batch":3,"no_wait":true}`), n.Group.Applied()
		pass(10 * time.Second)
		if more := n.Group.Applied() - entries; more > 30 {
			t.Errorf("%d entries while the link is down", more)
		}
		n.Hub.Leaf.FailDeliveries(nil)
		pass(6 * time.Second)
		if got := n.transcript(inbox); got != "job, job, 404 No Messages" {
			t.Errorf("got %s", got)
		}
	})
}

func TestJobPullsWaitForAPauseAndEndWithTheTerm(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", nil)
		must[jsapi.PauseResponse](n, "CONSUMER.PAUSE.S.W", m{"pause_until": time.Now().Add(time.Minute)})
		n.PublishJob("s.a")
		inbox := n.Pull("W", `{"batch":2}`)
		pass(time.Minute - time.Millisecond)
		n.WantNoReply(inbox, "the consumer is paused")
		pass(2 * time.Millisecond)
		n.Term.Hold()
		n.Publish("s.a", "", "x") // its delivery fills the pull, and is never committed
		n.FailOver()
		if got := n.transcript(inbox); got != "job, 409 Leadership Change" {
			t.Errorf("got %s", got)
		}
	})
}
