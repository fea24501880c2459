package scenarios_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-mq/holdfast/ingress/jobs/batches"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	hdrBatch = jsapi.HdrJobBatch
	hdrAfter = jsapi.HdrJobAfter
)

// wantBatch checks the counts of a batch without a tenant.
func (n *node) wantBatch(name string, pending, done, failed uint64) *jsapi.BatchInfo {
	n.T.Helper()
	got := must[jsapi.BatchInfoResponse](n, "JOB.INFO.S", m{"batch": name}).BatchInfo
	if got.Pending != pending || got.Done != done || got.Failed != failed {
		n.T.Fatalf("batch %+v, want %d pending, %d done and %d failed", got, pending, done, failed)
	}
	return got
}

// batchReply returns the reply to a request about a batch.
func (n *node) batchReply(inbox string) *jsapi.BatchInfo {
	n.T.Helper()
	var got jsapi.BatchInfoResponse
	if body := n.Reply(inbox).Body; json.Unmarshal([]byte(body), &got) != nil || got.BatchInfo == nil {
		n.T.Fatalf("answered %s", body)
	}
	return got.BatchInfo
}

// finishJobs fetches all ready jobs, checks their sequences, and gives each the same reply.
func (n *node) finishJobs(reply string, want ...uint64) {
	n.T.Helper()
	for _, job := range n.WantJobs(want...) {
		n.confirm(job, reply, "")
	}
}

func (n *node) wantRedriven(redriven, skipped uint64) {
	n.T.Helper()
	if got := must[jsapi.RedriveResponse](n, "STREAM.REDRIVE.S", m{}); got.Redriven != redriven || got.Skipped != skipped {
		n.T.Fatalf("redrive answered %+v, want %d redriven and %d skipped", got, redriven, skipped)
	}
}

// setQueueMetadata updates the queue of withHistory.
func (n *node) setQueueMetadata(metadata m) {
	n.T.Helper()
	all := m{jsapi.MetaJobs: "true", jsapi.MetaHistory: "H", jsapi.MetaDeadLetter: "D"}
	maps.Copy(all, metadata)
	deadPair{n}.setQueue("UPDATE", m{"metadata": all, "allow_msg_ttl": true, "allow_msg_schedules": true})
}

func (n *node) recreateConsumer() {
	n.T.Helper()
	n.Call("CONSUMER.DELETE.S.W", "")
	n.CreateConsumer("W", m{"max_deliver": 3, "metadata": m{jsapi.MetaRetryMax: "0s"}})
}

// wantBatchesForgotten checks that only the consumer's state row is left after batch_keep without dead letters.
func (n *node) wantBatchesForgotten() {
	n.T.Helper()
	n.Call("STREAM.PURGE.D", "")
	n.setQueueMetadata(m{jsapi.MetaBatchKeep: "1m", jsapi.MetaKeepRemoved: "0s"})
	pass(time.Minute + 2*time.Second)
	n.wantJobRows(1)
}

// disturbed runs a test once for each event that a workflow must survive at any point.
func disturbed(t *testing.T, f func(t *testing.T, n *node, disturb func())) {
	t.Helper()
	for name, disturb := range map[string]func(*node){
		"undisturbed": func(*node) {}, "new leader": (*node).FailOver, "new consumer": (*node).recreateConsumer,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{}, m{"allow_msg_ttl": true}, func(t *testing.T, n *node) { f(t, n, func() { disturb(n) }) })
		})
	}
}

