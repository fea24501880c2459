package ingress

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/link"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// jobQueue creates S as a job queue with further settings and metadata.
func (n *node) jobQueue(settings, metadata m) {
	n.w.t.Helper()
	all := m{jsapi.MetaJobs: "true"}
	maps.Copy(all, metadata)
	cfg := m{"retention": "workqueue", "metadata": all}
	maps.Copy(cfg, settings)
	n.stream(cfg)
}

// job publishes a job with headers and returns the PubAck.
func (n *node) job(subject string, kv ...string) (ack jsapi.PubAck) {
	n.w.t.Helper()
	body := n.answer(n.publish(subject, header(kv...), "x")).body
	if err := json.Unmarshal([]byte(body), &ack); err != nil || ack.Seq == 0 {
		n.w.t.Fatalf("publish answered %s", body)
	}
	return ack
}

// burst publishes jobs without waiting for each.
func (n *node) burst(count int, each func(i int) (subject, header string)) {
	goOn := n.stall()
	for i := range count {
		subject, h := each(i)
		n.hub.conn.inject(Msg{Subject: subject, Header: []byte(h), Data: []byte("x")})
	}
	goOn()
}

// fetch returns up to batch jobs that are ready for the consumer W.
func (n *node) fetch(batch int) []sent {
	return n.deliveries(n.pull("W", fmt.Sprintf(`{"batch":%d,"no_wait":true}`, batch)))
}

// wantJobs fetches all ready jobs and checks their sequences.
func (n *node) wantJobs(want ...uint64) []sent {
	n.w.t.Helper()
	got := n.fetch(len(want) + 1)
	if !slices.Equal(n.seqs(got), want) {
		n.w.t.Fatalf("got the jobs %v, want %v", n.seqs(got), want)
	}
	return got
}

// confirm sends a worker's reply as a request and checks the answer.
func (n *node) confirm(job sent, payload, want string) {
	n.w.t.Helper()
	if got := n.answer(n.send(job.reply, "", payload)); got.body != want || got.header != "" {
		n.w.t.Fatalf("%s answered %+v, want %q", payload, got, want)
	}
}

func (n *node) wantCounts(want jsapi.JobCounts) {
	n.w.t.Helper()
	info := n.consumerInfo("W")
	got := *info.Holdfast
	if got.DeadWaitingFor = ""; got != want || info.NumPending != want.Ready+want.Blocked || info.NumAckPending != int(want.Running) {
		n.w.t.Fatalf("counts %+v, %d pending, %d ack pending; want %+v", got, info.NumPending, info.NumAckPending, want)
	}
}

// wantJobRows checks the number of rows in the index of stream 1.
func (n *node) wantJobRows(want int) {
	n.w.t.Helper()
	var keys []string
	_, err := n.w.group.store.JobRows(1, nil, []byte{0xff}, math.MaxInt32, func(key, _ []byte) bool {
		keys = append(keys, fmt.Sprintf("%x", key))
		return true
	})
	if err != nil || len(keys) != want {
		n.w.t.Fatalf("index rows %v, want %d (%v)", keys, want, err)
	}
}

// rebuild makes the envelopes of f fail, so that its operations are planned again.
func (n *node) rebuild(f func()) {
	n.term.hold()
	f()
	n.term.refuse(record.ErrRefused)
	n.term.release()
}

