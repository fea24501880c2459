package scenarios_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// setHistory creates or updates H, the history stream of S.
func (n *node) setHistory(verb string, settings m) {
	n.T.Helper()
	deadPair{n}.set(verb, m{"name": "H", "metadata": m{jsapi.MetaHistoryFor: "S"}}, settings)
}

// withHistory runs a test with the job queue S, its history H, its dead-letter stream D and its consumer W, which allows
// three attempts without a pause between them.
func withHistory(t *testing.T, cfg Config, settings m, f func(t *testing.T, n *node)) {
	t.Helper()
	inWorld(t, cfg, func(t *testing.T, n *node) {
		n.CreateJobQueue(settings, m{jsapi.MetaHistory: "H", jsapi.MetaDeadLetter: "D"})
		n.setHistory("CREATE", nil)
		deadPair{n}.setTarget("CREATE", nil)
		n.CreateConsumer("W", m{"max_deliver": 3, "metadata": m{jsapi.MetaRetryMax: "0s"}})
		f(t, n)
	})
}

// records returns the records in H, oldest first.
func (n *node) records() (all []jsapi.JobInfo) {
	n.T.Helper()
	for _, msg := range (deadPair{n}).messages("H") {
		var info jsapi.JobInfo
		if err := json.Unmarshal(msg.Payload, &info); err != nil || msg.Subject != string(info.State)+"."+info.Subject {
			n.T.Fatalf("record on %s: %s: %v", msg.Subject, msg.Payload, err)
		}
		all = append(all, info)
	}
	return all
}

// wantRecords checks the records in H, each as the job's sequence, its outcome and any result.
func (n *node) wantRecords(want ...string) []jsapi.JobInfo {
	n.T.Helper()
	all := n.records()
	var got []string
	for i := range all {
		got = append(got, strings.TrimSpace(fmt.Sprintf("%d %s %s", all[i].Seq, all[i].State, all[i].Result)))
	}
	if diff := cmp.Diff(want, got); diff != "" {
		n.T.Fatalf("records (-want +got):\n%s", diff)
	}
	return all
}

// wantHistoryRows checks the number of rows that find the records in H. Those that find packed records by their job's
// sequence count as one for each record, and must not outlast the last one.
func (n *node) wantHistoryRows(want int) {
	n.T.Helper()
	row, _ := n.Directory().Row("A", "H")
	const kindAt, firstPackedKind = 4, 5
	got, packed := 0, false
	_, err := n.Group.Store.JobRows(row.ID, nil, []byte{0xff}, math.MaxInt32, func(key, _ []byte) bool {
		if key[kindAt] < firstPackedKind {
			got++
		} else {
			packed = true
		}
		return true
	})
	if packed {
		got += max(len(deadPair{n}.messages("H")), 1)
	}
	if err != nil || got != want {
		n.T.Fatalf("%d rows of the history stream, want %d (%v)", got, want, err)
	}
}

// replyWith sends a worker's reply with headers as a request, and checks the answer.
func (n *node) replyWith(job sent, payload, want string, kv ...string) {
	n.T.Helper()
	if got := n.Reply(n.Send(job.Reply, header(kv...), payload)); got.Body != want {
		n.T.Fatalf("%.40s answered %+v, want %q", payload, got, want)
	}
}

// wantID publishes a job with an ID and further headers, and checks the PubAck.
func (n *node) wantID(id string, seq uint64, duplicate bool, kv ...string) {
	n.T.Helper()
	if got := n.PublishJob("s.a", append(kv, jsapi.HdrJobID, id)...); got.Seq != seq || got.Duplicate != duplicate {
		n.T.Fatalf("ID %s answered %+v, want sequence %d, duplicate %v", id, got, seq, duplicate)
	}
}

func errorsOf(info *jsapi.JobInfo) (all []string) {
	for _, e := range info.Errors {
		all = append(all, strings.TrimSpace(e.Reason+" "+e.Text))
	}
	return all
}

func progressOf(job sent) string {
	value, _ := jsapi.HeaderGet([]byte(job.Header), jsapi.HdrJobProgress)
	return string(value)
}

