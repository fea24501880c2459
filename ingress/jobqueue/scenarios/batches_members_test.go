package scenarios_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs/batches"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// wantDuplicate publishes a job on s.a that must be confirmed as a duplicate of the job seq.
func (n *node) wantDuplicate(seq uint64, kv ...string) {
	n.T.Helper()
	if ack := n.PublishJob("s.a", kv...); ack.Seq != seq || !ack.Duplicate {
		n.T.Fatalf("%v: %+v, want a duplicate of job %d", kv, ack, seq)
	}
}

func (n *node) wantRejected(text string, kv ...string) {
	n.T.Helper()
	if body := n.Reply(n.Publish("s.a", header(kv...), "x")).Body; !strings.Contains(body, `"error"`) || !strings.Contains(body, text) {
		n.T.Fatalf("%v: answered %s, want an error with %q", kv, body, text)
	}
}

func TestACallbackWaitsForTheOriginalOfADuplicateMember(t *testing.T) {
	t.Parallel()
	for _, name := range []string{jsapi.HdrJobUnique, jsapi.HdrJobID, jsapi.HdrMsgID} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			disturbed(t, func(_ *testing.T, n *node, disturb func()) {
				n.PublishJob("s.a", name, "shared")
				n.PublishJob("s.a", hdrBatch, "b")
				for range 2 {
					n.wantDuplicate(1, name, "shared", hdrBatch, "b")
				}
				n.PublishJob("s.b", hdrAfter, "b")
				disturb()
				members := n.WantJobs(1, 2)
				n.confirm(members[1], "+ACK", "")
				n.WantJobs()
				n.confirm(members[0], "+WAIT b", jsapi.ReplyErrBadBatch)
				n.confirm(members[0], "+TERM", "")
				n.wantRecords("2 done", "1 dead", "3 dead")
				disturb()
				n.wantRedriven(2, 0)
				n.wantBatch("b", 1, 1, 0)
				n.finishJobs("+ACK", 4)
				n.finishJobs("+ACK", 5)
				n.wantBatchesForgotten()
			})
		})
	}
}

func TestADuplicateOfAJobThatHasEndedCountsWithItsOutcome(t *testing.T) {
	t.Parallel()
	for _, name := range []string{jsapi.HdrJobID, jsapi.HdrMsgID} {
		withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
			n.PublishJob("s.a", name, "done")
			n.finishJobs("+ACK", 1)
			n.PublishJob("s.a", name, "dead")
			n.finishJobs("+TERM", 2)
			n.PublishJob("s.a", name, "cancelled")
			n.jobCall("CANCEL", m{"seq": 3})
			for i, id := range []string{"done", "dead", "cancelled"} {
				n.wantDuplicate(uint64(i+1), name, id, hdrBatch, id)
				n.PublishJob("s.b", hdrAfter, id)
			}
			n.finishJobs("+ACK", 4)
			n.wantRedriven(3, 0)
			n.wantDuplicate(map[string]uint64{jsapi.HdrJobID: 7, jsapi.HdrMsgID: 2}[name], name, "dead", hdrBatch, "dead")
			n.finishJobs("+ACK", 7)
			n.finishJobs("+ACK", 8)
			n.wantBatch("dead", 0, 1, 0)
			n.wantBatch("cancelled", 0, 0, 1)
			n.wantBatchesForgotten()
		})
	}
}

func TestAPublisherStartsOverAfterItsMemberWasADuplicate(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.a", jsapi.HdrJobUnique, "u", hdrBatch, "a")
		for round := range 2 {
			n.wantDuplicate(1, jsapi.HdrJobUnique, "u", hdrBatch, "b", jsapi.HdrJobID, "member")
			n.wantID("callback", 2, round > 0, hdrAfter, "b")
			n.finishJobs("+ACK", uint64(round+1))
		}
		n.wantBatch("b", 0, 1, 0)
		n.wantBatchesForgotten()
	})
}

