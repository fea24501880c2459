package scenarios_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs/batches"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// wantTree sends a redrive, and checks its counts of letters, resumed jobs and skipped letters, and its warnings.
func (n *node) wantTree(req m, counts string, warnings ...string) jsapi.RedriveResponse {
	n.T.Helper()
	got := must[jsapi.RedriveResponse](n, "STREAM.REDRIVE.S", req)
	ok := fmt.Sprint(got.Redriven, got.Resumed, got.Skipped) == counts && len(got.Warnings) == len(warnings)
	for i, text := range warnings {
		ok = ok && strings.Contains(got.Warnings[i].Text, text)
	}
	if !ok {
		n.T.Fatalf("redrive %v: %+v, want %s and %q", req, got, counts, warnings)
	}
	return got
}

func mapEntry(name, state string) string {
	return fmt.Sprintf(`{"kind":"map","name":%q,"state":%q,"batch":%[1]q}`, name, state)
}

func awaitingBatch(name string) string {
	return awaiting(fmt.Sprintf(`{"name":%q,"batch":%[1]q}`, name))
}

func (n *node) wantJournalLines(seq uint64, want ...string) {
	n.T.Helper()
	var got []string
	for line := range strings.Lines(n.jobCall("INFO", m{"seq": seq, "journal_from": 0}).Journal.Lines) {
		_, entry, _ := strings.Cut(strings.TrimSpace(line), "\t")
		got = append(got, entry)
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		n.T.Fatalf("job %d has the journal %q, want %q", seq, got, want)
	}
}

// killOrder lets the workflow 1 die with the map "parcels". Its child 2 is done, and its child 3 has saved a step and waits
// for a signal. task is that of child 3.
func (n *node) killOrder(task string) {
	n.PublishJob("s.order")
	order := n.wantWorkflows(1)[0]
	n.wantAnswer(order, appending(0, cancelsChildren, mapEntry("parcels", "waiting")), "+SAVED")
	n.PublishJob("s.a", child(order, "parcels", 0)...)
	n.PublishJob(task, child(order, "parcels", 1)...)
	parcels := n.wantWorkflows(2, 3)
	n.confirm(parcels[0], "+ACK sent", "")
	n.confirm(parcels[1], appending(0, "", "label")+awaiting(`{"name":"w","signals":["go"]}`), "")
	n.confirm(order, "+TERM", "")
	n.wantHeld(3, jsapi.JobCancelled, "")
}

const redriveNote = `{"kind":"redrive"}`

func TestARedriveContinuesTheChildrenThatADeathHasCancelled(t *testing.T) {
	t.Parallel()
	for _, req := range []m{{}, {"seq": 1}, {"seq": 1, "relatives": true}, {"task": "order"}, {"forget": []string{"pay"}}} {
		t.Run(fmt.Sprint(req), func(t *testing.T) {
			t.Parallel()
			disturbed(t, func(t *testing.T, n *node, disturb func()) {
				n.killOrder("s.a")
				disturb()
				n.setQueueMetadata(m{jsapi.MetaBatchKeep: "1m"})
				pass(3 * time.Minute)
				if got := n.wantTree(req, "1 1 0"); got.FirstSeq != 5 || got.LastSeq != 5 {
					t.Fatalf("the reply is %+v", got)
				}
				disturb()
				if got := n.jobCall("INFO", m{"seq": 3, "follow": true}); got.Seq != 4 || got.RedrivenWith != 1 {
					t.Fatalf("the child is %+v", got)
				}
				n.wantJournalLines(4, "label", redriveNote)
				running := n.wantWorkflows(4, 5)
				n.confirm(running[0], "+ACK late", "")
				n.wantResults("parcels", 0, "0 2 done sent", "1 4 done late")
				n.confirm(running[1], "+ACK", "")
				n.wantBatchesForgotten()
			})
		})
	}
}