func TestARecordIsTheFinalInfoOfItsJob(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		pass(time.Second)
		published, payload := time.Now().UTC(), strings.Repeat("p", jsapi.MaxJobData+1)
		n.Publish("s.a", header("holdfast-id", "order-7", jsapi.HdrJobTenant, "acme", jsapi.HdrJobKey, "k", jsapi.HdrJobPriority, "6",
			jsapi.HdrMsgID, "m", "Traceparent", "00-1-2-01"), payload)
		pass(time.Second)
		n.confirm(n.WantJobs(1)[0], "-NAK smtp timeout", "")
		pass(time.Second)
		job := n.WantJobs(1)[0]
		pass(time.Second)
		n.replyWith(job, "+ACK  \x00\xff\r\n", "", "holdfast-progress", "sent")
		at := func(seconds int) time.Time { return published.Add(time.Duration(seconds) * time.Second) }
		want := []jsapi.JobInfo{{
			Seq: 1, ID: "order-7", MsgID: "m", Subject: "s.a", Tenant: "acme", Key: "k", Priority: 6, State: jsapi.JobDone,
			Consumer: "W", Published: published, Started: at(2), Ended: at(3), Attempts: 2, MaxAttempts: 3,
			Errors: []jsapi.JobError{{Time: at(1), Reason: "nak", Text: "smtp timeout"}}, Progress: "sent",
			TraceParent: "00-1-2-01", Result: []byte(" \x00\xff\r\n"), Data: []byte(payload[:jsapi.MaxJobData]), Size: len(payload),
		}}
		if diff := cmp.Diff(want, n.records()); diff != "" {
			t.Errorf("(-want +got):\n%s", diff)
		}
		n.confirm(job, "+ACK again", "")
		n.wantJobRows(1)

		must[jsapi.Response](n, "CONSUMER.DURABLE.CREATE.H.F", m{"stream_name": "H", "config": m{
			"durable_name": "F", "ack_policy": "explicit", "filter_subject": "done.>",
		}})
		got := n.Deliveries(n.Send("$JS.API.CONSUMER.MSG.NEXT.H.F", "", `{"batch":2,"no_wait":true}`))
		if len(got) != 1 || got[0].Subject != "done.s.a" {
			t.Errorf("a consumer of the history got %+v", got)
		}
	})
}

func TestEveryEndOfAJobLeavesARecord(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		settings m
		end      func(n *node, job sent)
		want     string
	}{
		"ack":          {nil, func(n *node, job sent) { n.confirm(job, "+ACK", "") }, "1 done"},
		"ack and pull": {nil, func(n *node, job sent) { n.Send(job.Reply, "", "+NXT") }, "1 done"},
		"late ack": {nil, func(n *node, job sent) {
			pass(31 * time.Second)
			n.confirm(job, "+ACK late", "")
		}, "1 done late"},
		"term": {nil, func(n *node, job sent) { n.confirm(job, "+TERM", "") }, "1 dead"},
		"term without a dead-letter stream": {nil, func(n *node, job sent) {
			deadPair{n}.setQueue("UPDATE", m{"metadata": m{jsapi.MetaJobs: "true", jsapi.MetaHistory: "H"}})
			n.confirm(job, "+TERM", "")
		}, "1 dead"},
		"delete": {nil, func(n *node, _ sent) { n.Call("STREAM.MSG.DELETE.S", `{"seq":1}`) }, "1 cancelled"},
		"delete without a consumer": {nil, func(n *node, _ sent) {
			n.Call("CONSUMER.DELETE.S.W", "")
			n.Call("STREAM.MSG.DELETE.S", `{"seq":1}`)
		}, "1 cancelled"},
		"partial purge": {nil, func(n *node, _ sent) { n.Call("STREAM.PURGE.S", `{"filter":"s.a"}`) }, "1 cancelled"},
		"max_age":       {m{"max_age": 10 * time.Second}, func(*node, sent) { pass(11 * time.Second) }, "1 cancelled"},
		"max_msgs":      {m{"max_msgs": 1}, func(n *node, _ sent) { n.PublishJob("s.b") }, "1 cancelled"},
		"TTL":           {m{"allow_msg_ttl": true}, func(*node, sent) { pass(11 * time.Second) }, "1 cancelled"},
	} {
		for how, run := range map[string]func(*node, func()){
			"undisturbed": func(_ *node, f func()) { f() },
			"under a new leader": func(n *node, f func()) {
				n.FailOver()
				f()
			},
		} {
			t.Run(name+"/"+how, func(t *testing.T) {
				t.Parallel()
				withHistory(t, Config{}, tc.settings, func(t *testing.T, n *node) {
					if name == "TTL" {
						n.PublishJob("s.a", jsapi.HdrTTL, "10s")
					} else {
						n.PublishJob("s.a")
					}
					job := n.WantJobs(1)[0]
					n.replyWith(job, "+WPI", "", jsapi.HdrJobProgress, "half")
					run(n, func() { tc.end(n, job) })
					if got := n.wantRecords(tc.want)[0]; got.Progress != "half" || (got.Attempts != 1 && got.Consumer != "") {
						t.Errorf("record %+v", got)
					}
				})
			})
		}
	}
}

