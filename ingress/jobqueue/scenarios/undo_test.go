package scenarios_test

import (
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// removeJobs purges or cancels the jobs of a selection, as a command does. options override those of the removal.
func (n *node) removeJobs(action string, selection, options m) jsapi.JobBulkResponse {
	n.T.Helper()
	removal := m{"token": rand.Text(), "selection": m{}, "skip_failure_tasks": true}
	search := m{}
	if selection != nil {
		removal["selection"], search = selection, maps.Clone(selection)
	}
	maps.Copy(removal, options)
	seqs := n.searchAll("S", maps.Clone(search))
	if removal["everything"] == true {
		search["state"] = "schedule"
		seqs = append(seqs, n.searchAll("S", search)...)
	}
	return must[jsapi.JobBulkResponse](n, "JOB.BULK.S", m{"action": action, "seqs": seqs, "children": true, "removal": removal})
}

func (n *node) removals() []jsapi.JobRemoval {
	n.T.Helper()
	return must[jsapi.JobListResponse](n, "JOB.LIST.S", m{"view": "removals"}).Removals
}

// wantUndo undoes a removal, and checks how many of its jobs have been resumed, and which were omitted.
func (n *node) wantUndo(number, resumed uint64, omitted ...string) {
	n.T.Helper()
	must[jsapi.JobUndoResponse](n, "JOB.UNDO.S", m{"removals": []uint64{number}})
	n.wantUndone(number, resumed, omitted...)
}

func (n *node) wantUndone(number, resumed uint64, omitted ...string) {
	n.T.Helper()
	pass(200 * time.Millisecond)
	all := n.removals()
	r := all[slices.IndexFunc(all, func(r jsapi.JobRemoval) bool { return r.Number == number })]
	var got []string
	for _, why := range slices.Sorted(maps.Keys(r.Omitted)) {
		got = append(got, fmt.Sprint(r.Omitted[why], " ", why))
	}
	if r.Undoing || r.Resumed != resumed || !slices.Equal(got, omitted) {
		n.T.Fatalf("the removal is %+v, want %d resumed and the omissions %q", r, resumed, omitted)
	}
	if problems := n.recount().problems; problems != nil {
		n.T.Fatal(problems)
	}
}

// latest returns the info of the job that has been made of the job seq.
func (n *node) latest(seq uint64) *jsapi.JobInfo {
	n.T.Helper()
	return n.jobCall("INFO", m{"seq": seq, "follow": true})
}

func forBothRemovals(t *testing.T, f func(t *testing.T, n *node, action string)) {
	t.Helper()
	for _, action := range []string{jsapi.BulkPurge, jsapi.BulkCancel} {
		t.Run(action, func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{}, m{"allow_msg_ttl": true}, func(t *testing.T, n *node) { f(t, n, action) })
		})
	}
}

func TestAnUndoKeepsTheTimesAttemptsAndOrderOfJobs(t *testing.T) {
	t.Parallel()
	forBothRemovals(t, func(t *testing.T, n *node, action string) {
		n.PublishJob("s.a", jsapi.HdrJobID, "retry", jsapi.HdrJobBackoff, "1h")
		failing := n.WantJobs(1)[0]
		n.replyWith(failing, "+WPI", "", jsapi.HdrJobProgress, "half")
		n.confirm(failing, "-NAK broken", "")
		n.PublishJob("s.a", jsapi.HdrJobDelay, "2h")
		n.PublishJob("s.a", jsapi.HdrJobKey, "k", jsapi.HdrTTL, "30m")
		n.PublishJob("s.a", jsapi.HdrJobKey, "k")
		n.PublishJob("s.a", jsapi.HdrTTL, "1m")
		n.PublishJob("s.a", jsapi.HdrJobDelay, jsapi.DelayForever)
		retry, delayed := n.latest(1), n.latest(2)

		n.removeJobs(action, nil, nil)
		n.WantCounts(jsapi.JobCounts{})
		if info := n.jobCall("INFO", m{"id": "retry"}); info.State != jsapi.JobCancelled || info.Removal != 1 {
			t.Errorf("the removed job is %+v", info)
		}
		n.Call("STREAM.PURGE.H", "")
		pass(10 * time.Minute)
		n.FailOver()
		n.PublishJob("s.a", jsapi.HdrJobKey, "k")
		n.wantUndo(1, 5, "1 expired")
		n.wantUndo(1, 5, "1 expired")

		if got := n.latest(1); got.Due.Sub(retry.Due).Abs() > time.Millisecond || got.Attempts != 1 || got.Progress != "half" ||
			len(got.Errors) != 1 || got.ID != "retry" {
			t.Errorf("the retrying job was %+v, and is %+v", retry, got)
		}
		if got := n.latest(2); got.Due.Sub(delayed.Due).Abs() > time.Millisecond || !n.latest(6).Forever {
			t.Errorf("the delayed job was due at %v, and is due at %v", delayed.Due, got.Due)
		}
		n.wantID("retry", 8, true)
		n.jobCall("CANCEL", m{"id": "retry"})
		n.finishJobs("", 7)
		pass(21 * time.Minute) // the time to live of the key's next job ends as before
		n.finishJobs("", 11)
	})
}

