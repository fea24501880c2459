package scenarios_test

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest"
	"github.com/holdfast-mq/holdfast/ingress/jobs/failure"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/coalesce"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/declare"
)

const redriveEntry = `{"kind":"redrive"}`

// declareUndo makes undo the failure task of trip, and of itself.
func (n *node) declareUndo(headers m) {
	n.T.Helper()
	undo := m{"task": "undo", "headers": headers}
	must[jsapi.DeclareResponse](n, "JOB.DECLARE.S", m{"failure_tasks": m{"trip": undo, "undo": undo}})
}

func (n *node) fetchSupported(consumer string) []sent {
	return n.Deliveries(n.Pull(consumer, `{"batch":200,"no_wait":true,"holdfast_workflows":true}`))
}

func (n *node) wantSupported(want ...uint64) []sent {
	n.T.Helper()
	got := n.fetchSupported("W")
	if !slices.Equal(n.Seqs(got), want) {
		n.T.Fatalf("got the jobs %v, want %v", n.Seqs(got), want)
	}
	return got
}

func failureOf(job sent) (r failure.Record) {
	value, _ := jsapi.HeaderGet([]byte(job.Header), "Holdfast-Failure")
	text, _ := base64.StdEncoding.DecodeString(string(value))
	_ = json.Unmarshal(text, &r) // empty for other jobs
	return r
}

func withEntry(at int, entry, reply string) string {
	return fmt.Sprintf("+JOURNAL {\"at\":%d,\"count\":1}\n%s\n%s", at, entry, reply)
}

func (n *node) saveEntry(job sent, at int, entry string) {
	n.T.Helper()
	if got := n.Reply(n.Send(job.Reply, "", withEntry(at, entry, ""))).Body; !strings.HasPrefix(got, "+SAVED") {
		n.T.Fatalf("the append got %q", got)
	}
}

// wantRead checks all entries of a running job or, if suffix is " failure", of its failed job.
func (n *node) wantRead(job sent, suffix string, want ...string) {
	n.T.Helper()
	var got []string
	for page := "first"; page != ""; {
		var ok bool
		page, ok = strings.CutPrefix(n.Reply(n.Send(job.Reply, "", fmt.Sprint("+READ ", len(got), suffix))).Body, "+LINES\n")
		if !ok {
			n.T.Fatalf("+READ got %q", page)
		}
		for line := range strings.Lines(page) {
			_, entry, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "\t")
			got = append(got, entry)
		}
	}
	if !slices.Equal(got, want) {
		n.T.Fatalf("%s: +READ%s got %.60q, want %.60q", job.Reply, suffix, got, want)
	}
}

func (n *node) wantRedrive(req m, redriven uint64, skipped jsapi.RedriveSkips) {
	n.T.Helper()
	if got := must[jsapi.RedriveResponse](n, "STREAM.REDRIVE.S", req); got.Redriven != redriven || got.SkippedFor != skipped {
		n.T.Fatalf("redrive %v: %+v, want %d and %+v", req, got, redriven, skipped)
	}
}