func TestAFullPurgeAndSchedulesLeaveNoRecordsOrRows(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, m{"allow_msg_schedules": true}, func(_ *testing.T, n *node) {
		schedule := []string{jsapi.HdrSchedule, "@hourly", jsapi.HdrScheduleTarget, "s.b"}
		n.WantError(n.Publish("s.cron", header(append(schedule, jsapi.HdrJobID, "a")...), ""), jsapi.CodeBadRequest,
			"cannot be combined with Nats-Schedule")
		n.PublishJob("s.cron", schedule...)
		n.Call("STREAM.MSG.DELETE.S", `{"seq":1}`)
		n.wantID("a", 2, false)
		n.replyWith(n.WantJobs(2)[0], "-NAK 1h", "", jsapi.HdrJobProgress, "half", jsapi.HdrJobError, "failed")
		n.Call("STREAM.PURGE.S", "")
		n.wantRecords()
		n.wantJobRows(1)
		n.wantID("a", 3, false)
	})
}

func TestAnIDIsTakenUntilTheHistorysAgeHasPassed(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.setHistory("UPDATE", m{"max_msgs": 2, "max_age": time.Hour})
		n.wantID("a", 1, false)
		n.wantID("a", 1, true)
		n.wantID("a", 2, false, jsapi.HdrJobTenant, "other", jsapi.HdrJobUnique, "a")
		n.wantID("b", 3, false, jsapi.HdrJobUnique, "a")
		n.wantID("a", 1, true, jsapi.HdrJobUnique, "a") // the ID is checked first
		n.wantID("c", 3, true, jsapi.HdrJobUnique, "a")
		n.WantError(n.Publish("s.a", header(jsapi.HdrJobID, strings.Repeat("x", 256)), ""), jsapi.CodeBadRequest, "255 bytes")
		running := n.Fetch(3)
		finish := func(seq uint64) {
			for i, got := range n.Seqs(running) {
				if got == seq {
					n.confirm(running[i], "+ACK", "")
				}
			}
		}
		finish(1)
		finish(2)
		n.FailOver()
		n.wantID("a", 1, true)
		n.wantID("a", 2, true, jsapi.HdrJobTenant, "other")
		finish(3) // evicts the record of job 1
		n.wantID("a", 1, true)
		n.FailOver()
		pass(2 * time.Hour)
		n.wantRecords()
		n.wantHistoryRows(0)
		n.wantID("a", 4, false)
		n.wantID("b", 5, false)

		for _, job := range n.WantJobs(4, 5) {
			n.confirm(job, "+ACK", "")
		}
		must[jsapi.SuccessResponse](n, "STREAM.DELETE.S", nil)
		n.CreateJobQueue(nil, m{jsapi.MetaHistory: "H"})
		n.wantID("b", 1, false) // a new queue does not inherit IDs
		n.Call("STREAM.PURGE.H", "")
		n.wantHistoryRows(0)
	})
}