func TestAWaiterRunsAfterTheLastMember(t *testing.T) {
	t.Parallel()
	disturbed(t, func(t *testing.T, n *node, disturb func()) {
		n.PublishJob("s.a", hdrBatch, "a,all")
		n.PublishJob("s.a", "holdfast-batch", "b,all")
		n.PublishJob("s.a", hdrBatch, "a", jsapi.HdrJobTenant, "other", jsapi.HdrJobDelay, "1h")
		n.PublishJob("s.b", hdrAfter, "a,b", hdrBatch, "all")
		n.PublishJob("s.b", hdrAfter, "a", jsapi.HdrJobDelay, "10s")
		disturb()
		n.WantCounts(jsapi.JobCounts{Ready: 2, Delayed: 1, Waiting: 2})
		n.wantListed(jsapi.JobListRequest{State: jsapi.JobWaiting}, 1, 4, 5)
		n.wantListed(jsapi.JobListRequest{State: jsapi.JobDelayed}, 1, 3)
		members := n.WantJobs(1, 2)
		n.confirm(members[0], "+ACK", "")
		n.confirm(members[0], "+ACK", "")
		if got := n.wantBatch("a", 0, 1, 0); !got.Closed || got.Waiters != 1 || got.Ended.IsZero() {
			t.Errorf("batch %+v", got)
		}
		got := n.wantHeld(4, jsapi.JobWaiting, jsapi.HeldByBatch)
		if fmt.Sprint(got.Batches, got.After, got.WaitingFor) != "[all] [a b] [b]" || !got.Due.IsZero() {
			t.Errorf("waiter %+v", got)
		}
		n.wantHeld(5, jsapi.JobDelayed, jsapi.HeldByTime)
		all := n.sendJobCall("INFO", `{"batch":"all","wait":"30s"}`)
		n.Replan(func() { n.Send(members[1].Reply, "", "+ACK") })
		n.WantNoReply(all, "a member is pending")
		n.finishJobs("+ACK", 4)
		if got := n.batchReply(all); got.Batch != "all" || got.Pending != 0 || got.Done != 3 || got.Closed {
			t.Errorf("batch %+v", got)
		}
		disturb()
		n.wantListed(jsapi.JobListRequest{Batch: "all", Limit: 2}, 2, 1, 2, 4)
		n.wantListed(jsapi.JobListRequest{After: "a", State: jsapi.JobDone}, 1, 4)
		n.wantListed(jsapi.JobListRequest{Batch: "a", Tenant: "other"}, 1, 3)
		n.PublishJob("s.b", hdrAfter, "all")
		n.finishJobs("+ACK", 6)
		pass(2 * time.Hour)
		for _, job := range n.Fetch(2) {
			n.confirm(job, "+ACK", "")
		}
		n.wantBatchesForgotten()
		n.WantError(n.sendJobCall("INFO", `{"batch":"all"}`), jsapi.CodeNoMessageFound, `no batch "all"`)
		n.PublishJob("s.a", hdrBatch, "a")
		n.wantListed(jsapi.JobListRequest{Batch: "a"}, 1, 7)
	})
}

func TestOneRedriveResumesAFailedWorkflow(t *testing.T) {
	t.Parallel()
	disturbed(t, func(t *testing.T, n *node, disturb func()) {
		n.PublishJob("s.a", hdrBatch, "a")
		n.PublishJob("s.a", hdrBatch, "a", jsapi.HdrJobID, "fails")
		n.PublishJob("s.b", hdrAfter, "a", hdrBatch, "b", jsapi.HdrJobKey, "k")
		n.PublishJob("s.c", hdrAfter, "b", jsapi.HdrJobKey, "k")
		n.PublishJob("s.d", hdrAfter, "b", jsapi.HdrJobOnFailure, "run")
		members := n.WantJobs(1, 2)
		n.confirm(members[1], "+TERM", "")
		n.wantHeld(3, jsapi.JobWaiting, jsapi.HeldByBatch)
		n.wantHeld(4, jsapi.JobBlocked, jsapi.HeldByKey)
		n.confirm(members[0], "+ACK", "")
		disturb()
		n.finishJobs("+ACK", 5)
		dead := n.wantRecords("2 dead", "1 done", "3 dead", "4 dead", "5 done")[2]
		if want := []string{`dependency 1 of 2 members of batch "a" did not end as done`}; dead.Reason != "dependency" ||
			!slices.Equal(errorsOf(&dead), want) || !slices.Equal(dead.After, []string{"a"}) {
			t.Errorf("record %+v", dead)
		}
		n.wantRedriven(3, 0)
		disturb()
		n.wantBatch("a", 1, 1, 0)
		n.wantListed(jsapi.JobListRequest{Batch: "a"}, 1, 1, 6)
		for seq := uint64(6); seq <= 8; seq++ {
			n.finishJobs("+ACK", seq)
		}
		n.wantBatch("b", 0, 1, 0)
		n.wantBatchesForgotten()
	})
}