func TestEachEndWithoutSuccessEnqueuesOneFailureJobInAFullQueue(t *testing.T) {
	t.Parallel()
	reply := func(body string) func(*node, sent) { return func(n *node, job sent) { n.confirm(job, body, "") } }
	sleep := func(n *node, job sent) { n.confirm(job, "+SNOOZE 2h", ""); pass(61 * time.Minute) }
	for name, c := range map[string]struct {
		end                 func(*node, sent)
		state, reason, text string
		settings            m
		headers             []string
	}{
		"term": {end: reply("+TERM no rooms"), state: "dead", reason: "term", text: "no rooms"},
		"nak":  {end: reply("-NAK no rooms"), state: "dead", reason: "nak", text: "no rooms", settings: m{"discard": "old"}},
		"no dead letters": {
			end: reply("+TERM no rooms"), state: "dead", reason: "term", text: "no rooms",
			settings: m{"metadata": m{jsapi.MetaJobs: "true", jsapi.MetaHistory: "H"}},
		},
		"crash":   {end: func(*node, sent) { pass(time.Minute) }, state: "dead", reason: "ack_wait"},
		"max_age": {end: sleep, state: "cancelled", reason: "expired", settings: m{"max_age": time.Hour}},
		"TTL": {
			end: sleep, state: "cancelled", reason: "expired", settings: m{"allow_msg_ttl": true},
			headers: []string{jsapi.HdrTTL, "1h"},
		},
		"cancel": {end: func(n *node, job sent) { sleep(n, job); n.jobCall("CANCEL", m{"seq": 1}) }, state: "cancelled"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			settings := m{"max_msgs": 1, "discard": "new"}
			maps.Copy(settings, c.settings)
			withHistory(t, Config{}, settings, func(t *testing.T, n *node) {
				n.PublishJob("s.trip", append(c.headers, jsapi.HdrJobID, "t1", jsapi.HdrJobTenant, "acme", jsapi.HdrJobKey, "k",
					jsapi.HdrJobPriority, "7", jsapi.HdrJobMaxAttempts, "1", "Locale", "de")...)
				n.declareUndo(m{jsapi.HdrJobMaxAttempts: "9"})
				trip := n.wantSupported(1)[0]
				n.saveEntry(trip, 0, "charge")
				c.end(n, trip)
				n.FailOver()
				n.confirm(trip, "+ACK", jsapi.ReplyErrLeaseLost)
				undo := n.wantSupported(2)[0]
				want := failure.Record{
					Task: "trip", Seq: 1, ID: "t1", State: jsapi.JobState(c.state), Reason: c.reason, Error: c.text,
				}
				if failureOf(undo) != want || undo.Body != "x" || !strings.Contains(undo.Header, "Locale: de") ||
					strings.Contains(undo.Header, jsapi.HdrTTL) {
					t.Fatalf("delivered %+v with %+v, want %+v", undo, failureOf(undo), want)
				}
				n.wantRead(undo, " failure", "charge")
				n.confirm(undo, "+ACK", "")
				if name == "crash" {
					n.confirm(trip, "+ACK", jsapi.ReplyErrLeaseLost)
				}
				if all := n.records(); len(all) != 2 || all[0].FailureSeq != 2 || all[1].FailureOf != 1 ||
					all[1].Subject != "s.undo" || all[1].Tenant != "acme" || all[1].Priority != 7 || all[1].MaxAttempts != 9 ||
					all[1].Key+all[1].ID != "" {
					t.Fatalf("records %+v", all)
				}
				n.wantJobRows(2) // the consumer's state and the declaration
			})
		})
	}
}

func TestReplacementsPurgesAndPublishersMakeNoFailureJob(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.declareUndo(nil)
		for range 2 {
			n.PublishJob("s.trip", jsapi.HdrJobUnique, "u", jsapi.HdrJobReplace, "true")
		}
		n.Call("STREAM.MSG.DELETE.S", `{"seq":2}`)
		for _, purge := range []string{`{"filter":"s.trip"}`, ""} {
			n.PublishJob("s.trip")
			n.Call("STREAM.PURGE.S", purge)
		}
		n.PublishJob("s.trip")
		trip := n.wantSupported(5)[0]
		n.confirm(trip, withEntry(0, "secret", "+TERM"), "")
		n.wantSupported(6)

		n.WantError(n.Publish("s.undo", header("Holdfast-Failure", "e30="), "x"), jsapi.CodeBadRequest, "unknown header")
		n.PublishJob("s.undo", "X-Holdfast-Failure-Of", "5")
		forged := n.wantSupported(7)[0]
		if n.wantRead(forged, " failure"); failureOf(forged).Seq != 0 || n.jobCall("INFO", m{"seq": 7}).FailureOf != 0 {
			t.Errorf("a publisher has made the failure job %+v", forged)
		}
		n.Call("STREAM.PURGE.S", "")
		n.Call("STREAM.RELEASE.S", `{"all":true}`)
		n.wantJobRows(2)
		n.Call("STREAM.PURGE.D", "")
		n.wantLetterRows(0)
	})
}