func TestErrorsAndProgressOutliveAttemptsLeadersAndConsumers(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.a", "Own", "header")
		next := func(want string) sent {
			t.Helper()
			job := n.WantJobs(1)[0]
			if own, _ := jsapi.HeaderGet([]byte(job.Header), "Own"); progressOf(job) != want || string(own) != "header" {
				t.Fatalf("delivered with %q, want the progress %q", job.Header, want)
			}
			return job
		}
		first := next("")
		n.Replan(func() { n.Send(first.Reply, header(jsapi.HdrJobProgress, "row 10\nForged: x"), "-NAK first") })
		second := next("row 10 Forged: x")
		n.replyWith(first, "+WPI", jsapi.ReplyErrLeaseLost, jsapi.HdrJobProgress, "stale")
		n.replyWith(first, "-NAK", jsapi.ReplyErrLeaseLost, jsapi.HdrJobError, "stale")
		n.replyWith(second, "+WPI", "", jsapi.HdrJobProgress, "row 20")
		n.FailOver()
		pass(time.Minute)
		must[jsapi.SuccessResponse](n, "CONSUMER.DELETE.S.W", nil)
		n.CreateConsumer("W", m{"max_deliver": 3, "metadata": m{jsapi.MetaRetryMax: "0s"}})
		n.replyWith(next("row 20"), `-NAK {"delay":0}`, "", jsapi.HdrJobProgress, "")
		n.replyWith(next(""), "-NAK ignored", "", jsapi.HdrJobError, "from the header")
		long := "x" + strings.Repeat("é", jsapi.MaxJobErrorBytes)
		n.confirm(next(""), "-NAK "+long, "")

		got := n.wantRecords("1 dead")[0]
		want := []string{"nak first", "ack_wait", "nak", "nak from the header", "nak " + long[:jsapi.MaxJobErrorBytes-1]}
		if diff := cmp.Diff(want, errorsOf(&got)); diff != "" || got.Reason != "nak" || got.DeadSeq != 1 || got.Attempts != 3 {
			t.Errorf("record %+v, errors (-want +got):\n%s", got, diff)
		}
		letter := deadPair{n}.messages("D")[0].Header
		if detail, _ := jsapi.HeaderGet(letter, jsapi.HdrDeadDetail); string(detail) != long[:jsapi.MaxJobErrorBytes-1] {
			t.Errorf("the letter has the headers %q", letter)
		}
		n.wantJobRows(1)
	})
}

func TestAJobKeepsItsLastTenErrors(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.a", jsapi.HdrJobMaxAttempts, "20")
		for i := range 12 {
			n.confirm(n.WantJobs(1)[0], fmt.Sprint("-NAK try ", i), "")
		}
		n.confirm(n.WantJobs(1)[0], "+TERM no such user", "")
		got := errorsOf(&n.wantRecords("1 dead")[0])
		if len(got) != 10 || got[0] != "nak try 3" || got[9] != "term no such user" {
			t.Errorf("errors %q", got)
		}
	})
}

func TestAWorkerLearnsThatItsJobHasEndedAndKeepsTheKey(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.a", jsapi.HdrJobKey, "k")
		n.PublishJob("s.a", jsapi.HdrJobKey, "k")
		job := n.WantJobs(1)[0]
		n.Call("STREAM.MSG.DELETE.S", `{"seq":1}`)
		for range 3 {
			pass(20 * time.Second)
			n.replyWith(job, "+WPI", jsapi.ReplyErrCancelled, jsapi.HdrJobProgress, "still at it")
			n.WantJobs()
		}
		n.confirm(job, "-NAK stopped", "")
		n.confirm(n.WantJobs(2)[0], "+ACK", "")
		n.wantRecords("1 cancelled", "2 done")
		n.wantJobRows(1)
	})
}

func TestALateAckThatRemovesALetterCorrectsTheRecord(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.wantID("a", 1, false, jsapi.HdrJobMaxAttempts, "1")
		job := n.WantJobs(1)[0]
		pass(31 * time.Second)
		n.wantRecords("1 dead")
		n.Replan(func() { n.Send(job.Reply, "", "+ACK slow") })
		if got := n.wantRecords("1 done slow")[0]; got.Reason != "" || got.DeadSeq != 0 {
			t.Errorf("record %+v", got)
		}
		deadPair{n}.wantPayloads("D", "")
		n.wantID("a", 1, true)
		n.wantHistoryRows(2)
	})
}