func TestKeptChildrenLastAsLongAsTheLetter(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*node){
		"purge of the letters": func(n *node) { n.Call("STREAM.PURGE.D", "") },
		"deleted letters":      func(n *node) { n.Call("STREAM.DELETE.D", "") },
		"purge of the queue":   func(n *node) { n.Call("STREAM.PURGE.S", "") },
		"skip":                 func(n *node) { n.jobCall("SKIP", m{"seq": 1}) },
		"restart":              func(n *node) { n.wantTree(m{"restart": true}, "1 0 0") },
		"forgotten map":        func(n *node) { n.wantTree(m{"forget": []string{"parcels"}}, "1 0 0") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
				n.killOrder("s.a")
				if kept := n.recount().kept; kept != 1 {
					t.Fatalf("%d jobs are kept", kept)
				}
				end(n)
				n.FailOver()
				pass(5 * time.Second)
				if r := n.recount(); r.kept != 0 || r.problems != nil {
					t.Fatalf("%d jobs are kept; %q", r.kept, r.problems)
				}
			})
		})
	}
}

func TestAChildThatSomebodyHasCancelledStaysCancelled(t *testing.T) {
	t.Parallel()
	for _, req := range []m{{"seq": 3}, {"seq": 1, "children": true}, {"batch": "parcels"}} {
		t.Run(fmt.Sprint(req), func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
				n.killOrder("s.a")
				if got := n.jobCall("INFO", m{"seq": 3}); got.KeptFor != 1 {
					n.T.Fatalf("the child is %+v", got)
				}
				must[jsapi.Response](n, "JOB.CANCEL.S", req)
				n.wantTree(m{}, "1 0 0", "cancelled")
			})
		})
	}
}

func TestAChildWithoutStepsContinuesOnceItsFailureJobHasEnded(t *testing.T) {
	t.Parallel()
	disturbed(t, func(_ *testing.T, n *node, disturb func()) {
		n.declareUndo(nil)
		n.PublishJob("s.order")
		order := n.wantWorkflows(1)[0]
		n.wantAnswer(order, appending(0, cancelsChildren, mapEntry("parcels", "waiting")), "+SAVED")
		n.PublishJob("s.trip", child(order, "parcels", 0)...)
		n.confirm(order, "+TERM", "")
		n.wantHeld(2, jsapi.JobCancelled, "")
		n.wantTree(m{}, "0 0 1", "job 2, whose failure task has not ended")
		n.confirm(n.wantWorkflows(3)[0], "+ACK", "")
		disturb()
		n.wantTree(m{}, "1 1 0")
		n.wantWorkflows(5, 4)
	})
}

func TestARedriveSkipsAParentWhoseChildrenCannotContinue(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		prepare     func(*node)
		why, forced string
	}{
		"failure job": {why: "job 3, whose failure task", forced: "1 1 0"},
		"purge":       {prepare: func(n *node) { n.Call("STREAM.PURGE.S", "") }, why: `map "parcels"`, forced: "1 0 0"},
	} {
		t.Run(name, func(t *testing.T) {
			withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
				n.declareUndo(nil)
				n.killOrder("s.trip")
				if c.prepare != nil {
					c.prepare(n)
				}
				if got := n.wantTree(m{"seq": 1, "relatives": true}, "0 0 1", c.why); got.SkippedFor.Children != 1 {
					t.Fatalf("the reply is %+v", got)
				}
				got := must[jsapi.RedriveResponse](n, "STREAM.REDRIVE.S", m{"force": true})
				if fmt.Sprint(got.Redriven, got.Resumed, got.Skipped) != c.forced || len(got.Warnings) != int(1-got.Resumed) {
					t.Fatalf("with force, the reply is %+v", got)
				}
			})
		})
	}
}

// killThreeGenerations lets the grandchild 3, the child 2 and the workflow 1 die, in that order.
func (n *node) killThreeGenerations() {
	n.PublishJob("s.order")
	for i, batch := range []string{"upper", "lower"} {
		parent := n.wantWorkflows(uint64(i + 1))[0]
		n.PublishJob("s.a", child(parent, batch, 0)...)
		n.confirm(parent, appending(0, "", mapEntry(batch, "waiting"))+awaitingBatch(batch), "")
	}
	for _, seq := range []uint64{3, 2, 1} {
		n.confirm(n.wantWorkflows(seq)[0], "+TERM", "")
	}
}