func TestDelayedJobsArriveOnTimeUnlessCancelled(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.jobQueue(nil, nil)
		n.consumer("W", nil)
		start := time.Now()
		delay := func(i int) time.Duration { return 5*time.Second + time.Duration(i*37%100)*100*time.Millisecond }
		n.burst(100, func(i int) (string, string) {
			if i%2 == 0 {
				return "s.a", header(jsapi.HdrJobDelay, delay(i).String())
			}
			return "s.a", header("holdfast-deliver-at", start.Add(delay(i)).Format(time.RFC3339Nano))
		})
		for seq := 10; seq <= 100; seq += 10 {
			must[jsapi.SuccessResponse](n, "STREAM.MSG.DELETE.S", m{"seq": seq})
		}
		n.wantCounts(jsapi.JobCounts{Delayed: 90})
		n.wantJobs()
		first := n.pull("W", `{"batch":100}`)
		pass(10 * time.Second)
		n.failOver()
		second := n.pull("W", `{"batch":100}`)
		pass(6 * time.Second)
		got := append(n.deliveries(first), n.deliveries(second)...)
		for i, seq := range n.seqs(got) {
			if late := got[i].at.Sub(start) - delay(int(seq-1)); late < 0 || late > time.Millisecond || seq%10 == 0 {
				t.Errorf("job %d arrived %v late", seq, late)
			}
			n.ack(got[i].reply, "")
		}
		if len(got) != 90 || n.state().Msgs != 0 {
			t.Errorf("%d jobs arrived, %d are left", len(got), n.state().Msgs)
		}
		n.wantJobRows(1)
		n.wantIdle()
	})
}

func TestNewConsumerIndexesItsBacklogByPriorityThenSequence(t *testing.T) {
	t.Parallel()
	const count = 2*jobqueue.IndexStep + 100
	priority := func(seq uint64) int { return int(seq * 7 % 10) }
	for name, create := range map[string]func(n *node, request func()){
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
			inWorld(t, Config{}, func(t *testing.T, n *node) {
				n.jobQueue(nil, nil)
				n.burst(count, func(i int) (string, string) {
					return []string{"s.a.x", "s.b.x"}[min(i%8, 1)], header(jsapi.HdrJobPriority, strconv.Itoa(priority(uint64(i+1))))
				})
				create(n, func() {
					n.send("$JS.API.CONSUMER.DURABLE.CREATE.S.W", "",
						`{"stream_name":"S","config":{"durable_name":"W","ack_policy":"explicit","filter_subject":"s.a.*"}}`)
				})
				var want []uint64
				for seq := uint64(1); seq <= count; seq += 8 {
					want = append(want, seq)
				}
				slices.SortStableFunc(want, func(a, b uint64) int { return priority(b) - priority(a) })
				n.wantCounts(jsapi.JobCounts{Ready: uint64(len(want))})
				n.wantJobs(want...)
				must[jsapi.SuccessResponse](n, "CONSUMER.DELETE.S.W", nil)
				n.wantJobRows(0)
				n.consumer("W", m{"filter_subject": "s.a.*"})
				n.wantJobs(want...)
			})
		})
	}
}

func TestRetriesBackOffUntilTheJobIsDead(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.jobQueue(nil, nil)
		n.consumer("W", m{"max_deliver": 4})
		n.job("s.a")
		job := n.wantJobs(1)[0]
		for _, longest := range []time.Duration{time.Second, 2 * time.Second, 4 * time.Second} {
			n.confirm(job, "-NAK", "")
			naked := time.Now()
			n.failOver()
			inbox := n.pull("W", "")
			pass(longest + time.Millisecond)
			if job = n.answer(inbox); job.at.Sub(naked) < longest/2 {
				t.Errorf("retried after %v, want at least %v", job.at.Sub(naked), longest/2)
			}
		}
		if info := n.consumerInfo("W"); info.NumRedelivered != 1 || info.Delivered.Consumer != 4 || info.AckFloor.Consumer != 3 {
			t.Errorf("info %+v", info)
		}
		n.failOver() // nobody touches the queue, and the lease expires all the same
		pass(time.Minute)
		if got := n.answer(jsapi.SubjectMaxDeliveries + "S.W"); !strings.Contains(got.body, `"deliveries":4`) {
			t.Errorf("advisory %s", got.body)
		}
		if got := len(n.hub.link.to(jsapi.SubjectMsgNaked + "S.W")); got != 3 {
			t.Errorf("%d advisories of naks, want 3", got)
		}
		n.wantCounts(jsapi.JobCounts{Dead: 1})
		n.wantJobs()
		if got := n.srv.JobCounts(); len(got) != 1 || got[0].Stream != "S" || got[0].Consumer != "W" || got[0].Dead != 1 {
			t.Errorf("counts of the node %+v", got)
		}
		n.confirm(job, "+ACK", "")
		n.wantStored()
		n.wantJobRows(1)
	})
}