func TestAnUndoOmitsTheJobsThatWereReplacedErasedOrCancelledSince(t *testing.T) {
	t.Parallel()
	forBothRemovals(t, func(t *testing.T, n *node, action string) {
		n.PublishJob("s.a", jsapi.HdrJobID, "again")
		n.PublishJob("s.a", jsapi.HdrJobUnique, "u")
		n.PublishJob("s.a", jsapi.HdrJobID, "erased")
		n.PublishJob("s.a", jsapi.HdrJobID, "cancelled")
		n.Reply(n.Publish("s.a", header(jsapi.HdrJobTenant, "acme"), secretOf("acme")))
		n.PublishJob("s.a", jsapi.HdrJobID, "stays")
		n.removeJobs(action, nil, nil)
		if taken := n.PublishJob("s.a", jsapi.HdrJobID, "again").Duplicate; taken != (action == jsapi.BulkCancel) {
			t.Errorf("the ID is taken: %t", taken)
		}
		n.PublishJob("s.a", jsapi.HdrJobID, "again", jsapi.HdrJobReuseID, "true")
		n.PublishJob("s.a", jsapi.HdrJobUnique, "u")
		n.finishJobs("", 7, 8)
		n.Call("STREAM.PURGE.H", "")
		n.FailOver()

		n.jobCall("ERASE", m{"id": "erased"})
		n.jobCall("CANCEL", m{"id": "cancelled"})
		if erased := n.eraseTenant("acme"); erased != 1 || n.countStored(secretOf("acme")) != 0 {
			t.Errorf("erased %d jobs, and left the secret %d times", erased, n.countStored(secretOf("acme")))
		}
		n.wantUndo(1, 1, "1 cancelled", "2 erased", "2 replaced")
		n.wantID("stays", 9, true)
	})
}

func TestAnUndoRepeatsNoRunThatHasFinished(t *testing.T) {
	t.Parallel()
	forBothRemovals(t, func(_ *testing.T, n *node, action string) {
		for range 4 {
			n.PublishJob("s.a", hdrBatch, "b", jsapi.HdrJobMaxAttempts, "1")
		}
		n.PublishJob("s.b", hdrAfter, "b")
		runs := n.WantJobs(1, 2, 3, 4)
		n.removeJobs(action, nil, nil)
		n.confirm(runs[0], "+ACK", "")
		n.confirm(runs[1], "-NAK", "")
		n.wantUndo(1, 4, "1 finished")
		n.finishJobs("", 6) // the others wait for their earlier runs
		n.confirm(runs[2], "+ACK", "")
		n.confirm(runs[3], "-NAK", "")
		n.finishJobs("", 8)
		n.wantBatch("b", 0, 4, 0)
		n.finishJobs("", 9)
	})
}

func TestAnyAckFinishesAPurgedJob(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.a", jsapi.HdrJobID, "notified")
		n.PublishJob("s.a", jsapi.HdrJobID, "late")
		runs := n.WantJobs(1, 2)
		n.removeJobs(jsapi.BulkPurge, nil, nil)
		n.confirm(runs[0], "+WPI", jsapi.ReplyErrCancelled)
		n.confirm(runs[0], "+ACK paid", "")
		pass(time.Hour)
		n.confirm(runs[1], "+ACK paid", "")
		n.wantRecords("1 done paid", "2 done paid")
		n.wantUndo(1, 0, "2 finished")
	})
}

// startFamily lets the workflow 1 wait for its children 2, which is done, and 3, which is delayed.
func (n *node) startFamily(subject string) {
	n.PublishJob(subject)
	parent := n.wantWorkflows(1)[0]
	n.wantAnswer(parent, appending(0, cancelsChildren, "step", mapEntry("parts", "waiting")), "+SAVED")
	n.PublishJob("s.part", child(parent, "parts", 0)...)
	n.PublishJob("s.part", child(parent, "parts", 1, jsapi.HdrJobDelay, "1h")...)
	n.confirm(parent, awaitingBatch("parts"), "")
	n.confirm(n.wantWorkflows(2)[0], "+ACK one", "")
}

