package ingress

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/publish"
)

func atomicHeader(id string, seq int, kv ...string) string {
	return header(append([]string{jsapi.HdrBatchID, id, jsapi.HdrBatchSeq, strconv.Itoa(seq)}, kv...)...)
}

// stage sends a message of an atomic batch without a reply subject.
func (n *node) stage(id string, seq int, body string, kv ...string) {
	n.hub.conn.inject(Msg{Subject: "s.a", Header: []byte(atomicHeader(id, seq, kv...)), Data: []byte(body)})
	wait()
}

// commitBatch sends the last message of an atomic batch, and returns its reply subject.
func (n *node) commitBatch(id string, seq int, kv ...string) string {
	return n.publish("s.a", atomicHeader(id, seq, append(kv, jsapi.HdrBatchCommit, "1")...), "")
}

// atomically publishes the batch "b", with one message for each list of headers.
func (n *node) atomically(messages ...[]string) string {
	last := len(messages) - 1
	for i, kv := range messages[:last] {
		n.stage("b", i+1, "", kv...)
	}
	return n.commitBatch("b", last+1, messages[last]...)
}

func batchAck(seq, count int) string {
	return fmt.Sprintf(`{"stream":"S","seq":%d,"batch":"b","count":%d}`, seq, count)
}

// wantAbandoned checks the batches and reasons of all advisories so far.
func (n *node) wantAbandoned(want ...string) {
	n.w.t.Helper()
	var got []string
	for _, s := range n.hub.link.to(jsapi.SubjectBatchAbandoned + "S") {
		var a jsapi.BatchAbandonedAdvisory
		if err := json.Unmarshal([]byte(s.body), &a); err != nil {
			n.w.t.Fatal(err)
		}
		got = append(got, a.BatchID+" "+a.Reason)
	}
	if !slices.Equal(got, want) {
		n.w.t.Fatalf("abandoned %q, want %q", got, want)
	}
}

// wantBudgetFree checks that no batch counts in the budget.
func (n *node) wantBudgetFree() {
	n.w.t.Helper()
	e, free := n.engine(), false
	e.Post(func() {
		if budget := e.Planner.Config().Budget; e.Planner.Held() == 0 && e.Planner.Admit(budget) {
			free = true
			e.Planner.Release(budget)
		}
	})
	if wait(); !free {
		n.w.t.Fatal("a part of the budget is still in use")
	}
}

func TestAnAtomicBatchIsOneEnvelope(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{Plan: plan.Config{MaxMessages: 2}}, func(t *testing.T, n *node) {
		n.stream(m{"allow_atomic": true})
		n.wantAck(n.publish("s.a", atomicHeader("b", 1), "x"), "")
		n.wantAck(n.publish("s.a", "", "between"), `{"stream":"S","seq":1}`)
		for seq := 2; seq <= 5; seq++ {
			n.stage("b", seq, "x")
		}
		n.wantMessages(1, "before the commit")
		n.term.hold()
		commit := n.publish("s.a", atomicHeader("b", 6, jsapi.HdrBatchCommit, "eob"), "")
		n.silent(commit, "the batch is not committed")
		if got := n.term.pending(); got != 1 {
			t.Fatalf("%d envelopes, want 1", got)
		}
		n.term.release()
		n.wantAck(commit, batchAck(6, 5))
		n.wantStoredAt(6, "s.a", atomicHeader("b", 5, jsapi.HdrBatchCommit, "1"), "x")
		n.wantBudgetFree()
	})
}

func TestAnAtomicBatchIsWholeOrAbsentAfterAFailover(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.stream(m{"allow_atomic": true})
		n.stage("b", 1, "x")
		n.failOver()
		n.wantError(n.commitBatch("b", 2), jsapi.CodeAtomicPublishIncompleteBatch, "")

		send := func() string { return n.atomically([]string{jsapi.HdrMsgID, "id"}, nil, nil) }
		n.term.hold()
		lost := send()
		n.failOver()
		n.wantError(lost, jsapi.CodeClusterNotAvail, publish.TextUnknown)
		n.wantMessages(0, "after the envelope was lost")

		n.term.hold()
		committed := send()
		n.term.lose()
		n.failOver()
		n.wantError(committed, jsapi.CodeClusterNotAvail, publish.TextUnknown)
		n.wantError(send(), jsapi.CodeAtomicPublishContainsDuplicateMessage, "")
		n.wantMessages(3, "after the retry")
	})
}

func TestOpenBatchesContinueAfterATransfer(t *testing.T) {
	t.Parallel()
	to := &directSuccessor{}
	inTransferTo(t, to, func(_ *testing.T, x *transferTest) {
		to.srv = x.next.srv
		must[jsapi.StreamUpdateResponse](x.old, "STREAM.UPDATE.S",
			m{"name": "S", "subjects": []string{"s.>"}, "allow_atomic": true, "allow_batched": true})
		x.old.stage("b", 1, "x")
		x.old.fast("2.fail.1.0", "")
		pass(time.Second)
		x.start()
		x.old.stage("b", 2, "x")
		parked := x.old.fast("2.fail.2.1", "")
		x.stepDown()
		x.next.lead()
		x.old.stage("b", 3, "x")
		x.next.stage("b", 3, "x")
		pass(2 * routeGrace)
		x.next.wantReplies(parked, `{"type":"ack","seq":2,"msgs":2}`)
		x.next.wantReplies(x.next.fast("2.fail.3.2", ""), batchAck(3, 3))
		x.next.wantAck(x.next.commitBatch("b", 4), batchAck(7, 4))
		x.next.wantBudgetFree()
	})
}