func TestAFailedDependencyNeverRuns(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.Call("CONSUMER.DELETE.S.W", "")
		n.Call("STREAM.DELETE.D", "")
		n.PublishJob("s.a", hdrBatch, "a")
		n.jobCall("CANCEL", m{"seq": 1})
		n.PublishJob("s.b", hdrAfter, "a", hdrBatch, "b")
		n.wantHeld(2, jsapi.JobWaiting, jsapi.HeldByNoConsumer)
		for range 2 {
			n.recreateConsumer()
			n.WantJobs()
			n.WantCounts(jsapi.JobCounts{Dead: 1})
			n.wantBatch("b", 1, 0, 0)
		}
		deadPair{n}.setQueue("UPDATE", m{"metadata": m{jsapi.MetaJobs: "true", jsapi.MetaHistory: "H"}})
		n.PublishJob("s.b", hdrAfter, "a", hdrBatch, "c")
		n.PublishJob("s.b", hdrAfter, "c")
		n.wantRecords("1 cancelled", "3 dead", "4 dead")
	})
}

func TestARedriveSkipsTheLettersOfCancelledAndForgottenBatches(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.a", hdrBatch, "old")
		n.PublishJob("s.a", hdrAfter, "old")
		n.finishJobs("+TERM", 1)
		n.Call("STREAM.PURGE.S", "")
		n.PublishJob("s.a", hdrBatch, "old") // another batch
		n.PublishJob("s.a", hdrBatch, "cancelled")
		n.finishJobs("+TERM", 3, 4)
		n.batchReply(n.sendJobCall("CANCEL", `{"batch":"cancelled"}`))
		want := jsapi.RedriveSkips{BatchForgotten: 2, BatchCancelled: 1}
		if got := must[jsapi.RedriveResponse](n, "STREAM.REDRIVE.S", m{}); got.Redriven != 1 || got.Skipped != 3 || got.SkippedFor != want {
			t.Errorf("redrive answered %+v", got)
		}
		n.wantBatch("old", 1, 0, 0)
	})
}

func TestALateAckOfADeadMemberCountsAsDone(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.a", hdrBatch, "a", jsapi.HdrJobMaxAttempts, "1")
		n.PublishJob("s.b", hdrAfter, "a")
		n.PublishJob("s.b", hdrAfter, "a", jsapi.HdrJobDelay, jsapi.DelayForever)
		job := n.WantJobs(1)[0]
		pass(31 * time.Second)
		n.wantBatch("a", 0, 0, 1)
		n.confirm(job, "+ACK", "")
		n.wantBatch("a", 0, 1, 0)
		n.wantRedriven(2, 0)
		n.WantJobs(4)
		n.wantHeld(5, jsapi.JobDelayed, jsapi.HeldByTime)
	})
}

func TestAStepWaitsForChildrenAndASignal(t *testing.T) {
	t.Parallel()
	disturbed(t, func(t *testing.T, n *node, disturb func()) {
		n.PublishJob("s.parent", jsapi.HdrJobMaxAttempts, "1", hdrBatch, "own")
		parent := n.WantJobs(1)[0]
		n.PublishJob("s.child", hdrBatch, "children")
		n.PublishJob("s.approval", hdrBatch, "approval", jsapi.HdrJobDelay, jsapi.DelayForever, jsapi.HdrTTL, "24h", jsapi.HdrJobID, "ok")
		for _, bad := range []string{"", " unknown", " own", " children, approval", " " + strings.Repeat("children,", 16) + "children"} {
			n.replyWith(parent, "+WAIT"+bad, jsapi.ReplyErrBadBatch, jsapi.HdrJobProgress, "ignored")
		}
		if got := n.wantHeld(1, jsapi.JobRunning, ""); got.Progress != "" || n.wantBatch("children", 1, 0, 0).Closed {
			t.Errorf("a rejected reply had an effect: %+v", got)
		}
		n.replyWith(parent, "+WAIT children,approval", "", jsapi.HdrJobProgress, "spawned")
		n.confirm(parent, "+WAIT children", jsapi.ReplyErrLeaseLost)
		disturb()
		n.WantCounts(jsapi.JobCounts{Ready: 1, Delayed: 1, Waiting: 1})
		n.finishJobs("+TERM", 2)
		if got := n.wantHeld(1, jsapi.JobWaiting, jsapi.HeldByBatch); fmt.Sprint(got.Steps, got.WaitingFor) != "[children approval] [approval]" {
			t.Errorf("parent %+v", got)
		}
		if got := n.wantHeld(3, jsapi.JobDelayed, jsapi.HeldByTime); !got.Forever || !got.Due.IsZero() {
			t.Errorf("approval %+v", got)
		}
		pass(time.Hour)
		disturb()
		for _, result := range []string{"yes", "again"} {
			got := n.jobCall("FINISH", jsapi.JobFinishRequest{JobRef: jsapi.JobRef{ID: "ok"}, Result: []byte(result)})
			if got.State != jsapi.JobDone || string(got.Result) != "yes" {
				t.Errorf("finished approval %+v", got)
			}
		}
		parent = n.WantJobs(1)[0]
		if progressOf(parent) != "spawned" {
			t.Errorf("the parent resumed with %q", parent.Header)
		}
		n.confirm(parent, "+WAIT children", "") // which has ended
		n.finishJobs("+ACK", 1)
		if got := n.wantRecords("2 dead", "3 done yes", "1 done")[2]; got.Attempts != 1 || fmt.Sprint(got.Steps) != "[children]" {
			t.Errorf("record %+v", got)
		}
		n.wantBatchesForgotten()
	})
}

