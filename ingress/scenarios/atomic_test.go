package scenarios_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
)

// wantAbandoned checks the batches and reasons of all advisories so far.
func (n *node) wantAbandoned(want ...string) {
	n.T.Helper()
	var got []string
	for _, s := range n.Hub.Leaf.To(jsapi.SubjectBatchAbandoned + "S") {
		var a jsapi.BatchAbandonedAdvisory
		if err := json.Unmarshal([]byte(s.Body), &a); err != nil {
			n.T.Fatal(err)
		}
		got = append(got, a.BatchID+" "+a.Reason)
	}
	if !slices.Equal(got, want) {
		n.T.Fatalf("abandoned %q, want %q", got, want)
	}
}

// wantBudgetFree checks that no batch counts in the budget.
func (n *node) wantBudgetFree() {
	n.T.Helper()
	e, free := n.Engine(), false
	e.Post(func() {
		if budget := e.Planner.Config().Budget; e.Planner.Held() == 0 && e.Planner.Admit(budget) {
			free = true
			e.Planner.Release(budget)
		}
	})
	if wait(); !free {
		n.T.Fatal("a part of the budget is still in use")
	}
}

func TestAnAtomicBatchIsOneEnvelope(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{Plan: plan.Config{MaxMessages: 2}}, func(t *testing.T, n *node) {
		n.CreateStream(m{"allow_atomic": true})
		n.WantAck(n.Publish("s.a", atomicHeader("b", 1), "x"), "")
		n.WantAck(n.Publish("s.a", "", "between"), `{"stream":"S","seq":1}`)
		for seq := 2; seq <= 5; seq++ {
			n.Stage("b", seq, "x")
		}
		n.WantMessages(1, "before the commit")
		n.Term.Hold()
		commit := n.Publish("s.a", atomicHeader("b", 6, jsapi.HdrBatchCommit, "eob"), "")
		n.WantNoReply(commit, "the batch is not committed")
		if got := n.Term.Pending(); got != 1 {
			t.Fatalf("%d envelopes, want 1", got)
		}
		n.Term.Release()
		n.WantAck(commit, batchAck(6, 5))
		n.wantStoredAt(6, "s.a", atomicHeader("b", 5, jsapi.HdrBatchCommit, "1"), "x")
		n.wantBudgetFree()
	})
}

func TestAnAtomicBatchIsWholeOrAbsentAfterAFailover(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateStream(m{"allow_atomic": true})
		n.Stage("b", 1, "x")
		n.FailOver()
		n.WantError(n.CommitBatch("b", 2), jsapi.CodeAtomicPublishIncompleteBatch, "")

		send := func() string { return n.Atomically([]string{jsapi.HdrMsgID, "id"}, nil, nil) }
		n.Term.Hold()
		lost := send()
		n.FailOver()
		n.WantError(lost, jsapi.CodeClusterNotAvail, publish.TextUnknown)
		n.WantMessages(0, "after the envelope was lost")

		n.Term.Hold()
		committed := send()
		n.Term.Lose()
		n.FailOver()
		n.WantError(committed, jsapi.CodeClusterNotAvail, publish.TextUnknown)
		n.WantError(send(), jsapi.CodeAtomicPublishContainsDuplicateMessage, "")
		n.WantMessages(3, "after the retry")
	})
}

func TestOpenBatchesContinueAfterATransfer(t *testing.T) {
	t.Parallel()
	to := &directSuccessor{}
	inTransferTo(t, to, func(_ *testing.T, x *transferTest) {
		to.srv = x.next.Server
		must[jsapi.StreamUpdateResponse](x.old, "STREAM.UPDATE.S",
			m{"name": "S", "subjects": []string{"s.>"}, "allow_atomic": true, "allow_batched": true})
		x.old.Stage("b", 1, "x")
		x.old.fast("2.fail.1.0", "")
		pass(time.Second)
		x.start()
		x.old.Stage("b", 2, "x")
		parked := x.old.fast("2.fail.2.1", "")
		x.stepDown()
		x.next.Lead()
		x.old.Stage("b", 3, "x")
		x.next.Stage("b", 3, "x")
		pass(2 * routeGrace)
		x.next.wantReplies(parked, `{"type":"ack","seq":2,"msgs":2}`)
		x.next.wantReplies(x.next.fast("2.fail.3.2", ""), batchAck(3, 3))
		x.next.WantAck(x.next.CommitBatch("b", 4), batchAck(7, 4))
		x.next.wantBudgetFree()
	})
}