func TestAnUndoContinuesAWorkflowWithItsChildren(t *testing.T) {
	t.Parallel()
	forBothRemovals(t, func(t *testing.T, n *node, action string) {
		n.declareUndo(nil)
		n.startFamily("s.trip")
		n.removeJobs(action, m{"task": "trip"}, nil)
		pass(time.Second)
		wantFailureJobs := map[string]uint64{jsapi.BulkCancel: 1}[action]
		if stored := n.StreamState().Msgs; stored != wantFailureJobs {
			t.Fatalf("%d jobs are stored", stored)
		}
		n.FailOver()
		n.wantUndo(1, 2)
		parent := n.wantWorkflows(4 + wantFailureJobs)[0]
		n.wantJournal(parent, "step", mapEntry("parts", "waiting"))
		n.confirm(parent, awaitingBatch("parts"), "")
		pass(time.Hour)
		n.confirm(n.wantWorkflows(5 + wantFailureJobs)[0], "+ACK two", "")
		n.wantBatch("parts", 0, 2, 0)
		n.confirm(n.wantWorkflows(4 + wantFailureJobs)[0], "+ACK", "")
		n.WantCounts(jsapi.JobCounts{})
	})
}

func TestARepeatedCancelLeavesFailureJobsWhichEndTheUndoOfTheirJobs(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.declareUndo(nil)
		n.startFamily("s.trip")
		n.PublishJob("s.trip", jsapi.HdrJobDelay, "1h")
		n.removeJobs(jsapi.BulkCancel, nil, nil)
		for _, action := range []string{jsapi.BulkCancel, jsapi.BulkPurge} {
			if reply := n.removeJobs(action, nil, m{"selection": nil}); reply.Changed != 0 || reply.FailureJobs != 2 {
				t.Fatalf("a %s answers %+v", action, reply)
			}
		}
		n.removeJobs(jsapi.BulkPurge, nil, m{"everything": true})
		n.wantUndo(2, 2)
		refunds := n.fetchSupported("W")
		if len(refunds) != 2 || failureOf(refunds[0]).Seq != 4 || failureOf(refunds[1]).Seq != 1 {
			t.Fatalf("the failure jobs are %+v", refunds)
		}
		n.wantRead(refunds[1], "0 failure", "step", mapEntry("parts", "waiting"))
		n.wantUndo(1, 0, "2 failure_task", "1 parent")
	})
}

func TestAPurgeMustSayThatItSkipsFailureTasks(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.declareUndo(nil)
		n.PublishJob("s.trip")
		n.WantError(n.sendJobCall("BULK", `{"action":"purge","seqs":[1]}`), jsapi.CodeBadRequest, "use cancel")
		n.WantError(n.sendJobCall("BULK", `{"action":"cancel","seqs":[1],"removal":{"total":1000001}}`),
			jsapi.CodeBadRequest, "make the removal permanent")
		n.WantError(n.sendJobCall("UNDO", `{"removals":[1]}`), jsapi.CodeBadRequest, "no removal 1")
		n.WantStored(1)
	})
}

func TestTheCancelOfAPurgedJobDoesNotSkipItsFailureTask(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.declareUndo(nil)
		n.PublishJob("s.trip")
		n.removeJobs(jsapi.BulkPurge, nil, nil)
		n.WantError(n.sendJobCall("CANCEL", `{"seq":1}`), jsapi.CodeBadRequest, "undo removal 1 first")
		n.wantUndo(1, 1)
	})
}

func TestAnUndoOmitsAChildWhoseParentHasEnded(t *testing.T) {
	t.Parallel()
	forBothRemovals(t, func(_ *testing.T, n *node, action string) {
		n.startFamily("s.order")
		n.removeJobs(action, m{"task": "part"}, nil)
		n.confirm(n.wantWorkflows(1)[0], "+ACK", "")
		n.wantUndo(1, 0, "1 parent")
	})
}