func TestARedriveBringsBackTheDeadRelativesThatAJobNeeds(t *testing.T) {
	t.Parallel()
	disturbed(t, func(t *testing.T, n *node, disturb func()) {
		n.killThreeGenerations()
		if got := n.wantTree(m{"seq": 3, "relatives": true}, "3 0 0"); got.Relatives != 2 || got.FirstSeq != 6 {
			t.Fatalf("the reply is %+v", got)
		}
		disturb()
		for letter, already := range map[int]bool{1: true, 2: true, 3: false, 4: false} {
			if got := n.wantTree(m{"seq": letter, "relatives": true}, "0 0 0"); got.Already != already {
				t.Fatalf("the reply for letter %d is %+v", letter, got)
			}
		}
		for _, job := range n.wantWorkflows(4, 5, 6) {
			n.confirm(job, "+ACK", "")
		}
		if got := n.jobCall("INFO", m{"seq": 3, "follow": true}); got.RedrivenWith != 1 || got.State != jsapi.JobDone {
			t.Fatalf("the grandchild is %+v", got)
		}
		n.wantBatchesForgotten()
	})
}

func TestARedriveReachesTheDeadChildrenOfAnUnfinishedChild(t *testing.T) {
	t.Parallel()
	tooLate := []string{"job 2 may fail, because it started before its failed children came back"}
	for name, c := range map[string]struct {
		reply    string // of the child's worker
		warnings []string
	}{
		"running":               {"", tooLate},
		"dead without a letter": {"+TERM", tooLate},
		"delayed":               {`-NAK {"delay":3600000000000}`, nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
				n.PublishJob("s.order")
				order := n.wantWorkflows(1)[0]
				n.PublishJob("s.a", child(order, "upper", 0)...)
				middle := n.wantWorkflows(2)[0]
				n.PublishJob("s.a", child(middle, "lower", 0)...)
				n.confirm(n.wantWorkflows(3)[0], "+TERM", "")
				n.confirm(order, "+TERM", "")
				deadPair{n}.setTarget("UPDATE", m{"max_msgs": 2, "discard": "new"}) // no room for a third letter
				if c.reply != "" {
					n.confirm(middle, c.reply, "")
				}
				n.wantTree(m{"task": "order", "relatives": true}, "2 0 0", c.warnings...)
				n.wantBatch("lower", 1, 0, 0)
			})
		})
	}
}

func TestARedriveSaysWhatItLeavesDead(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		req             m
		counts, warning string
	}{
		"no relatives": {m{"seq": 3, "relatives": false}, "1 0 0", "must be redriven too"},
		"a grandchild": {m{"seq": 1, "relatives": true}, "1 0 0", "job 1, an ancestor of a redriven job"},
		"a task":       {m{"task": "a", "relatives": true}, "2 0 0", "redrive its dead letter 3"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
				n.killThreeGenerations()
				n.wantTree(c.req, c.counts, c.warning)
			})
		})
	}
}

func TestARedriveWithALimitExceedsItOnlyWithRelatives(t *testing.T) {
	t.Parallel()
	for want, req := range map[uint64]m{1: {"limit": 1, "relatives": false}, 2: {"limit": 1}} {
		withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
			n.PublishJob("s.order")
			order := n.wantWorkflows(1)[0]
			n.PublishJob("s.a", child(order, "b", 0)...)
			running := n.wantWorkflows(2)[0]
			n.confirm(order, "+TERM", "")
			n.confirm(running, "+TERM", "")
			if got := must[jsapi.RedriveResponse](n, "STREAM.REDRIVE.S", req); got.Redriven != want {
				t.Fatalf("redrive %v: %+v, want %d letters", req, got, want)
			}
		})
	}
}

func TestARedriveDoesNotRecommendOneThatWouldBeSkipped(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.killThreeGenerations()
		must[jsapi.Response](n, "JOB.CANCEL.S", m{"batch": "upper"})
		n.Call("STREAM.MSG.DELETE.D", `{"seq":3}`)
		n.wantTree(m{"seq": 1, "relatives": true}, "1 0 0", "would skip it, because its batch was cancelled")
	})
}