func TestOneBadMessageRejectsAnAtomicBatch(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateStream(m{"allow_atomic": true, "allow_rollup_hdrs": true, "max_msgs": 2, "discard": "new"})
		for _, c := range []struct {
			code     jsapi.ErrCode
			messages [][]string
		}{
			{jsapi.CodeStreamNotMatch, [][]string{nil, {jsapi.HdrExpectedStream, "T"}}},
			{jsapi.CodeAtomicPublishContainsDuplicateMessage, [][]string{{jsapi.HdrMsgID, "1"}, {jsapi.HdrMsgID, "1"}}},
			{jsapi.CodeStreamWrongLastSequenceConstant, [][]string{nil, {jsapi.HdrExpectedLastSubjectSeq, "0"}}},
			{jsapi.CodeStreamRollupFailed, [][]string{nil, {jsapi.HdrRollup, "sub"}}},
			{jsapi.CodeStreamStoreFailed, [][]string{nil, nil, nil}},
			{jsapi.CodeBadRequest, [][]string{nil, {jsapi.HdrHoldfastAck, "none"}}},
		} {
			n.WantError(n.Atomically(c.messages...), c.code, "")
		}
		n.WantAck(n.Atomically([]string{jsapi.HdrMsgID, "1", jsapi.HdrExpectedLastSeq, "0"}, nil), batchAck(2, 2))
		n.wantBudgetFree()
	})
}

func TestAnAtomicBatchRepliesAfterItsRollup(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateStream(m{"allow_atomic": true, "allow_rollup_hdrs": true})
		n.Burst(3000, func(int) (string, string) { return "s.a", "" })
		n.Term.Hold()
		commit := n.Atomically([]string{jsapi.HdrRollup, "sub"}, nil)
		n.Term.Commit()
		n.WantNoReply(commit, "the rollup has more steps")
		n.Term.Release()
		n.WantAck(commit, batchAck(3002, 2))
		n.WantMessages(2, "after the rollup")
	})
}

func TestOpenBatchesAreBoundedAndExpire(t *testing.T) {
	t.Parallel()
	limits := &Quotas{MaxStore: -1, MaxMemory: -1}
	limits.Batch.MaxPerStream, limits.Batch.MaxTotal, limits.Batch.MaxMessages, limits.Batch.Timeout = 2, 2, 3, 3*time.Second
	inWorld(t, Config{Quotas: limits, Plan: plan.Config{Budget: 200_000}}, func(_ *testing.T, n *node) {
		n.CreateStream(m{"allow_atomic": true})
		large := strings.Repeat("x", 60_000)
		n.WantError(n.Atomically(nil, nil, nil, nil), jsapi.CodeAtomicPublishTooLargeBatch, "too large: 3")
		n.Stage("bytes", 1, large)
		n.Stage("bytes", 2, large)
		n.wantBudgetFree()
		n.WantError(n.CommitBatch("bytes", 3), jsapi.CodeAtomicPublishTooLargeBatch, "message 2 takes it past the limit of 100000")
		n.Stage("idle", 1, large)
		n.WantError(n.Publish("s.a", atomicHeader("memory", 1), large), jsapi.CodeAtomicPublishTooManyInflight, "memory")
		n.Stage("gap", 1, "x")
		n.WantError(n.CommitBatch("third", 1), jsapi.CodeAtomicPublishTooManyInflight, "")
		n.WantError(n.CommitBatch("gap", 3), jsapi.CodeAtomicPublishIncompleteBatch, "")
		n.Stage("b", 1, "x")
		pass(2 * time.Second)
		n.Stage("b", 2, "x")
		pass(2 * time.Second)
		n.WantError(n.CommitBatch("idle", 2), jsapi.CodeAtomicPublishIncompleteBatch, "")
		n.WantAck(n.CommitBatch("b", 3), batchAck(3, 3))
		n.wantAbandoned("b large", "bytes large", "memory incomplete", "gap incomplete", "idle timeout")

		for _, end := range []func(){n.FailOver, func() { n.Call("STREAM.DELETE.S", ""); n.CreateStream(m{"allow_atomic": true}) }} {
			n.Stage("1", 1, "x")
			n.Stage("2", 1, "x")
			end()
			n.wantBudgetFree()
			n.WantAck(n.Publish("s.a", atomicHeader("1", 1), "x"), "")
			n.WantError(n.CommitBatch("1", 1), jsapi.CodeAtomicPublishIncompleteBatch, "")
		}
	})
}

func TestBatchesAndCountersNeedTheirSetting(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateStream(nil)
		n.WantError(n.Atomically(nil), jsapi.CodeAtomicPublishDisabled, "")
		n.WantError(n.fast("10.fail.1.0", ""), jsapi.CodeBatchPublishDisabled, "")
		n.WantError(n.Publish("s.a", header(jsapi.HdrIncr, "1"), ""), jsapi.CodeMessageIncrDisabled, "")
	})
}