func TestRunExpiryAndPurgeEndAWait(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, m{"allow_msg_ttl": true, "max_age": time.Hour}, func(_ *testing.T, n *node) {
		n.PublishJob("s.a", hdrBatch, "a", jsapi.HdrJobDelay, jsapi.DelayForever, jsapi.HdrTTL, "1m")
		n.PublishJob("s.b", hdrAfter, "a")
		n.PublishJob("s.b", hdrAfter, "a")
		n.jobCall("RUN", m{"seq": 2})
		n.recreateConsumer()
		n.finishJobs("+ACK", 2)
		pass(61 * time.Second)
		n.wantRecords("2 done", "1 cancelled", "3 dead")
		n.Call("STREAM.PURGE.S", "") // of an empty queue
		n.wantJobRows(1)

		n.PublishJob("s.a", hdrBatch, "a")
		n.PublishJob("s.b", hdrAfter, "a", jsapi.HdrJobOnFailure, "run", hdrBatch, "b")
		n.PublishJob("s.b", hdrAfter, "b")
		n.Call("STREAM.PURGE.S", `{"filter":"s.a"}`)
		n.wantHeld(5, jsapi.JobReady, jsapi.HeldByNoWorker)
		waiting := n.sendJobCall("INFO", `{"batch":"b","wait":"30s"}`)
		n.Call("STREAM.PURGE.S", "")
		n.WantError(waiting, jsapi.CodeNoMessageFound, "purge")
		n.WantCounts(jsapi.JobCounts{})
		n.wantJobRows(1)
	})
}

func TestReleasesAndCancelsContinueUnderTheNextLeader(t *testing.T) {
	t.Parallel()
	const count = 3 * batches.MaxStep
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		interrupt := func(request func()) {
			n.Term.Hold()
			request()
			n.Term.Commit()
			n.Term.Commit()
			n.FailOver()
		}
		n.PublishJob("s.a", hdrBatch, "gate")
		n.Burst(count, func(int) (string, string) { return "s.b", header(hdrAfter, "gate", hdrBatch, "many") })
		gate := n.WantJobs(1)[0]
		interrupt(func() { n.Send(gate.Reply, "", "+ACK") })
		n.WantCounts(jsapi.JobCounts{Ready: count})
		running := n.Fetch(1)[0]
		interrupt(func() { n.sendJobCall("CANCEL", `{"batch":"many"}`) })
		if got := n.wantBatch("many", 0, 0, count); !got.Closed || !got.Cancelled {
			t.Errorf("batch %+v", got)
		}
		n.confirm(running, "+WPI", jsapi.ReplyErrCancelled)
		n.confirm(running, "+WAIT gate", "")
		n.WantCounts(jsapi.JobCounts{})
		n.wantBatchesForgotten()
	})
}