func TestARedrivenJobKeepsItsIDAndLosesItsNotes(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		pair := deadPair{n}
		n.wantID("a", 1, false)
		n.replyWith(n.WantJobs(1)[0], "+TERM broken", "", jsapi.HdrJobProgress, "half")
		n.wantID("a", 1, true)
		pair.wantRedriven(n.Send(redriveS, "", ""), 1, 0, 0)
		n.wantID("a", 2, true)
		job := n.WantJobs(2)[0]
		n.confirm(job, "+ACK fixed", "")
		got := n.wantRecords("1 dead", "2 done fixed")[1]
		if progressOf(job) != "" || got.ID != "a" || got.Progress != "" || got.Errors != nil {
			t.Errorf("delivered with %q, recorded as %+v", job.Header, got)
		}
		n.Call("STREAM.MSG.DELETE.H", `{"seq":1}`)
		n.wantID("a", 2, true)

		n.wantID("b", 3, false)
		n.confirm(n.WantJobs(3)[0], "+TERM", "")
		n.Call("STREAM.PURGE.H", "")
		n.wantID("b", 4, false)
		pair.wantRedriven(n.Send(redriveS, "", ""), 0, 1, 0)
	})
}

func TestHistoryNeverBlocksAnAck(t *testing.T) {
	t.Parallel()
	const count = 100
	for name, tc := range map[string]struct {
		cfg      Config
		block    func(n *node)
		keepsIDs bool
	}{
		"deleted": {Config{}, func(n *node) { must[jsapi.SuccessResponse](n, "STREAM.DELETE.H", nil) }, false},
		"replaced by a plain stream": {Config{}, func(n *node) {
			must[jsapi.SuccessResponse](n, "STREAM.DELETE.H", nil)
			n.setHistory("CREATE", m{"metadata": nil})
		}, false},
		"max_bytes":                        {Config{}, func(n *node) { n.setHistory("UPDATE", m{"max_bytes": 100}) }, false},
		"max_bytes that short records fit": {Config{}, func(n *node) { n.setHistory("UPDATE", m{"max_bytes": 1000}) }, true},
		"quota":                            {Config{Quotas: maxFile(10_000)}, func(*node) {}, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withHistory(t, tc.cfg, nil, func(t *testing.T, n *node) {
				n.Burst(count, func(i int) (string, string) { return "s.a", header(jsapi.HdrJobID, fmt.Sprint(i)) })
				tc.block(n)
				for _, job := range n.Fetch(count) {
					n.confirm(job, "+ACK "+strings.Repeat("r", 10_000), "")
				}
				wantDropped, holder := uint64(count), uint64(count+1)
				if tc.keepsIDs {
					wantDropped, holder = 0, count
				}
				if dropped := n.Server.JobRecordsDropped(); dropped != wantDropped || n.StreamState().Msgs != 0 {
					t.Errorf("%d records were dropped and %d jobs are left", dropped, n.StreamState().Msgs)
				}
				n.wantJobRows(1)
				n.wantID(fmt.Sprint(count-1), holder, tc.keepsIDs)
			})
		})
	}
}

func TestHistoryLeavesQuotaForJobs(t *testing.T) {
	t.Parallel()
	const count, quota = 100, 20_000
	for name, quotas := range map[string]*Quotas{"account": maxFile(quota), "server": {MaxStore: quota, MaxMemory: -1}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{Quotas: quotas}, nil, func(t *testing.T, n *node) {
				for seq := uint64(1); seq <= count; seq++ {
					n.WantAck(n.Publish("s.a", "", "job"), fmt.Sprintf(`{"stream":"S","seq":%d}`, seq))
					n.confirm(n.WantJobs(seq)[0], "+ACK", "")
				}
				kept := n.records()
				if len(kept) < count/5 || kept[0].Seq == 1 || kept[len(kept)-1].Seq != count {
					t.Fatalf("kept %d records, of the jobs %d to %d", len(kept), kept[0].Seq, kept[len(kept)-1].Seq)
				}
				n.wantHistoryRows(len(kept) + 1)
				n.wantEvicted("a storage quota")
				for range quota * 2 / 5 / 100 {
					if got := n.Reply(n.Publish("s.a", "", ingresstest.HundredBytes)).Body; strings.Contains(got, "error") {
						t.Fatalf("the history has left no room for jobs: %s", got)
					}
				}
			})
		})
	}
}