func TestAnUndoRedrivesTheWaitersThatItsRemovalHasKilled(t *testing.T) {
	t.Parallel()
	forBothRemovals(t, func(_ *testing.T, n *node, action string) {
		n.PublishJob("s.a", hdrBatch, "b")
		n.PublishJob("s.join", hdrAfter, "b")
		n.removeJobs(action, m{"task": "a"}, nil)
		n.wantHeld(2, jsapi.JobDead, "")
		n.wantTree(m{}, "1 0 0", "may fail again") // a redrive resumes no removed job
		n.wantUndo(1, 1)
		n.finishJobs("", 4)
		n.finishJobs("", 5)
	})
}

func TestNoWaiterReactsAndNoJobStartsBetweenThePagesOfARemoval(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.a")
		n.PublishJob("s.a", hdrBatch, "b")
		n.PublishJob("s.join", hdrAfter, "b", jsapi.HdrJobOnFailure, "run")
		page := func(seq int, more bool) {
			removal := m{"token": "t", "more": more, "selection": m{}}
			must[jsapi.JobBulkResponse](n, "JOB.BULK.S", m{"action": "purge", "seqs": []int{seq}, "removal": removal})
		}
		page(2, true)
		pass(5 * time.Second)
		n.FailOver()
		pass(5 * time.Second)
		n.WantJobs()
		n.wantHeld(3, jsapi.JobWaiting, jsapi.HeldByBatch)
		page(3, true)
		pass(12 * time.Second) // the client has gone
		n.finishJobs("", 1)
		n.wantUndo(1, 2)
		n.WantError(n.sendJobCall("BULK", `{"action":"purge","seqs":[4],"removal":{"token":"t"}}`), jsapi.CodeBadRequest, "undone")
		n.finishJobs("", 4)
		n.finishJobs("", 5)
	})
}

func TestAnUndoContinuesUnderTheNextLeader(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		const jobs = 700
		n.Burst(jobs, func(i int) (string, string) {
			return "s.a", header(jsapi.HdrJobKey, "k", jsapi.HdrJobID, fmt.Sprint(i))
		})
		n.removeJobs(jsapi.BulkPurge, nil, nil)
		n.Term.Hold()
		n.sendJobCall("UNDO", `{"removals":[1]}`)
		for n.StreamState().Msgs == 0 {
			n.Term.Release()
			n.Term.Hold()
		}
		n.FailOver()
		n.wantUndo(1, jobs)
		for i := range 3 {
			job := n.Fetch(2)
			if id, _ := jsapi.HeaderGet([]byte(job[0].Header), jsapi.HdrJobID); len(job) != 1 || string(id) != fmt.Sprint(i) {
				t.Fatalf("got %+v", job)
			}
			n.confirm(job[0], "", "")
		}
	})
}

func TestALaterCancelKeepsItsJobsOutOfAnUndo(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.a", jsapi.HdrJobTenant, "gone")
		n.PublishJob("s.a", jsapi.HdrJobTenant, "other")
		n.PublishJob("s.a", jsapi.HdrJobTenant, "other", jsapi.HdrJobKey, "k")
		n.removeJobs(jsapi.BulkPurge, nil, nil)
		n.removeJobs(jsapi.BulkCancel, m{"tenant": "gone"}, nil)
		n.removeJobs(jsapi.BulkCancel, m{"key": "k"}, nil)
		n.wantUndo(1, 1, "2 later_cancel")
		if named := n.removals()[0].OmittedJobs[jsapi.OmittedLaterCancel]; !slices.Equal(named, []uint64{1, 3}) {
			t.Errorf("the removal names the jobs %v", named)
		}
		n.wantUndo(2, 0)
		n.wantUndo(3, 0)
		n.wantUndo(1, 3)
	})
}

func TestARemovalSelectsByTenantAndKeyWithoutKeepingThem(t *testing.T) {
	t.Parallel()
	const secret = "customer-17"
	for name, c := range map[string]struct {
		metadata, selection m
		header              string
	}{
		"tenant":            {nil, m{"tenant": secret}, jsapi.HdrJobTenant},
		"key":               {nil, m{"key": secret, "filter": "s.>"}, jsapi.HdrJobKey},
		"tenant in subject": {m{jsapi.MetaTenantToken: "2"}, m{"filter": "s." + secret + ".>"}, ""},
		"key in subject":    {m{jsapi.MetaKeyFrom: "subject"}, m{"filter": "s." + secret + ".*"}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, n *node) {
				metadata := m{jsapi.MetaHistory: "H", jsapi.MetaDeadLetter: "D"}
				maps.Copy(metadata, c.metadata)
				n.CreateJobQueue(nil, metadata)
				n.setHistory("CREATE", nil)
				deadPair{n}.setTarget("CREATE", nil)
				n.CreateConsumer("W", nil)
				for _, value := range []string{secret, "other"} {
					if c.header == "" {
						n.PublishJob("s." + value + ".a")
					} else {
						n.PublishJob("s.a", c.header, value)
					}
				}
				n.removeJobs(jsapi.BulkPurge, nil, nil)
				n.removeJobs(jsapi.BulkCancel, c.selection, nil)
				n.FailOver()
				n.wantUndo(1, 1, "1 later_cancel")
				n.jobCall("ERASE", m{"seq": 1})
				if left := n.countStored(secret); left > 0 {
					t.Errorf("%s is still stored %d times", secret, left)
				}
			})
		})
	}
}