func TestFailureTasksAreDeclaredAndRemoved(t *testing.T) {
	t.Parallel()
	const undo = `{"failure_tasks":{"trip":{"task":"undo"}}}`
	metadata := m{jsapi.MetaJobs: "true", jsapi.MetaHistory: "H", jsapi.MetaDeadLetter: "D", jsapi.MetaTenantToken: "2"}
	withHistory(t, Config{}, m{"metadata": metadata}, func(t *testing.T, n *node) {
		for task, text := range map[string]string{
			`{"task":"a.*"}`: "invalid task", `{"task":"u","headers":{"Holdfast-Tenant":"b"}}`: "is not accepted",
			`{"task":"u","headers":{"Holdfast-Timeout":"soon"}}`:       "invalid Holdfast-Timeout",
			`{"task":"u","headers":{"Holdfast-Timeout":"1s\r\nA: b"}}`: "on one line",
		} {
			n.WantError(n.sendJobCall("DECLARE", `{"failure_tasks":{"trip":`+task+`}}`), jsapi.CodeBadRequest, text)
		}
		wantSubject := func(want string, kv ...string) {
			t.Helper()
			var got string
			if seq := n.jobCall("CANCEL", m{"seq": n.PublishJob("s.acme.trip", kv...).Seq}).FailureSeq; seq != 0 {
				got = n.jobCall("INFO", m{"seq": seq}).Subject
			}
			if got != want {
				t.Fatalf("the failure job has the subject %q, want %q", got, want)
			}
		}
		wantSubject("s.acme.trip", "X-Holdfast-Failure-Task", "true")
		n.WantJobs() // an older worker would run the task itself
		n.Replan(func() { n.Call("JOB.DECLARE.S", undo) })
		n.FailOver()
		if got := must[declare.Response](n, "JOB.DECLARE.S", m{}); !got.Workflows || got.FailureTasks["trip"].Task != "undo" {
			t.Errorf("declared %+v", got)
		}
		wantSubject("s.acme.undo")
		n.Call("JOB.DECLARE.S", `{"failure_tasks":{"trip":null}}`)
		wantSubject("")
	})
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.WantError(n.sendJobCall("DECLARE", undo), jsapi.CodeBadRequest, "needs a queue with history")
	})
}

func TestAFailureJobInAnotherServiceWaitsForTheLeaseAndReadsTheCheckpoint(t *testing.T) {
	t.Parallel()
	for name, stop := range map[string]func(*node){
		"lease expires":    func(*node) { pass(time.Minute) },
		"lease released":   func(n *node) { n.Call("STREAM.RELEASE.S", `{"all":true}`) },
		"consumer deleted": func(n *node) { n.Call("CONSUMER.DELETE.S.W", "") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
				n.declareUndo(nil)
				n.PublishJob("s.trip")
				trip := n.WantJobs(1)[0]
				n.jobCall("CANCEL", m{"seq": 1})
				n.declareService("U", "undo")
				n.Call("CONSUMER.DELETE.S.U", "")
				n.declareService("U", "undo")
				n.wantHeld(2, jsapi.JobWaiting, jsapi.HeldByFailedJob)
				n.WantError(n.sendJobCall("RUN", `{"seq":2}`), jsapi.CodeBadRequest, "the worker of job 1")
				n.replyWith(trip, "+WPI", jsapi.ReplyErrCancelled, saving("{\n\"a\": 1}")...)
				if len(n.fetchSupported("U")) > 0 {
					t.Fatal("the failure job runs beside its failed job")
				}
				stop(n)
				n.wantRead(n.fetchSupported("U")[0], " failure", "{\"kind\":\"checkpoint\"}\t{\"a\":1}")
			})
		})
	}
}