func TestARedriveLeavesTheChildrenOfASettledMap(t *testing.T) {
	t.Parallel()
	for _, req := range []m{{"restart": true}, {"forget": []string{"upper"}}} {
		t.Run(fmt.Sprint(req), func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
				n.killThreeGenerations()
				req["task"], req["relatives"] = "order", true
				n.wantTree(req, "1 0 0")
				n.confirm(n.wantWorkflows(4)[0], "+TERM", "")
				n.wantTree(m{"task": "order", "relatives": true}, "1 0 0")
			})
		})
	}
}

func TestTheRedriveOfAWaiterBringsBackItsDependencies(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.a", hdrBatch, "first")
		n.PublishJob("s.a", hdrAfter, "first", hdrBatch, "second")
		n.PublishJob("s.join", hdrAfter, "second")
		n.confirm(n.WantJobs(1)[0], "+TERM", "")
		n.wantTree(m{"task": "join", "relatives": true}, "3 0 0")
		for seq := range uint64(3) {
			n.confirm(n.WantJobs(4 + seq)[0], "+ACK", "")
		}
	})
}

func TestAResumedTreeKeepsItsShapeAndItsWaits(t *testing.T) {
	t.Parallel()
	disturbed(t, func(_ *testing.T, n *node, disturb func()) {
		n.PublishJob("s.order")
		order := n.wantWorkflows(1)[0]
		n.wantAnswer(order, appending(0, cancelsChildren, "step"), "+SAVED")
		n.PublishJob("s.a", child(order, "earlier", 0, jsapi.HdrJobDelay, "1h")...)
		n.confirm(order, "+RESTART {}", "")
		order = n.wantWorkflows(1)[0]
		for position := range 3 {
			n.PublishJob("s.a", child(order, "upper", position)...)
		}
		upper := n.wantWorkflows(3, 4, 5)
		n.PublishJob("s.a", child(upper[0], "lower", 0)...)
		n.confirm(upper[0], "+WAIT lower", "")
		n.confirm(upper[1], "+TERM", "")
		n.Reply(n.Send(upper[2].Reply, header(saving("1")...), "+SIGNAL go forever"))
		n.Reply(n.Send(n.wantWorkflows(6)[0].Reply, header(saving("2")...), "+SNOOZE 2h"))
		n.confirm(order, "+TERM", "")
		disturb()

		n.wantTree(m{"seq": 2, "relatives": true}, "2 4 0") // the jobs 4, 6, 3, 5, 2 and 1
		n.wantHeld(8, jsapi.JobDelayed, jsapi.HeldByTime)
		n.wantHeld(9, jsapi.JobWaiting, jsapi.HeldByBatch)
		n.wantHeld(10, jsapi.JobDelayed, jsapi.HeldBySignal)
		n.wantHeld(11, jsapi.JobDelayed, jsapi.HeldByTime)
		disturb()
		n.confirm(n.wantWorkflows(7, 12)[1], "+ACK", "")
		n.wantHeld(11, jsapi.JobCancelled, "") // the child of the earlier round still ends with its parent
	})
}

func TestAChildThatWasRunningRepeatsNothingThatItFinishes(t *testing.T) {
	t.Parallel()
	start := func(n *node) (running sent) {
		n.PublishJob("s.order")
		order := n.wantWorkflows(1)[0]
		n.PublishJob("s.a", child(order, "parcels", 0)...)
		running = n.wantWorkflows(2)[0]
		n.wantAnswer(running, appending(0, "", "label"), "+SAVED")
		n.confirm(order, appending(0, cancelsChildren, "step")+"+TERM", "")
		return running
	}
	for name, test := range map[string]func(*node){
		"a step after the redrive": func(n *node) {
			running := start(n)
			n.wantTree(m{}, "1 1 0")
			n.FailOver()
			n.wantWorkflows(4)
			n.confirm(running, appending(1, "", "send"), jsapi.ReplyErrCancelled)
			n.confirm(running, "+ACK", "") // it knows of the cancel, so this is no success
			n.wantJournalLines(3, "label", "send", redriveNote)
			n.wantWorkflows(3)
		},
		"a crash after the redrive": func(n *node) {
			start(n)
			n.wantTree(m{}, "1 1 0")
			n.confirm(n.wantWorkflows(4)[0], "+TERM", "")
			n.wantTree(m{}, "1 1 0")
			n.confirm(n.wantWorkflows(6)[0], awaitingBatch("parcels"), "")
			pass(31 * time.Second)
			n.wantWorkflows(5)
		},
		"an ack before the redrive": func(n *node) {
			n.confirm(start(n), "+ACK sent", "")
			n.wantTree(m{}, "1 0 0")
			n.wantResults("parcels", 0, "0 2 done sent")
		},
		"an ack after the redrive": func(n *node) {
			running := start(n)
			n.wantTree(m{}, "1 1 0")
			n.confirm(running, "+ACK sent", "")
			n.wantResults("parcels", 0, "0 3 done sent")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
				test(n)
				if r := n.recount(); r.kept != 0 || r.problems != nil {
					t.Fatalf("%d jobs are kept; %q", r.kept, r.problems)
				}
			})
		})
	}
}