func TestALaterCancelByStateKeepsTheJobsThatCouldHaveThatStateOutOfAnUndo(t *testing.T) {
	t.Parallel()
	for state, want := range map[string][]uint64{
		"running": {1}, "waiting": {8}, "ready": {1, 4, 5, 7}, "delayed": {2, 3, 6}, "blocked": {5}, "schedule": {9}, "dead": nil,
	} {
		t.Run(state, func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
				for range 3 {
					n.PublishJob("s.a")
				}
				started := n.wantWorkflows(1, 2, 3)
				n.confirm(started[1], awaiting(`{"name":"go","signals":["go"]}`), "")
				n.confirm(started[2], awaiting(`{"name":"nap","timeout":3600000}`), "")
				n.PublishJob("s.a", hdrBatch, "b")
				n.PublishJob("s.a", jsapi.HdrJobKey, "k")
				n.PublishJob("s.a", jsapi.HdrJobDelay, "1h")
				n.PublishJob("s.a", jsapi.HdrJobDelay, "1m") // it is due before the cancel
				n.PublishJob("s.a", jsapi.HdrJobAfter, "b")
				n.changeSchedule(everyMinute(m{"pattern": "@every 9h"}))
				for _, seq := range n.searchAll("S", m{"state": state}) {
					if seq != 7 && !slices.Contains(want, seq) {
						t.Fatalf("job %d has this state before the purge", seq)
					}
				}
				n.removeJobs(jsapi.BulkPurge, nil, m{"everything": true})
				pass(2 * time.Minute)
				n.removeJobs(jsapi.BulkCancel, m{"state": state}, nil)
				n.FailOver()
				must[jsapi.JobUndoResponse](n, "JOB.UNDO.S", m{"removals": []uint64{1}})
				pass(200 * time.Millisecond)
				if got := n.removals()[0].OmittedJobs[jsapi.OmittedLaterCancel]; !slices.Equal(got, want) {
					t.Errorf("the undo omits %v, want %v", got, want)
				}
			})
		})
	}
}

func TestARemovedScheduleMakesUpOneFiringUnlessItsNameIsTaken(t *testing.T) {
	t.Parallel()
	forBothRemovals(t, func(t *testing.T, n *node, action string) {
		first := n.changeSchedule(everyMinute(m{"pattern": "@every 1h"})).Next[0]
		n.changeSchedule(everyMinute(m{"name": "other", "pattern": "@every 9h"}))
		if reply := n.removeJobs(action, nil, nil); reply.Changed != 0 {
			t.Fatalf("a removal of jobs answers %+v", reply)
		}
		n.removeJobs(action, nil, m{"everything": true})
		n.changeSchedule(everyMinute(m{"name": "other", "pattern": "@every 20h"}))
		pass(150 * time.Minute)
		n.wantUndo(1, 1, "1 replaced")
		fired := n.Fetch(5)
		n.wantScheduledAt(fired[0], first)
		n.confirm(fired[0], "", "")
		pass(59 * time.Minute)
		n.wantFirings(0)
		pass(2 * time.Minute)
		n.wantFirings(1)
	})
}

func TestAFiringDoesNotDisplaceTheRemovedJobOfAnEarlierOne(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		first := n.changeSchedule(everyMinute(nil)).Next[0]
		pass(61 * time.Second)
		n.removeJobs(jsapi.BulkPurge, nil, nil)
		pass(time.Minute)
		n.wantUndo(1, 1)
		n.wantFirings(1) // they do not overlap
		n.wantScheduledAt(n.Fetch(2)[0], first)
	})
}