func TestHistoryCanBeAddedToAQueueWithJobs(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		pair := deadPair{n}
		pair.setQueue("CREATE", nil)
		pair.setTarget("CREATE", nil)
		n.CreateConsumer("W", m{"max_deliver": 1})
		n.WantError(n.Publish("s.a", header(jsapi.HdrJobID, "a"), ""), jsapi.CodeBadRequest, jsapi.MetaHistory)
		for range 4 {
			n.PublishJob("s.a")
		}
		running := n.WantJobs(1, 2, 3, 4)
		n.replyWith(running[0], "+WPI", "", jsapi.HdrJobProgress, strings.Repeat("ignored", 100))
		n.wantJobRows(5) // state and leases
		n.replyWith(running[1], "-NAK from the body", "", jsapi.HdrJobError, "ignored")
		if letter := pair.messages("D")[0].Header; !bytes.Contains(letter, []byte("Detail: from the body\r\n")) {
			t.Errorf("the letter has the headers %q", letter)
		}
		n.Call("STREAM.MSG.DELETE.S", `{"seq":3}`)
		n.confirm(running[2], "+WPI", "")

		n.setHistory("CREATE", nil)
		n.FailOver() // leaves H unloaded
		pair.setQueue("UPDATE", m{"metadata": m{jsapi.MetaJobs: "true", jsapi.MetaHistory: "H"}})
		n.confirm(running[0], "+ACK result", "")
		n.wantRecords("1 done result")

		must[jsapi.SuccessResponse](n, "STREAM.DELETE.H", nil)
		n.setHistory("CREATE", nil)
		n.confirm(running[3], "+ACK", "")
		n.wantRecords("4 done")
	})
}

// A history stream whose consumers have more pending rows than one step of a load reads must still be ready before its
// queue ends a job.
func TestAQueueLoadsItsHistoryFirst(t *testing.T) {
	t.Parallel()
	const count = 4200
	withHistory(t, Config{MaxLoadedStreams: 1}, m{"max_age": time.Minute}, func(t *testing.T, n *node) {
		n.Burst(count, func(int) (string, string) { return "s.a", "" })
		n.Call("STREAM.PURGE.S", `{"filter":"s.a"}`)
		must[jsapi.Response](n, "CONSUMER.DURABLE.CREATE.H.F", m{"stream_name": "H", "config": m{
			"durable_name": "F", "ack_policy": "explicit", "ack_wait": time.Hour, "max_ack_pending": 2 * count,
		}})
		inbox := n.Send("$JS.API.CONSUMER.MSG.NEXT.H.F", "", fmt.Sprintf(`{"batch":%d}`, count+2))
		pass(time.Second)
		if got := len(n.Deliveries(inbox)); got != count {
			t.Fatalf("%d records were delivered, want %d", got, count)
		}
		n.PublishJob("s.a")
		n.withoutLeader(2 * time.Minute)
		pass(time.Minute)
		n.PublishJob("s.a")
		n.confirm(n.WantJobs(count + 2)[0], "+ACK", "")
		got := n.Deliveries(n.Send("$JS.API.CONSUMER.MSG.NEXT.H.F", "", `{"batch":3,"no_wait":true}`))
		if len(got) != 2 || got[0].Subject != "cancelled.s.a" || got[1].Subject != "done.s.a" {
			t.Errorf("the last records are %+v; %d were dropped", got, n.Server.JobRecordsDropped())
		}
	})
}

func TestRecordsExpireUnderANewLeaderAfterARebuild(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.setHistory("UPDATE", m{"max_age": time.Hour})
		n.PublishJob("s.a")
		job := n.WantJobs(1)[0]
		n.Replan(func() { n.Send(job.Reply, "", "+ACK") })
		n.wantRecords("1 done")
		n.FailOver()
		pass(2 * time.Hour)
		n.wantRecords()
	})
}