func TestACancelEndsMembersThatWaitForEachOtherAsCancelled(t *testing.T) {
	t.Parallel()
	const count = 2 * batches.MaxStep
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.a", hdrBatch, "all,first")
		n.Burst(count, func(int) (string, string) { return "s.a", header(hdrBatch, "all") })
		last := n.PublishJob("s.b", hdrBatch, "all", hdrAfter, "first").Seq
		var cancel string
		n.Replan(func() { cancel = n.sendJobCall("CANCEL", `{"batch":"all"}`) })
		want := &jsapi.BatchInfo{Batch: "all", Failed: count + 2, Closed: true, Cancelled: true}
		got := n.batchReply(cancel)
		want.Created, want.Ended = got.Created, got.Ended
		if !cmp.Equal(got, want) {
			t.Errorf("cancelled batch %+v", got)
		}
		n.wantHeld(last, jsapi.JobCancelled, "")
	})
}

func TestWorkflowsContinueWithoutRecordsOrFreeSpace(t *testing.T) {
	t.Parallel()
	var full atomic.Bool
	withHistory(t, Config{GroupFull: func(uint32) bool { return full.Load() }}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.a", hdrBatch, "a")
		n.PublishJob("s.a", hdrBatch, "a")
		n.PublishJob("s.b", hdrAfter, "a", hdrBatch, "b")
		n.PublishJob("s.c", hdrAfter, "b")
		full.Store(true)
		n.finishJobs("+ACK", 1, 2)
		full.Store(false)
		n.Call("STREAM.DELETE.H", "")
		n.finishJobs("+ACK", 3)
		n.finishJobs("+ACK", 4)
		n.wantBatch("a", 0, 2, 0)
		n.wantListed(jsapi.JobListRequest{Batch: "a"}, 1)
		n.wantBatchesForgotten()
	})
}

func TestAMemberThatALimitOrAReplacementRemovesHasFailed(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, m{"max_msgs": 2, "discard": "old"}, func(_ *testing.T, n *node) {
		n.PublishJob("s.a", replacing(hdrBatch, "a")...)
		n.PublishJob("s.a", jsapi.HdrJobUnique, "u", hdrBatch, "a") // its original is a member already
		n.PublishJob("s.a", replacing(hdrBatch, "a")...)
		n.wantBatch("a", 1, 0, 1)
		n.PublishJob("s.b")
		n.PublishJob("s.c", hdrAfter, "a") // evicts the last member
		n.wantRecords("1 cancelled", "2 cancelled", "4 dead")
		n.WantJobs(3)
	})
}

func TestAnImportBuildsBatches(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateJobQueue(nil, m{jsapi.MetaHistory: "H"})
		n.MustImport(importBatch(0, oldMessage(1, time.Hour, hdrBatch, "a"), oldMessage(2, time.Hour, hdrAfter, "a")))
		n.WantError(n.SendImport(importBatch(2, oldMessage(3, time.Minute, hdrAfter, "b"))), jsapi.CodeBadRequest,
			"message 3 cannot become a job: Holdfast-After names the unknown batch")
		n.wantBatch("a", 1, 0, 0)
		n.wantHeld(2, jsapi.JobWaiting, jsapi.HeldByNoConsumer)
	})
}