func TestALargeTreeIsResumedInStepsAcrossLeaders(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		const count = 3 * batches.MaxStep
		n.PublishJob("s.order")
		order := n.wantWorkflows(1)[0]
		n.wantAnswer(order, appending(0, cancelsChildren, "map"), "+SAVED")
		n.Burst(count, func(i int) (string, string) { return "s.a", header(child(order, "b", i, jsapi.HdrJobDelay, "1h")...) })
		n.confirm(order, "+TERM", "")
		n.Term.Hold()
		n.Send(redriveS, "", `{"seq":1,"relatives":true}`)
		n.Term.Commit()
		n.Term.Commit()
		n.Term.Reject(record.ErrRefused)
		n.Term.Commit()
		if stored := len(n.recount().jobs); stored == 0 || stored >= count {
			t.Fatalf("%d jobs are stored after three commits", stored)
		}
		n.FailOver()
		n.wantBatch("b", count, 0, 0)
		n.wantWorkflows(2*count + 2)
	})
}

func TestASkipResumesTheCancelledChildrenOfTheParent(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.order")
		order := n.wantWorkflows(1)[0]
		n.PublishJob("s.a", child(order, "a", 0)...)
		n.PublishJob("s.a", child(order, "b", 0, jsapi.HdrJobDelay, "1h")...)
		n.confirm(n.wantWorkflows(2)[0], "+TERM", "")
		n.wantAnswer(order, appending(0, cancelsChildren, "map")+`+AWAIT {"waits":[{"name":"a","batch":"a"}]}`, "+")
		n.confirm(order, "+TERM", "")
		n.jobCall("SKIP", m{"seq": 2})
		n.wantBatch("b", 1, 0, 0)
		n.wantWorkflows(5)
	})
}

func TestACancelCountsTheChildrenThatItLeaves(t *testing.T) {
	t.Parallel()
	for _, children := range []bool{false, true} {
		for verb, req := range map[string]m{"CANCEL": {"seq": 1}, "BULK": {"action": "cancel", "seqs": []int{1}}} {
			t.Run(fmt.Sprint(verb, children), func(t *testing.T) {
				t.Parallel()
				withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
					n.declareUndo(nil)
					n.PublishJob("s.trip")
					parent := n.wantWorkflows(1)[0]
					n.PublishJob("s.a", child(parent, "b", 0)...)
					n.confirm(parent, appending(0, "", "map")+awaitingBatch("b"), "")
					running := n.wantWorkflows(2)[0]
					if got := n.jobCall("INFO", m{"seq": 1}); got.UnfinishedChildren != 1 || got.FailureTask != "undo" {
						t.Fatalf("the parent is %+v", got)
					}
					req["children"] = children
					left := must[jsapi.JobBulkResponse](n, "JOB."+verb+".S", req).UnfinishedChildren
					if (left == 0) != children {
						t.Fatalf("the cancel leaves %d children", left)
					}
					if children {
						n.wantHeld(3, jsapi.JobWaiting, jsapi.HeldByChildren)
						n.confirm(running, "-NAK", "")
					}
					n.wantWorkflows(3)
				})
			})
		}
	}
}