func TestOnlyLeasesCountAgainstMaxAckPending(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.jobQueue(nil, nil)
		n.consumer("W", m{"max_ack_pending": 2})
		n.burst(7, func(int) (string, string) { return "s.a", "" })
		for seq := uint64(1); seq < 7; seq += 2 {
			for _, job := range n.wantJobs(seq, seq+1) {
				n.ack(job.reply, "-NAK 1h")
			}
		}
		n.confirm(n.wantJobs(7)[0], "+TERM why", "")
		n.wantCounts(jsapi.JobCounts{Delayed: 6})
		n.wantStored(1, 2, 3, 4, 5, 6)
		n.answer(jsapi.SubjectMsgTerminated + "S.W")
	})
}

func TestLeaseIsExtendedOnlyByItsDelivery(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.jobQueue(nil, nil)
		n.consumer("W", m{"ack_wait": 2 * time.Second, "metadata": m{jsapi.MetaRetryBase: "0s"}})
		n.job("s.a", jsapi.HdrJobKey, "k")
		n.job("s.a", jsapi.HdrJobKey, "k")
		old := n.wantJobs(1)[0]
		n.confirm(old, "+WPI 25h", "-ERR bad duration")
		n.confirm(old, "+WPI 20s", "")
		n.confirm(old, "+WPI", "")
		n.failOver()
		pass(20*time.Second - time.Millisecond)
		n.wantJobs()
		pass(2 * time.Millisecond)
		current := n.wantJobs(1)[0]
		for _, payload := range []string{"+WPI", "+WPI 1m", "-NAK", "+TERM"} {
			n.confirm(old, payload, "-ERR lease lost")
		}
		n.term.set(func() { n.term.lease = false })
		n.silent(n.send(old.reply, "", "+WPI"), "only the leader knows which leases are lost")
		n.term.set(func() { n.term.lease = true })
		n.silent(n.send("$JS.ACK.S.W.1.2.3.0.0", "", "+ACK"), "job 2 was never delivered")
		n.confirm(sent{reply: strings.Replace(current.reply, ".2.1.2.", ".1.2.3.", 1)}, "+ACK", "-ERR lease lost") // job 1's time
		n.confirm(old, "+ACK", "")
		n.wantStored(2)
		n.wantJobs() // the current lease still holds the key
		next := n.answer(n.send(current.reply, "", "+NXT"))
		n.confirm(next, "", "")
		n.confirm(next, "", "")
		n.wantJobRows(1)
	})
}

func TestUniqueNameIsTakenWhileItsJobIsStored(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.jobQueue(nil, nil)
		unique := header(jsapi.HdrJobUnique, "u")
		var inboxes []string
		n.rebuild(func() {
			for range 64 {
				inboxes = append(inboxes, n.publish("s.a", unique, "x"))
			}
			n.silent(inboxes[1], "the first job is not committed")
		})
		n.wantAck(inboxes[0], `{"stream":"S","seq":1}`)
		n.consumer("W", nil)
		running := n.wantJobs(1)[0]
		n.failOver()
		for _, inbox := range append(inboxes[1:], n.publish("s.a", unique, "x")) {
			if got := n.answer(inbox).body; !strings.Contains(got, `"seq":1,`) || !strings.Contains(got, `"duplicate"`) {
				t.Fatalf("answered %s", got)
			}
		}
		n.job("s.b", jsapi.HdrJobUnique, "u")
		n.job("s.a", jsapi.HdrJobUnique, "u", jsapi.HdrJobTenant, "t")
		n.confirm(running, "", "")
		n.job("s.a", jsapi.HdrJobUnique, "u")
		n.wantStored(2, 3, 4)
	})
}