func TestAQueueWithoutHistoryOrBatchesHasNoRowsOfItsOwn(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		wantNone := func() {
			t.Helper()
			_, err := n.Group.Store.JobRows(1, nil, []byte{0, 0, 0, 1}, math.MaxInt32, func(key, _ []byte) bool {
				if !isStatsRow(key) {
					t.Errorf("row %x", key)
				}
				return true
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", m{"metadata": m{jsapi.MetaRetryMax: "0s"}})
		n.PublishJob("s.a")
		n.PublishJob("s.a", jsapi.HdrJobKey, "k", jsapi.HdrJobTenant, "acme")
		wantNone()
		for _, reply := range []string{"-NAK error", "+SNOOZE 0s", "+ACK"} {
			for _, job := range n.Fetch(2) {
				n.confirm(job, reply, "")
			}
			wantNone()
		}
		n.WantCounts(jsapi.JobCounts{})
		n.wantJobRows(1)
	})
}

func TestBadWorkflowsAreRejected(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, m{"allow_msg_schedules": true}, func(_ *testing.T, n *node) {
		n.wantID("member", 1, false, hdrBatch, "closed")
		n.PublishJob("s.a", hdrAfter, "closed", hdrBatch, "open")
		n.wantID("member", 1, true, hdrBatch, "closed")
		for text, kv := range map[string][]string{
			"is closed":                  {hdrBatch, "new,closed"},
			`unknown batch "new"`:        {hdrAfter, "new"},
			`unknown batch "open"`:       {hdrAfter, "open", jsapi.HdrJobTenant, "other"},
			"own batch":                  {hdrAfter, "open", hdrBatch, "open"},
			"up to 4 batch names":        {hdrBatch, "a,b,c,d,e"},
			"up to 16 batch names":       {hdrAfter, strings.Repeat("open,", 16) + "open"},
			`"a b"`:                      {hdrBatch, "a b"},
			`"a,"`:                       {hdrBatch, "a,"},
			"1 to 255 bytes":             {hdrBatch, strings.Repeat("x", 256)},
			"use die or run":             {hdrAfter, "open", jsapi.HdrJobOnFailure, "skip"},
			"without Holdfast-After":     {jsapi.HdrJobOnFailure, "run"},
			"each run needs new batches": {hdrBatch, "a", jsapi.HdrSchedule, "@hourly", jsapi.HdrScheduleTarget, "s.b"},
			"the schedule decides":       {jsapi.HdrJobDelay, "forever", jsapi.HdrSchedule, "@hourly", jsapi.HdrScheduleTarget, "s.b"},
			"is repeated":                {hdrBatch, "a", "holdfast-batch", "b"},
		} {
			n.WantError(n.Publish("s.bad", header(kv...), ""), jsapi.CodeBadRequest, text)
		}
		n.Fetch(1)
		n.PublishJob("s.a")
		n.jobCall("CANCEL", m{"seq": 3})
		n.PublishJob("s.hourly", jsapi.HdrSchedule, "@hourly", jsapi.HdrScheduleTarget, "s.b")
		n.WantError(n.sendJobCall("FINISH", `{"seq":5}`), jsapi.CodeNoMessageFound, "no job 5")
		for _, tc := range [][3]string{
			{"INFO", `{"batch":"open","seq":1}`, "either a batch or a job"},
			{"CANCEL", `{"batch":"a b"}`, "without commas or spaces"},
			{"RUN", `{"batch":"open"}`, "does not accept"},
			{"FINISH", `{"batch":"open"}`, "does not accept"},
			{"LIST", `{"batch":"open","after":"open"}`, "cannot be combined"},
			{"FINISH", `{"seq":1}`, "is running"},
			{"FINISH", `{"seq":3}`, "ended as cancelled"},
			{"FINISH", `{"seq":4}`, "is a schedule"},
			{"FINISH", `{"seq":2,"result":"` + strings.Repeat("AAAA", jsapi.MaxJobValue/3+1) + `"}`, "at most 4194304"},
		} {
			n.WantError(n.sendJobCall(tc[0], tc[1]), jsapi.CodeBadRequest, tc[2])
		}
		for _, verb := range []string{"INFO", "CANCEL", "LIST"} {
			n.WantError(n.sendJobCall(verb, `{"batch":"new"}`), jsapi.CodeNoMessageFound, "no batch")
		}
		for key, value := range map[string]string{jsapi.MetaBatchKeep: "59s", jsapi.MetaMaxBatches: "0"} {
			body := fmt.Sprintf(`{"name":"X","retention":"workqueue","metadata":{"holdfast.jobs":"true",%q:%q}}`, key, value)
			n.WantError(n.Send("$JS.API.STREAM.CREATE.X", "", body), jsapi.CodeStreamInvalidConfig, key)
		}
		n.setQueueMetadata(m{jsapi.MetaMaxBatches: "2"})
		n.WantError(n.Publish("s.a", header(hdrBatch, "new"), ""), jsapi.CodeStreamStoreFailed, jsapi.MetaMaxBatches)
		n.PublishJob("s.a", hdrBatch, "open")
		n.batchReply(n.sendJobCall("CANCEL", `{"batch":"open"}`))
		n.WantError(n.Publish("s.a", header(hdrBatch, "open"), ""), jsapi.CodeBadRequest, "was cancelled")
	})
	withHistory(t, Config{}, m{"deny_delete": true}, func(_ *testing.T, n *node) {
		n.PublishJob("s.a", hdrBatch, "a")
		n.WantError(n.sendJobCall("CANCEL", `{"batch":"a"}`), jsapi.CodeStreamMsgDeleteFailed, "deny_delete")
		n.wantBatch("a", 1, 0, 0)
	})
}