func TestAWaiterThatDiesWithoutAConsumerGetsOneFailureJob(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.declareUndo(nil)
		n.Call("CONSUMER.DELETE.S.W", "")
		n.PublishJob("s.a", hdrBatch, "b")
		n.PublishJob("s.trip", jsapi.HdrJobAfter, "b")
		n.jobCall("CANCEL", m{"seq": 1})
		n.recreateConsumer()
		if got := failureOf(n.wantSupported(3)[0]); got.Seq != 2 || got.Reason != jsapi.JobReasonDependency {
			t.Errorf("failure %+v", got)
		}
	})
}

func TestLargeFailureJobsAreSpreadOverEnvelopes(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"replies", "crash", "expiry"} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{}, m{"max_age": time.Hour}, func(t *testing.T, n *node) {
				n.declareUndo(nil)
				var replies []string
				for seq := range uint64(6) {
					n.Publish("s.trip", header(jsapi.HdrJobMaxAttempts, "1"), strings.Repeat("p", 1<<20-2000))
					if how != "expiry" {
						replies = append(replies, n.wantSupported(seq + 1)[0].Reply, "", "+TERM "+strings.Repeat("e", 8000))
					}
				}
				if how == "replies" {
					n.wantAnswers(n.SendReplies("W", replies...), "", "", "", "", "", coalesce.AnswerAgain)
					if undo := n.fetchSupported("W")[0]; len(undo.Header)+len(undo.Body) > 1<<20 || failureOf(undo).Error == "" {
						t.Errorf("a delivery has the header %q", undo.Header)
					}
					return
				}
				pass(map[string]time.Duration{"crash": 30 * time.Second, "expiry": time.Hour}[how] - time.Second)
				n.Term.Hold()
				pass(2 * time.Second)
				for last := uint64(6); last < 12; {
					n.Term.Commit()
					row, _ := n.Group.Store.Stream(1)
					if row.State.LastSeq > last+5 {
						t.Fatal("one envelope has all failure jobs")
					}
					last = row.State.LastSeq
				}
				n.Term.Release()
			})
		})
	}
}

func TestADeadLetterKeepsItsWorkflowThroughAPurgeOfTheQueue(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.trip")
		message := m{"seq": 1, "follow": true, "topic": "chat", "value": []byte("hi"), "message_id": "m1"}
		n.jobCall("SIGNAL", message)
		n.confirm(n.wantSupported(1)[0], "+RESTART {}\nround 2", "")
		large := "step\t" + strings.Repeat("v", 100<<10)
		n.confirm(n.wantSupported(1)[0], withEntry(1, large, "+TERM"), "")
		n.Call("STREAM.PURGE.S", "")
		for range 2 { // with its record, and without
			n.FailOver()
			if got := n.jobCall("INFO", m{"seq": 1, "journal_from": 1}); got.Seq != 1 || got.State != jsapi.JobDead ||
				!strings.HasSuffix(got.Journal.Lines, large+"\n") {
				t.Fatalf("the dead job has the journal %.80v", got.Journal)
			}
			n.Call("STREAM.PURGE.H", "")
		}
		n.WantError(n.Send(redriveS, "", `{"forget":["a"],"restart":true}`), jsapi.CodeBadRequest, "forgets all steps")
		n.WantError(n.Send(redriveS, "", `{"forget":[""]}`), jsapi.CodeBadRequest, `invalid "forget"`)
		n.wantRedrive(m{"forget": []string{"a\n"}}, 1, jsapi.RedriveSkips{})
		n.wantLetterRows(0)
		n.WantJobs()
		job := n.wantSupported(2)[0]
		n.wantRead(job, "", `{"kind":"restart"}`, large, redriveEntry, `{"kind":"forget","name":"a\n"}`)
		events := n.Reply(n.Send(job.Reply, "", `+AWAIT {"waits":[{"name":"w","topics":["chat"]}]}`)).Body
		if job.Body != "round 2" || !strings.Contains(events, `"aGk="`) ||
			!must[jsapi.JobSignalResponse](n, "JOB.SIGNAL.S", message).Duplicate {
			t.Errorf("the job has the arguments %q and the events %s, or has forgotten a message ID", job.Body, events)
		}
	})
}