func TestADuplicateThatCannotStandInIsRejected(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.a", jsapi.HdrJobUnique, "u", hdrBatch, "a")
		n.wantDuplicate(1, jsapi.HdrJobUnique, "u", hdrBatch, "a")
		n.PublishJob("s.a", hdrBatch, "b")
		n.PublishJob("s.a", jsapi.HdrJobUnique, "callback", hdrAfter, "a")
		n.wantRejected("which does not wait for batch", jsapi.HdrJobUnique, "callback", hdrAfter, "b")
		n.PublishJob("s.b", hdrAfter, "b")
		n.wantRejected("is closed", jsapi.HdrJobUnique, "u", hdrBatch, "b")
		n.Burst(batches.MaxJoined, func(i int) (string, string) { return "s.a", header(jsapi.HdrJobUnique, "u", hdrBatch, fmt.Sprint(i)) })
		n.wantRejected("has joined 1000 batches", jsapi.HdrJobUnique, "u", hdrBatch, "more")
	})
}

func TestCancellingABatchSparesAJobThatOnlyStandsIn(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.a", jsapi.HdrJobUnique, "u", hdrBatch, "a")
		n.wantDuplicate(1, jsapi.HdrJobUnique, "u", hdrBatch, "b,c")
		n.batchReply(n.sendJobCall("CANCEL", `{"batch":"b"}`))
		n.finishJobs("+ACK", 1)
		n.wantBatch("a", 0, 1, 0)
		n.wantBatch("b", 0, 0, 1)
		n.wantBatch("c", 0, 1, 0)
		n.wantBatchesForgotten()
	})
}

func TestABatchTakesNoCallbackWhileItLacksARejectedMember(t *testing.T) {
	t.Parallel()
	var full atomic.Bool
	member := []string{hdrBatch, "a", jsapi.HdrJobUnique, "second"}
	for cause, reject := range map[string]func(*node){
		"low disk": func(n *node) {
			full.Store(true)
			n.wantRejected("disk", member...)
			full.Store(false)
		},
		"full queue": func(n *node) {
			n.PublishJob("s.b")
			n.PublishJob("s.b")
			n.wantRejected("maximum messages", member...)
			n.Call("STREAM.PURGE.S", `{"filter":"s.b"}`)
		},
		"max_batches": func(n *node) {
			n.setQueueMetadata(m{jsapi.MetaMaxBatches: "1"})
			n.wantRejected("maximum batches", hdrBatch, "a,b", jsapi.HdrJobUnique, "second")
		},
		"bad header":     func(n *node) { n.wantRejected("Holdfast-Priority", append(member, jsapi.HdrJobPriority, "high")...) },
		"bad batch list": func(n *node) { n.wantRejected("without spaces", hdrBatch, "b, a", jsapi.HdrJobUnique, "second") },
		"bad TTL":        func(n *node) { n.wantRejected("TTL", append(member, jsapi.HdrTTL, "1h")...) },
	} {
		t.Log(cause)
		withHistory(t, Config{GroupFull: func(uint32) bool { return full.Load() }}, m{"max_msgs": 3, "discard": "new"}, func(t *testing.T, n *node) {
			n.PublishJob("s.a", hdrBatch, "a")
			reject(n)
			n.FailOver()
			n.finishJobs("+ACK", 1)
			n.wantRejected("is incomplete", hdrAfter, "a")
			if got := n.wantBatch("a", 0, 1, 0); got.Rejected != 1 || got.Closed {
				t.Errorf("batch %+v", got)
			}
			second := n.PublishJob("s.a", member...).Seq
			n.PublishJob("s.b", hdrAfter, "a")
			n.finishJobs("+ACK", second)
			n.finishJobs("+ACK", second+1)
			n.wantBatchesForgotten()
		})
	}
}

func TestRejectedMembersFailForAWaiterThatRunsAnyway(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.parent")
		parent := n.WantJobs(1)[0]
		n.wantRejected("Holdfast-Priority", hdrBatch, "a,b", jsapi.HdrJobID, "first", jsapi.HdrJobPriority, "high")
		n.wantRejected("unknown batch", hdrAfter, "a")
		n.PublishJob("s.a", hdrBatch, "a,b")
		n.PublishJob("s.b", hdrAfter, "a", jsapi.HdrJobOnFailure, "run")
		n.confirm(parent, "+WAIT b", "")
		n.wantBatch("a", 1, 0, 1)
		n.wantBatch("b", 1, 0, 1)
	})
}