func TestLateFiringsLeaveAndReturnWithTheirJob(t *testing.T) {
	t.Parallel()
	forBothRemovals(t, func(_ *testing.T, n *node, action string) {
		next := n.changeSchedule(everyMinute(m{"pattern": "@every 1h"})).Next
		pass(time.Hour + time.Second)
		n.confirm(n.WantJobs(2)[0], "-NAK", "")
		pass(time.Hour)
		n.removeJobs(action, nil, nil)
		n.wantFirings(0)
		n.wantUndo(1, 1)
		for _, at := range next[:2] {
			job := n.Fetch(2)[0]
			n.wantScheduledAt(job, at)
			n.confirm(job, "", "")
		}
		n.wantFirings(0)
	})
}

func TestRemovalsExpireWithAllTheirRows(t *testing.T) {
	t.Parallel()
	forBothRemovals(t, func(t *testing.T, n *node, action string) {
		n.startFamily("s.order")
		n.setQueueMetadata(m{jsapi.MetaKeepRemoved: "1h"})
		n.removeJobs(action, nil, nil)
		pass(59 * time.Minute)
		n.FailOver()
		n.wantKeptCount(t, 2)
		pass(2 * time.Minute)
		n.wantKeptCount(t, 0)
		n.WantError(n.sendJobCall("UNDO", `{"removals":[1]}`), jsapi.CodeBadRequest, "has expired")
		n.setQueueMetadata(m{jsapi.MetaBatchKeep: "1m"})
		pass(2 * time.Minute)
		n.wantJobRows(1)
	})
}

func TestRemovalsGiveWayWhenSpaceIsShort(t *testing.T) {
	t.Parallel()
	var spare atomic.Int64
	spare.Store(1 << 40)
	withHistory(t, Config{DiskSpare: spare.Load}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.a")
		n.removeJobs(jsapi.BulkPurge, nil, nil)
		n.PublishJob("s.a")
		spare.Store(1 << 20)
		pass(2 * time.Second)
		n.wantKeptCount(t, 0)
		reply := n.removeJobs(jsapi.BulkPurge, nil, nil)
		if reply.Changed != 1 || !strings.Contains(reply.Removal.Permanent, "disk") || n.removals()[0].Permanent == "" {
			t.Errorf("the purge answers %+v after %+v", reply.Removal, n.removals())
		}
		n.wantKeptCount(t, 0)
	})
}

func TestAPurgeFreesAFullQuota(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{Quotas: ingresstest.MaxFile(2000)}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", nil)
		n.WantSpaceFor(20)
		if reply := n.removeJobs(jsapi.BulkPurge, nil, nil); !strings.Contains(reply.Removal.Permanent, "quota") {
			t.Errorf("the purge answers %+v", reply.Removal)
		}
		n.WantSpaceFor(20)
	})
}

func TestARemovalNeedsNoHistoryButItsFeatureLevel(t *testing.T) {
	t.Parallel()
	var level atomic.Int64
	level.Store(16)
	inWorld(t, Config{FeatureLevel: func() int { return int(level.Load()) }}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", nil)
		n.PublishJob("s.a")
		if reply := n.removeJobs(jsapi.BulkPurge, nil, nil); !strings.Contains(reply.Removal.Permanent, "level 17") {
			t.Errorf("the purge answers %+v", reply.Removal)
		}
		n.wantJobRows(1)
		n.WantError(n.sendJobCall("CONFIGURE", `{"queue":{"holdfast.keep_removed":"1h"}}`), jsapi.CodeStreamInvalidConfig, "level 17")
		level.Store(17)
		n.PublishJob("s.a")
		n.removeJobs(jsapi.BulkPurge, nil, nil)
		n.wantUndo(1, 1)
		n.finishJobs("", 3)
	})
}

func TestAnErasureFindsAChildThatIsKeptForARedriveWithoutItsRecord(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		of := []string{jsapi.HdrJobTenant, "acme"}
		n.PublishJob("s.order", of...)
		parent := n.wantWorkflows(1)[0]
		n.wantAnswer(parent, appending(0, cancelsChildren, mapEntry("parts", "waiting")), "+SAVED")
		n.Reply(n.Publish("s.a", header(child(parent, "parts", 0, append(of, jsapi.HdrJobDelay, "1h")...)...), secretOf("acme")))
		n.confirm(parent, "+TERM", "")
		n.Call("STREAM.PURGE.H", "")
		n.wantKeptCount(t, 1)
		must[jsapi.JobBulkResponse](n, "JOB.BULK.S", m{"action": "cancel", "erase": true, "tenant": "acme", "seqs": []int{0}})
		n.wantKeptCount(t, 0)
	})
}