func TestTheNextLeaderContinuesARedriveWithItsOptions(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		const count = 130 // more than one step
		n.declareUndo(nil)
		n.Burst(count, func(int) (string, string) { return "s.trip", "" })
		var replies []string
		for _, job := range n.fetchSupported("W") {
			replies = append(replies, job.Reply, "", withEntry(0, "a", "+TERM"))
		}
		n.SendReplies("W", replies...)
		n.Call("STREAM.PURGE.S", "")
		n.Term.Hold()
		inbox := n.Send(redriveS, "", `{"force":true,"forget":["a"]}`)
		n.Term.Commit()
		n.WantNoReply(inbox, "a step is left")
		n.FailOver()
		pass(time.Second)
		n.wantRead(n.fetchSupported("W")[count-1], "", "a", redriveEntry, `{"kind":"forget","name":"a"}`)
	})
}

// failChild runs the workflow 1 until it has seen the death of its child 2, which followed that of the grandchild 3.
func (n *node) failChild() (parent sent) {
	n.T.Helper()
	n.PublishJob("s.trip")
	for i, batch := range []string{"children", "grandchildren"} {
		job := n.wantSupported(uint64(i + 1))[0]
		n.saveEntry(job, 0, "map")
		n.PublishJob("s.ship", child(job, batch, 0)...)
		n.confirm(job, `+AWAIT {"suspend":true,"waits":[{"name":"w","batch":"`+batch+`"}]}`, "")
	}
	n.confirm(n.wantSupported(3)[0], "+TERM", "")
	n.confirm(n.wantSupported(2)[0], "+TERM", "")
	return n.wantSupported(1)[0]
}

func TestRedrivesSkipTheChildrenThatAParentHasHandled(t *testing.T) {
	t.Parallel()
	const acted = "+JOURNAL {\"at\":1,\"count\":1,\"acted\":[{\"batch\":\"children\",\"failed\":1}]}\nacted\n"
	for name, scenario := range map[string]func(n *node, parent sent){
		"not acted": func(n *node, parent sent) {
			n.confirm(parent, "+TERM", "")
			n.wantRedrive(nil, 3, jsapi.RedriveSkips{})
		},
		"acted": func(n *node, parent sent) {
			n.confirm(parent, acted+"+ACK", "")
			n.FailOver()
			n.wantRedrive(m{"restart": true}, 0, jsapi.RedriveSkips{Handled: 2})
			n.wantRedrive(m{"force": true}, 2, jsapi.RedriveSkips{})
		},
		"redriven first": func(n *node, parent sent) {
			n.wantRedrive(m{"seq": 2, "relatives": false}, 1, jsapi.RedriveSkips{})
			n.confirm(parent, acted, "-ERR batch changed")
			n.confirm(n.wantSupported(4)[0], "+ACK", "")
			n.confirm(parent, acted, "-ERR batch changed")
			n.wantRead(parent, "", "map")
		},
		"failure task": func(n *node, parent sent) {
			n.declareUndo(nil)
			n.confirm(parent, "+TERM", "")
			n.wantRedrive(nil, 0, jsapi.RedriveSkips{Handled: 2, FailureTask: 1})
			n.jobCall("SKIP", m{"seq": 2})
			n.wantSupported(4)
		},
		"skip resumes": func(n *node, parent sent) {
			n.confirm(parent, "+TERM", "")
			n.jobCall("SKIP", m{"seq": 2})
			n.wantRead(n.wantSupported(4)[0], "", "map", redriveEntry)
		},
		"skip after acted": func(n *node, parent sent) {
			n.confirm(parent, acted+"+TERM", "")
			n.jobCall("SKIP", m{"seq": 3})
			n.jobCall("SKIP", m{"seq": 2})
			n.wantSupported()
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{}, nil, func(_ *testing.T, n *node) { scenario(n, n.failChild()) })
		})
	}
}