func TestASecondRunWithTheSameBatchNameGetsNoCallback(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.a", hdrBatch, "a")
		n.PublishJob("s.b", hdrAfter, "a")
		n.wantRejected("is closed", hdrBatch, "a")
		n.finishJobs("+ACK", 1)
		n.wantRejected("use new names", hdrAfter, "a")
		first := n.WantJobs(2)[0]
		n.confirm(first, "+WAIT a", jsapi.ReplyErrBadBatch)
		n.confirm(first, "+ACK", "")
		n.wantBatchesForgotten()
	})
}

func TestARejectedAtomicBatchLeavesItsBatchesIncomplete(t *testing.T) {
	t.Parallel()
	var full atomic.Bool
	withHistory(t, Config{GroupFull: func(uint32) bool { return full.Load() }}, m{"allow_atomic": true}, func(t *testing.T, n *node) {
		sends := 0
		send := func(want string, all ...[]string) {
			t.Helper()
			var answer string
			sends++
			for i, kv := range all {
				kv = append(kv, jsapi.HdrBatchID, fmt.Sprint(sends), "Nats-Batch-Sequence", fmt.Sprint(i+1))
				if i == len(all)-1 {
					kv = append(kv, jsapi.HdrBatchCommit, "1")
				}
				answer += n.Reply(n.Publish("s.a", header(kv...), "x")).Body
			}
			if !strings.Contains(answer, want) {
				t.Fatalf("answered %s, want %s", answer, want)
			}
		}
		member := func(id string, kv ...string) []string { return append(kv, hdrBatch, "a", jsapi.HdrJobID, id) }
		callback := []string{hdrAfter, "a"}
		n.PublishJob("s.a", jsapi.HdrJobUnique, "u")
		for _, want := range []string{`"count":2`, "10201"} { // a retry is no rejection
			send(want, member("1"), []string{hdrBatch, "a"})
		}
		send("Holdfast-Priority", member("not sent again", jsapi.HdrJobPriority, "high"), callback)
		send("10201", member("2"), member("3", jsapi.HdrJobUnique, "u"))
		full.Store(true)
		send("disk", member("4"))
		full.Store(false)
		send("rejected 3 of its members", callback)
		send("rejected 1 of its members", member("2"), member("3"), callback)
		send(`"count":4`, member("2"), member("3"), member("4"), callback)
		n.wantBatch("a", 5, 0, 0)
	})
}

func TestAWaitDoesNotOvertakeTheChildrenBeforeIt(t *testing.T) {
	t.Parallel()
	const children = 50
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.parent")
		parent := n.WantJobs(1)[0]
		n.Term.Hold() // large children fill the envelopes, so the rest waits for the planner
		for range children {
			n.Publish("s.child", header(hdrBatch, "children"), strings.Repeat("x", 200<<10))
		}
		wait := n.Send(parent.Reply, "", "+WAIT children")
		n.Term.Release()
		n.Reply(wait)
		n.wantBatch("children", children, 0, 0)
	})
}

func TestABatchIsKeptWhileItHasDeadLetters(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.setQueueMetadata(m{jsapi.MetaBatchKeep: "1m"})
		n.PublishJob("s.a", hdrBatch, "done")
		n.PublishJob("s.a", hdrBatch, "failed")
		n.PublishJob("s.b", hdrAfter, "done,failed", hdrBatch, "last")
		members := n.WantJobs(1, 2)
		n.confirm(members[0], "+ACK", "")
		n.confirm(members[1], "+TERM", "")
		pass(3 * time.Minute)
		n.FailOver()
		pass(3 * time.Minute)
		n.wantRedriven(2, 0)
		n.finishJobs("+ACK", 4)

		// A callback can outlast the batches that it waited for.
		n.finishJobs("+SNOOZE 2m", 5)
		pass(3 * time.Minute)
		n.finishJobs("+TERM", 5)
		n.wantRedriven(1, 0)
		n.finishJobs("+ACK", 6)
		n.wantBatchesForgotten()
	})
}

func TestAMemberThatAnOverloadRejectsIsRemembered(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{Plan: plan.Config{Budget: 64 << 10}}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.a", hdrBatch, "a")
		large := n.Publish("s.a", header(hdrBatch, "a"), strings.Repeat("x", 100<<10))
		n.WantError(large, jsapi.CodeStreamTooManyRequests, "")
		n.wantRejected("is incomplete", hdrAfter, "a")
	})
}