func TestRateSpacesDeliveriesAcrossAFailover(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.jobQueue(nil, nil)
		n.consumer("W", m{"metadata": m{jsapi.MetaRate: "100/1s"}})
		n.burst(300, func(int) (string, string) { return "s.a", "" })
		got := 0
		for range 2 {
			inbox := n.pull("W", `{"batch":300}`)
			pass(time.Second)
			n.failOver()
			got += len(n.deliveries(inbox))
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
			n.jobQueue(nil, nil)
			n.consumer("W", m{"metadata": m{setting: "100/1s"}})
			pass(3 * time.Second)
			n.burst(400, func(int) (string, string) { return "s.a", "" })
			inbox, before := n.pull("W", `{"batch":400}`), 0
			wantOnePeriod := func() {
				t.Helper()
				pass(time.Second)
				got := len(n.deliveries(inbox)) - before
				if before += got; got < 95 || got > 100 {
					t.Errorf("%s: %d jobs in one second", setting, got)
				}
			}
			wantOnePeriod()
			n.term.hold()
			pass(300 * time.Millisecond)
			n.term.release()
			wantOnePeriod()
		})
	}
}

func TestTenantCapLeavesWorkersToOthers(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.jobQueue(nil, m{jsapi.MetaTenantToken: "2"})
		n.consumer("W", m{"metadata": m{jsapi.MetaTenantMaxRunning: "2"}})
		n.burst(5, func(int) (string, string) { return "s.a", header(jsapi.HdrJobPriority, "9") })
		n.job("s.b")
		running := n.wantJobs(1, 2, 6)
		n.failOver()
		n.wantJobs()
		n.ack(running[0].reply, "")
		n.wantJobs(3)
		n.consumer("W", m{"metadata": m{jsapi.MetaTenantMaxRunning: "3"}})
		n.wantJobs(4)
	})
}

func TestEveryRemovalUpdatesTheIndex(t *testing.T) {
	t.Parallel()
	purge := func(request m) func(*node) {
		return func(n *node) { must[jsapi.PurgeResponse](n, "STREAM.PURGE.S", request) }
	}
	fill := func(n *node) { n.burst(4, func(int) (string, string) { return "s.a", "" }) }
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
		"rollup":           {settings: m{"allow_rollup_hdrs": true}, remove: func(n *node) { n.job("s.a", jsapi.HdrRollup, "sub") }, left: 1},
		"rollup of all":    {settings: m{"allow_rollup_hdrs": true}, remove: func(n *node) { n.job("s.a", jsapi.HdrRollup, "all") }, left: 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(_ *testing.T, n *node) {
				n.jobQueue(c.settings, nil)
				n.consumer("W", m{"ack_wait": time.Hour})
				for i, kv := range [][]string{{jsapi.HdrJobKey, "k"}, {jsapi.HdrJobKey, "k"}, {jsapi.HdrJobDelay, "2m"}, nil} {
					n.job("s.a", append(kv, jsapi.HdrJobUnique, strconv.Itoa(i), jsapi.HdrTTL, c.ttl)...)
				}
				running := n.fetch(1)
				n.wantCounts(jsapi.JobCounts{Running: 1, Blocked: 1, Delayed: 1, Ready: 1})
				c.remove(n)
				n.failOver()
				n.wantCounts(jsapi.JobCounts{Running: 1, Ready: c.left})
				for _, job := range append(running, n.fetch(5)...) {
					n.confirm(job, "", "")
				}
				n.wantStored()
				n.wantJobRows(1)
			})
		})
	}
}

func TestInvalidJobsAreRejected(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.jobQueue(m{"max_age": time.Hour}, m{jsapi.MetaMaxPriority: "5", jsapi.MetaTenantToken: "3", jsapi.MetaKeyFrom: "subject"})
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
			n.wantError(n.publish("s.a.t", h, "x"), jsapi.CodeBadRequest, text)
		}
		n.wantError(n.publish("s.a", "", "x"), jsapi.CodeBadRequest, jsapi.MetaTenantToken)
		n.wantError(n.publish("s.a.t", header("Big", strings.Repeat("x", 63<<10)), ""), jsapi.CodeStreamHeaderExceedsMaximum, "dead-letter")
		n.wantError(n.publish("s.a.t", "", strings.Repeat("x", 1<<20-1023)), jsapi.CodeStreamMessageExceedsMaximum, "max_payload")
		n.wantStored()
		n.wantAck(n.publish("s.a.t", "", strings.Repeat("x", 1<<20-1024)), `{"stream":"S","seq":1}`)
		n.consumer("W", nil)
		n.wantError(n.send("$JS.API.CONSUMER.RESET.S.W", "", ""), jsapi.CodeConsumerInvalidReset, "job queue")
	})
}