func TestRedrivesSkipEveryDescendantOfAJobWithAFailureJob(t *testing.T) {
	t.Parallel()
	for name, scenario := range map[string]func(n *node, root, middle sent) (grandchild sent){
		"published later": func(n *node, root, middle sent) sent {
			n.confirm(root, "+TERM", "")
			n.wantSupported(3) // the failure job
			n.PublishJob("s.ship", child(middle, "grandchildren", 0)...)
			return n.wantSupported(4)[0]
		},
		"below a cancelled child": func(n *node, root, middle sent) sent {
			n.PublishJob("s.ship", child(middle, "grandchildren", 0)...)
			grandchild := n.wantSupported(3)[0]
			n.jobCall("CANCEL", m{"seq": 2})
			n.confirm(root, "+TERM", "")
			return grandchild
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
				n.declareUndo(nil)
				n.PublishJob("s.trip")
				root := n.wantSupported(1)[0]
				n.saveEntry(root, 0, "map")
				n.PublishJob("s.ship", child(root, "children", 0)...)
				n.confirm(scenario(n, root, n.wantSupported(2)[0]), "+TERM", "")
				n.wantRedrive(nil, 0, jsapi.RedriveSkips{Handled: 1, FailureTask: 1})
			})
		})
	}
}

func TestAParentActsOnAChildWithTwoPositions(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.trip", jsapi.HdrJobTenant, "acme")
		parent := n.wantSupported(1)[0]
		for position := range 2 {
			n.PublishJob("s.ship", child(parent, "b", position, jsapi.HdrJobUnique, "u", jsapi.HdrJobTenant, "acme")...)
		}
		n.confirm(n.wantSupported(2)[0], "+TERM", "")
		n.confirm(parent, "+JOURNAL {\"at\":0,\"count\":0,\"acted\":[{\"batch\":\"b\",\"failed\":2}]}\n+ACK", "")
		n.wantRedrive(nil, 0, jsapi.RedriveSkips{Handled: 1})
	})
}

func TestARedrivenParentSeesAChildThatEndedAfterItsDeath(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, m{"allow_msg_ttl": true}, func(t *testing.T, n *node) {
		n.PublishJob("s.trip", jsapi.HdrTTL, "1m")
		parent := n.wantSupported(1)[0]
		n.PublishJob("s.ship", child(parent, "b", 0)...)
		n.confirm(parent, withEntry(0, "map", "+TERM"), "")
		n.confirm(n.wantSupported(2)[0], "+ACK", "")
		pass(time.Hour) // a redrive restarts the TTL
		n.wantRedrive(nil, 1, jsapi.RedriveSkips{})
		pass(time.Second)
		const await = `+AWAIT {"suspend":true,"waits":[{"name":"w","batch":"b"}]}`
		if got := n.Reply(n.Send(n.wantSupported(3)[0].Reply, "", await)).Body; !strings.Contains(got, `"type":"batch"`) {
			t.Errorf("the wait got %q", got)
		}
	})
}

func TestOnlyTheChildrenOfAWorkflowFollowTheirParent(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, m{"allow_msg_ttl": true}, func(t *testing.T, n *node) {
		for _, key := range []string{"workflow", "task"} {
			n.PublishJob("s.a", jsapi.HdrJobKey, key, jsapi.HdrJobPriority, "8", jsapi.HdrTTL, "10s")
		}
		parents := n.wantSupported(1, 2)
		n.saveEntry(parents[0], 0, "map")
		n.WantError(n.Publish("s.b", header(child(parents[0], "w", 0, jsapi.HdrJobKey, "workflow")...), "x"),
			jsapi.CodeBadRequest, "the key of its parent")
		n.Enqueue("s.b", "id", ingresstest.Lines(child(parents[0], "w", 0)...))
		n.PublishJob("s.b", child(parents[0], "w", 1, jsapi.HdrJobPriority, "4")...)
		n.PublishJob("s.b", child(parents[1], "t", 0, jsapi.HdrJobKey, "task")...)
		pass(11 * time.Second)
		for seq, want := range map[int]string{3: "8 cancelled", 4: "4 cancelled", 5: "4 blocked"} {
			if info := n.jobCall("INFO", m{"seq": seq}); fmt.Sprint(info.Priority, " ", info.State) != want {
				t.Errorf("job %+v, want %s", info, want)
			}
		}
	})
}