// wantWorkflowsRejected checks that a queue with the running job 1 rejects all that needs batches.
func (n *node) wantWorkflowsRejected(job sent, text, reply string) {
	n.T.Helper()
	for _, name := range []string{hdrBatch, hdrAfter} {
		n.WantError(n.Publish("s.a", header(name, "a"), ""), jsapi.CodeBadRequest, text)
	}
	for _, verb := range []string{"INFO", "CANCEL", "LIST"} {
		n.WantError(n.sendJobCall(verb, `{"batch":"a"}`), jsapi.CodeBadRequest, text)
	}
	n.WantError(n.sendJobCall("FINISH", `{"seq":1}`), jsapi.CodeBadRequest, text)
	n.confirm(job, "+WAIT a", reply)
}

func TestWorkflowsNeedHistory(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", nil)
		n.PublishJob("s.a")
		job := n.WantJobs(1)[0]
		n.wantWorkflowsRejected(job, "needs a queue with history", jsapi.ReplyErrNoHistory)
		n.PublishJob("s.a", jsapi.HdrJobDelay, jsapi.DelayForever)
		n.WantJobs()
		n.jobCall("RUN", m{"seq": 2})
		n.WantJobs(2)
	})
}

func TestAWorkflowIsEnqueuedAtomically(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, m{"allow_atomic": true}, func(_ *testing.T, n *node) {
		n.PublishJob("s.a", jsapi.HdrJobUnique, "old", jsapi.HdrJobDelay, "1h")
		const duplicate = jsapi.CodeAtomicPublishContainsDuplicateMessage
		member := []string{hdrBatch, "a", jsapi.HdrJobUnique, "u", jsapi.HdrJobID, "first"}
		for _, c := range []struct {
			code jsapi.ErrCode
			text string
			rest [][]string
		}{
			{duplicate, "message 2 of the atomic batch: it duplicates job 1", [][]string{{jsapi.HdrJobUnique, "old"}}},
			{duplicate, "of message 1", [][]string{{jsapi.HdrJobUnique, "u"}}},
			{duplicate, "of message 1", [][]string{{jsapi.HdrJobID, "first"}}},
			{jsapi.CodeBadRequest, "message 2 of the atomic batch", [][]string{{jsapi.HdrJobDelay, "soon"}}},
			{jsapi.CodeBadRequest, "unknown batch", [][]string{{hdrAfter, "other"}}},
			{jsapi.CodeBadRequest, "message 3 of the atomic batch: batch \"a\" is closed", [][]string{{hdrAfter, "a"}, {hdrBatch, "a"}}},
		} {
			n.WantError(n.Atomically(append([][]string{member}, c.rest...)...), c.code, c.text)
		}
		n.WantError(n.Publish("s.a", header("nats-batch-id", "b"), "x"), jsapi.CodeBadRequest, "spell it")
		n.WantCounts(jsapi.JobCounts{Delayed: 1})

		var commit string
		n.Replan(func() {
			commit = n.Atomically(member, []string{hdrBatch, "a"}, []string{hdrAfter, "a"},
				[]string{jsapi.HdrJobUnique, "old", jsapi.HdrJobReplace, "true", jsapi.HdrJobDelay, "1m"})
		})
		n.WantAck(commit, batchAck(5, 4))
		n.FailOver()
		n.WantCounts(jsapi.JobCounts{Ready: 2, Waiting: 1, Delayed: 1})
		n.finishJobs("+ACK", 2, 3)
		n.finishJobs("+ACK", 4)
		n.WantError(n.Atomically([]string{jsapi.HdrJobID, "first"}), duplicate, "job 2")
		pass(2 * time.Minute)
		n.finishJobs("+ACK", 5)
	})
}