func TestHistorySettingsAreChecked(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		rejected := func(verb string, cfg, settings m, text string) {
			t.Helper()
			cfg = maps.Clone(cfg)
			maps.Copy(cfg, settings)
			body, _ := json.Marshal(cfg)
			n.WantError(n.Send(fmt.Sprint("$JS.API.STREAM.", verb, ".", cfg["name"]), "", string(body)),
				jsapi.CodeStreamInvalidConfig, text)
		}
		metadata := func(kv ...string) m {
			all := m{}
			for i := 0; i < len(kv); i += 2 {
				all[kv[i]] = kv[i+1]
			}
			return m{"metadata": all}
		}
		queue := m{"name": "S", "subjects": []string{"s.>"}, "retention": "workqueue"}
		history := m{"name": "H", "metadata": m{jsapi.MetaHistoryFor: "S"}}
		named := func(name string) m { return metadata(jsapi.MetaJobs, "true", jsapi.MetaHistory, name) }
		n.CreateJobQueue(nil, nil)
		rejected("UPDATE", queue, named("S"), "another stream")
		rejected("UPDATE", queue, named("a.b"), "name of a stream")
		rejected("UPDATE", queue, metadata(jsapi.MetaJobs, "true", jsapi.MetaHistory, "H", jsapi.MetaDeadLetter, "H"), "different")
		rejected("CREATE", history, metadata(jsapi.MetaHistory, "X"), "only on a job queue")
		rejected("CREATE", history, metadata(jsapi.MetaHistoryFor, "H"), "not itself")
		rejected("CREATE", history, metadata(jsapi.MetaHistoryFor, "S", jsapi.MetaDeadLetterFor, "S"), "dead-letter stream")
		rejected("CREATE", history, m{"retention": "workqueue", "metadata": m{jsapi.MetaHistoryFor: "S", jsapi.MetaJobs: "true"}},
			"can not be a history stream")
		for text, settings := range map[string]m{
			"retention limits": {"retention": "workqueue"}, "discard old": {"discard": "new"},
			"max_msg_size": {"max_msg_size": 100}, "max_msgs_per_subject": {"max_msgs_per_subject": 1},
			"allow_msg_ttl": {"allow_msg_ttl": true},
		} {
			rejected("CREATE", history, settings, text)
		}
		n.setHistory("CREATE", nil)
		rejected("UPDATE", history, m{"sealed": true}, "sealed")
		rejected("UPDATE", history, metadata(), jsapi.MetaHistoryFor)
		deadPair{n}.setQueue("UPDATE", metadata(jsapi.MetaJobs, "true", "Holdfast.History", "H"))
		rejected("UPDATE", queue, named("OTHER"), "change or remove")
		rejected("UPDATE", queue, metadata(jsapi.MetaJobs, "true"), "change or remove")
		n.WantError(n.Publish("H", "", "{}"), jsapi.CodeBadRequest, "accepts no publishes")
		n.WantError(n.Send("$JS.API.STREAM.IMPORT.H", "", `{"source":"x"}`), jsapi.CodeBadRequest, "accepts no import")
	})
}

// Each envelope is refused, lost, or applied without the leader learning of it, and workers repeat their acks.
func TestEachJobHasOneRecordThroughRebuildsAndLeaderChanges(t *testing.T) {
	t.Parallel()
	const count = 60
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		publish := func(i int) (string, string) { return "s.a", header(jsapi.HdrJobID, fmt.Sprint(i)) }
		n.Burst(count, publish)
		var want []string
		for i, job := range n.Fetch(count) {
			ack := fmt.Sprint("+ACK r", i)
			n.Term.Hold()
			n.Send(job.Reply, "", ack)
			switch i % 3 {
			case 0:
				n.Term.Reject(record.ErrRefused)
				n.Term.Release()
			case 1:
				n.Term.Lose()
				n.FailOver()
			default:
				n.FailOver()
			}
			n.confirm(job, ack, "")
			want = append(want, fmt.Sprint(i+1, " done r", i))
		}
		n.wantRecords(want...)
		n.Burst(count, publish)
		n.WantMessages(0, "after the IDs were published again")
		n.wantJobRows(1)
		n.wantHistoryRows(2 * count)
	})
}

func TestAnImportRejectsARepeatedID(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateJobQueue(nil, m{jsapi.MetaHistory: "H"})
		n.MustImport(importBatch(0, oldMessage(1, time.Hour, jsapi.HdrJobID, "a")))
		n.WantError(n.SendImport(importBatch(1, oldMessage(2, time.Minute, jsapi.HdrJobID, "a"))), jsapi.CodeBadRequest,
			"message 2 cannot become a job: an earlier one has its Holdfast-Id")
	})
}