func TestAJobWithoutStepsIsRedrivenOnceItsFailureJobHasEnded(t *testing.T) {
	t.Parallel()
	for _, recordsExpire := range []bool{false, true} {
		withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
			redrive := func(task string, want uint64) {
				t.Helper()
				if recordsExpire {
					n.Call("STREAM.PURGE.H", "")
				}
				if got := must[jsapi.RedriveResponse](n, "STREAM.REDRIVE.S", m{"task": task}); got.Redriven != want {
					t.Fatalf("the redrive of %s replied %+v, want %d jobs", task, got, want)
				}
			}
			n.declareUndo(nil)
			n.PublishJob("s.trip")
			n.confirm(n.fetchSupported("W")[0], "+TERM", "")
			redrive("trip", 0) // its failure job is ready
			n.confirm(n.fetchSupported("W")[0], "+TERM", "")
			redrive("trip", 0) // it is dead
			redrive("undo", 1)
			redrive("trip", 0) // it is ready again
			n.confirm(n.fetchSupported("W")[0], "+ACK", "")
			redrive("trip", 1)
		})
	}
}

func TestAFailureJobTakesThePlaceOfAStartedJobInItsKey(t *testing.T) {
	t.Parallel()
	fails := map[string]func(n *node, job sent){
		"dies": func(n *node, job sent) { n.confirm(job, "+TERM", "") },
		"is cancelled in a snooze": func(n *node, job sent) {
			n.confirm(job, "+SNOOZE 1h", "")
			n.jobCall("CANCEL", m{"seq": 1})
		},
		"is cancelled between attempts": func(n *node, job sent) {
			n.confirm(job, "-NAK 1h", "")
			n.jobCall("CANCEL", m{"seq": 1})
		},
	}
	for how, fail := range fails {
		for _, end := range []string{"+ACK", "+TERM"} {
			withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
				want := func(seq uint64) sent {
					t.Helper()
					got := n.fetchSupported("W")
					if !slices.Equal(n.Seqs(got), []uint64{seq}) {
						t.Fatalf("a job %s, its failure job replies %s: delivered %v, want %d", how, end, n.Seqs(got), seq)
					}
					return got[0]
				}
				n.declareUndo(nil)
				n.PublishJob("s.trip", jsapi.HdrJobKey, "server")
				n.PublishJob("s.trip", jsapi.HdrJobKey, "server")
				fail(n, want(1))
				n.confirm(want(3), "-NAK 0s", "")
				n.FailOver()
				undo := want(3)
				if next := n.jobCall("INFO", m{"seq": 2}); next.HeldBy != jsapi.HeldByKey || next.Holder != 3 {
					t.Errorf("the next job is held by %q and job %d", next.HeldBy, next.Holder)
				}
				n.Reply(n.Send(undo.Reply, "", withEntry(0, "step", "")))
				n.WantError(n.Send("s.a", header(hdrParent, undo.Reply, jsapi.HdrJobKey, "server"), ""),
					jsapi.CodeBadRequest, "key of its parent")
				n.confirm(undo, end, "")
				want(2)
			})
		}
	}
}

func TestAFailureJobOfAnUnstartedJobHoldsNoKey(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.declareUndo(nil)
		n.PublishJob("s.trip", jsapi.HdrJobKey, "server")
		n.PublishJob("s.trip", jsapi.HdrJobKey, "server")
		n.jobCall("CANCEL", m{"seq": 1})
		if got := n.Seqs(n.fetchSupported("W")); len(got) != 2 {
			t.Errorf("delivered %v, want the next job and the failure job", got)
		}
	})
}