func TestOneBadMessageRejectsAnAtomicBatch(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.stream(m{"allow_atomic": true, "allow_rollup_hdrs": true, "max_msgs": 2, "discard": "new"})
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
			n.wantError(n.atomically(c.messages...), c.code, "")
		}
		n.wantAck(n.atomically([]string{jsapi.HdrMsgID, "1", jsapi.HdrExpectedLastSeq, "0"}, nil), batchAck(2, 2))
		n.wantBudgetFree()
	})
}

func TestAnAtomicBatchRepliesAfterItsRollup(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.stream(m{"allow_atomic": true, "allow_rollup_hdrs": true})
		n.burst(3000, func(int) (string, string) { return "s.a", "" })
		n.term.hold()
		commit := n.atomically([]string{jsapi.HdrRollup, "sub"}, nil)
		n.term.commit()
		n.silent(commit, "the rollup has more steps")
		n.term.release()
		n.wantAck(commit, batchAck(3002, 2))
		n.wantMessages(2, "after the rollup")
	})
}

func TestOpenBatchesAreBoundedAndExpire(t *testing.T) {
	t.Parallel()
	limits := &Quotas{MaxStore: -1, MaxMemory: -1}
	limits.Batch.MaxPerStream, limits.Batch.MaxTotal, limits.Batch.MaxMessages, limits.Batch.Timeout = 2, 2, 3, 3*time.Second
	inWorld(t, Config{Quotas: limits, Plan: plan.Config{Budget: 200_000}}, func(_ *testing.T, n *node) {
		n.stream(m{"allow_atomic": true})
		large := strings.Repeat("x", 60_000)
		n.wantError(n.atomically(nil, nil, nil, nil), jsapi.CodeAtomicPublishTooLargeBatch, "too large: 3")
		n.stage("bytes", 1, large)
		n.stage("bytes", 2, large)
		n.wantBudgetFree()
		n.wantError(n.commitBatch("bytes", 3), jsapi.CodeAtomicPublishTooLargeBatch, "message 2 takes it past the limit of 100000")
		n.stage("idle", 1, large)
		n.wantError(n.publish("s.a", atomicHeader("memory", 1), large), jsapi.CodeAtomicPublishTooManyInflight, "memory")
		n.stage("gap", 1, "x")
		n.wantError(n.commitBatch("third", 1), jsapi.CodeAtomicPublishTooManyInflight, "")
		n.wantError(n.commitBatch("gap", 3), jsapi.CodeAtomicPublishIncompleteBatch, "")
		n.stage("b", 1, "x")
		pass(2 * time.Second)
		n.stage("b", 2, "x")
		pass(2 * time.Second)
		n.wantError(n.commitBatch("idle", 2), jsapi.CodeAtomicPublishIncompleteBatch, "")
		n.wantAck(n.commitBatch("b", 3), batchAck(3, 3))
		n.wantAbandoned("b large", "bytes large", "memory incomplete", "gap incomplete", "idle timeout")

		for _, end := range []func(){n.failOver, func() { n.call("STREAM.DELETE.S", ""); n.stream(m{"allow_atomic": true}) }} {
			n.stage("1", 1, "x")
			n.stage("2", 1, "x")
			end()
			n.wantBudgetFree()
			n.wantAck(n.publish("s.a", atomicHeader("1", 1), "x"), "")
			n.wantError(n.commitBatch("1", 1), jsapi.CodeAtomicPublishIncompleteBatch, "")
		}
	})
}

func TestAWorkflowIsEnqueuedAtomically(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, m{"allow_atomic": true}, func(_ *testing.T, n *node) {
		n.job("s.a", jsapi.HdrJobUnique, "old", jsapi.HdrJobDelay, "1h")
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
			n.wantError(n.atomically(append([][]string{member}, c.rest...)...), c.code, c.text)
		}
		n.wantError(n.publish("s.a", header("nats-batch-id", "b"), "x"), jsapi.CodeBadRequest, "spell it")
		n.wantCounts(jsapi.JobCounts{Delayed: 1})

		var commit string
		n.rebuild(func() {
			commit = n.atomically(member, []string{hdrBatch, "a"}, []string{hdrAfter, "a"},
				[]string{jsapi.HdrJobUnique, "old", jsapi.HdrJobReplace, "true", jsapi.HdrJobDelay, "1m"})
		})
		n.wantAck(commit, batchAck(5, 4))
		n.failOver()
		n.wantCounts(jsapi.JobCounts{Ready: 2, Waiting: 1, Delayed: 1})
		n.finishJobs("+ACK", 2, 3)
		n.finishJobs("+ACK", 4)
		n.wantError(n.atomically([]string{jsapi.HdrJobID, "first"}), duplicate, "job 2")
		pass(2 * time.Minute)
		n.finishJobs("+ACK", 5)
	})
}

func TestBatchesAndCountersNeedTheirSettingAndFeatureLevel(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{FeatureLevel: func() int { return jsapi.StreamFeaturesLevel - 1 }}, func(_ *testing.T, n *node) {
		for _, setting := range []string{"allow_atomic", "allow_batched", "allow_msg_counter"} {
			create := n.send("$JS.API.STREAM.CREATE.S", "", `{"name":"S","`+setting+`":true}`)
			n.wantError(create, jsapi.CodeStreamInvalidConfig, setting+" needs cluster feature level 9")
		}
		n.stream(nil)
		n.wantError(n.atomically(nil), jsapi.CodeAtomicPublishDisabled, "")
		n.wantError(n.fast("10.fail.1.0", ""), jsapi.CodeBatchPublishDisabled, "")
		n.wantError(n.publish("s.a", header(jsapi.HdrIncr, "1"), ""), jsapi.CodeMessageIncrDisabled, "")
	})
}