func TestPlainStreamIgnoresJobHeaders(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.stream(m{"retention": "workqueue"})
		n.consumer("W", nil)
		for range 2 {
			n.job("s.a", jsapi.HdrJobDelay, "1h", jsapi.HdrJobUnique, "u", jsapi.HdrJobPriority, "high")
		}
		if got := n.wantJobs(1, 2); !strings.Contains(got[0].header, "Holdfast-Delay: 1h") || n.consumerInfo("W").Holdfast != nil {
			t.Errorf("delivered %+v", got[0])
		}
		n.wantJobRows(0)
	})
}

// transcript lists the first lines of what came to an inbox, with "job" for a delivery.
func (n *node) transcript(inbox string) string {
	var out []string
	for _, s := range n.hub.link.to(inbox) {
		line, _, _ := strings.Cut(strings.TrimPrefix(s.header, "NATS/1.0 "), "\r")
		if s.subject != "" {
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
				n.jobQueue(nil, nil)
				n.consumer("W", nil)
				n.burst(2, func(int) (string, string) { return "s.a", "" })
				var inbox string
				n.rebuild(func() {
					inbox = n.pull("W", request)
					n.silent(inbox, "no delivery is committed")
				})
				pass(2 * time.Second)
				if got := n.transcript(inbox); got != want {
					t.Errorf("got %s, want %s", got, want)
				}
				if tok, _ := jsapi.ParseAckReply(n.deliveries(inbox)[0].reply); tok.Delivered != 1 || tok.ConsumerSeq != 1 {
					t.Errorf("the failed delivery was counted: %+v", tok)
				}
			})
		})
	}
}

func TestUnsentJobIsTakenBackUncounted(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.jobQueue(nil, nil)
		n.consumer("W", m{"max_deliver": 1})
		n.burst(2, func(int) (string, string) { return "s.a", "" })

		n.term.hold()
		left := n.pull("W", `{"batch":2}`)
		n.hub.link.mu.Lock()
		n.hub.link.gone = map[string]bool{left: true}
		n.hub.link.mu.Unlock()
		n.term.release()
		n.silent(left, "the worker has left")
		n.wantCounts(jsapi.JobCounts{Ready: 2})

		n.hub.link.refuse(errors.New("too large"))
		if got := n.transcript(n.pull("W", `{"batch":2}`)); !strings.HasPrefix(got, "409 Message Cannot Be Delivered") || strings.Contains(got, ",") {
			t.Errorf("got %s", got)
		}
		n.wantCounts(jsapi.JobCounts{Ready: 2})

		n.hub.link.refuse(link.ErrDown)
		inbox, entries := n.pull("W", `{"batch":3,"no_wait":true}`), n.w.group.applied()
		pass(10 * time.Second)
		if more := n.w.group.applied() - entries; more > 30 {
			t.Errorf("%d entries while the link is down", more)
		}
		n.hub.link.refuse(nil)
		pass(6 * time.Second)
		if got := n.transcript(inbox); got != "job, job, 404 No Messages" {
			t.Errorf("got %s", got)
		}
	})
}

func TestJobPullsWaitForAPauseAndEndWithTheTerm(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.jobQueue(nil, nil)
		n.consumer("W", nil)
		must[jsapi.PauseResponse](n, "CONSUMER.PAUSE.S.W", m{"pause_until": time.Now().Add(time.Minute)})
		n.job("s.a")
		inbox := n.pull("W", `{"batch":2}`)
		pass(time.Minute - time.Millisecond)
		n.silent(inbox, "the consumer is paused")
		pass(2 * time.Millisecond)
		n.term.hold()
		n.publish("s.a", "", "x") // its delivery fills the pull, and is never committed
		n.failOver()
		if got := n.transcript(inbox); got != "job, 409 Leadership Change" {
			t.Errorf("got %s", got)
		}
	})
}
