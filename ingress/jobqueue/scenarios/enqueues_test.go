package scenarios_test

import (
	"encoding/json"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

var (
	coalescedBody   = ingresstest.Fields
	coalescedHeader = ingresstest.CoalescedHeader
	headerLines     = ingresstest.Lines
)

type enqueueReply struct {
	Seqs       []uint64
	Duplicates []int
	Errors     []struct {
		jsapi.Error
		Index int
	}
}

// wantEnqueued checks the sequences in the reply to a coalesced message.
func (n *node) wantEnqueued(inbox string, seqs ...uint64) (r enqueueReply) {
	n.T.Helper()
	body := n.Reply(inbox).Body
	if err := json.Unmarshal([]byte(body), &r); err != nil || !slices.Equal(r.Seqs, seqs) {
		n.T.Fatalf("replied %s, want the sequences %v", body, seqs)
	}
	return r
}

func TestCoalescedJobsHaveTheirOwnOutcomes(t *testing.T) {
	t.Parallel()
	var observed atomic.Int32
	withHistory(t, Config{ObservePublish: func(jsapi.AckLevel, time.Duration) { observed.Add(1) }}, nil, func(t *testing.T, n *node) {
		id := headerLines(jsapi.HdrJobID, "a")
		n.Term.Hold()
		inbox := n.Enqueue("s.a", "m", "", id, id, headerLines(jsapi.HdrJobPriority, "x"), "No-Colon\r\n", "Open: line",
			headerLines(jsapi.HdrJobPriority, "9", jsapi.HdrHoldfastAck, "quorum"))
		n.WantNoReply(inbox, "the jobs are not committed")
		n.Term.Release()
		r := n.wantEnqueued(inbox, 1, 2, 2, 0, 0, 0, 3)
		if !slices.Equal(r.Duplicates, []int{2}) || len(r.Errors) != 3 || r.Errors[0].Index != 3 ||
			!strings.Contains(r.Errors[0].Description, "invalid Holdfast-Priority") {
			t.Fatalf("%+v", r)
		}
		if s := n.Server.Stats(); s.Publishes != 7 || s.Answers != 7 || observed.Load() != 4 {
			t.Errorf("counted %d publishes, %d answers and %d latencies", s.Publishes, s.Answers, observed.Load())
		}
		if jobs := n.WantJobs(3, 1, 2); jobs[1].Body != "job0" || jobs[1].Header != "" || jobs[2].Header != header(jsapi.HdrJobID, "a") {
			t.Fatalf("a stock client got %+v", jobs)
		}
	})
}

func TestACoalescedJobStaysWithinItsSubject(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(m{"allow_atomic": true, "allow_msg_schedules": true, "allow_rollup_hdrs": true}, m{jsapi.MetaTenantToken: "2"})
		n.wantEnqueued(n.Enqueue("s.other", "m", ""), 1)
		for _, kv := range [][]string{
			{jsapi.HdrSchedule, "@every 1s", jsapi.HdrScheduleTarget, "s.other"},
			{jsapi.HdrScheduler, "s.other", jsapi.HdrScheduleNext, "purge"},
			{jsapi.HdrRollup, "all"},
			{jsapi.HdrBatchID, "b", jsapi.HdrBatchSeq, "1", jsapi.HdrBatchCommit, "1"},
			{jsapi.HdrExpectedLastSubjectSeq, "1", jsapi.HdrExpectedLastSubject, "s.other"},
			{jsapi.HdrJobTenant, "other"},
			{"Holdfast-Jobs", "1"},
		} {
			if r := n.wantEnqueued(n.Enqueue("s.mine", kv[0], headerLines(kv...)), 0); r.Errors[0].ErrCode != jsapi.CodeBadRequest {
				t.Errorf("%v: %+v", kv, r)
			}
			n.WantError(n.Publish("s.mine", coalescedHeader(1, kv...), coalescedBody("", "x")), jsapi.CodeBadRequest, "coalesced message")
		}
		n.wantEnqueued(n.Enqueue("s.mine", "m", ""), 2) // the ID of the other tenant's message
		n.WantStored(1, 2)
	})
}

func TestAMalformedCoalescedMessageHasNoEffect(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		job := coalescedBody("", "x")
		for count, body := range map[int]string{0: "", 1: job + "x", 2: job, 3: job + job + job[:6], 1001: strings.Repeat(job, 1001)} {
			n.WantError(n.Publish("s.a", coalescedHeader(count), body), jsapi.CodeBadRequest, "coalesced message")
		}
		n.WantMessages(0, "after malformed messages")
		n.Publish("s.a", coalescedHeader(1000), strings.Repeat(job, 1000))
		n.WantMessages(1000, "after the largest message")
		n.wantJobRows(0) // it has no ID
	})
}

func TestARepeatedCoalescedMessageStoresNothingTwice(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateJobQueue(m{"max_msgs": 2, "discard": "new"}, nil)
		unique := headerLines(jsapi.HdrJobUnique, "u")
		send := func() string { return n.Enqueue("s.a", "m", "", unique, unique, "") }
		pass(2*time.Minute - time.Second) // the end of a period
		var first, second string
		n.Replan(func() { first, second = send(), send() })
		n.wantEnqueued(first, 1, 2, 2, 0)
		reply := n.Reply(first).Body
		n.WantAck(second, reply)
		n.Call("STREAM.PURGE.S", "") // now the last job would fit
		n.FailOver()
		pass(2 * time.Minute)
		n.wantEnqueued(n.Enqueue("s.a", "later", ""), 3)
		n.WantAck(send(), reply)
		n.wantJobRows(3)
		pass(2 * time.Second)
		n.wantJobRows(2)
		n.FailOver()
		pass(2 * time.Minute)
		n.wantJobRows(0)
	})
}

func TestCoalescedJobsOfAKeyStayInOrderOnALowDisk(t *testing.T) {
	t.Parallel()
	var full atomic.Int32 // for this many checks
	inWorld(t, Config{GroupFull: func(uint32) bool { return full.Add(-1) >= 0 }}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		a, b := headerLines(jsapi.HdrJobKey, "a"), headerLines(jsapi.HdrJobKey, "b")
		full.Store(2)
		n.WantError(n.Enqueue("s.a", "m", a, b), jsapi.CodeInsufficientResources, "low on disk space")
		n.wantJobRows(0)
		full.Store(1)
		if r := n.wantEnqueued(n.Enqueue("s.a", "m", a, b, a, ""), 0, 1, 0, 2); r.Errors[1].ErrCode != jsapi.CodeInsufficientResources {
			t.Fatalf("%+v", r)
		}
	})
}

func TestCoalescedJobsAreChargedAndRepublishedOneByOne(t *testing.T) {
	t.Parallel()
	size := plan.StoredSize("s.a", nil, []byte("job0"))
	inWorld(t, Config{Quotas: maxFile(2 * int64(size))}, func(t *testing.T, n *node) {
		n.CreateJobQueue(m{"republish": m{"src": "s.>", "dest": "copy.>"}}, nil)
		for range 2 {
			n.wantEnqueued(n.Enqueue("s.a", "m", "", "", ""), 1, 2, 0)
		}
		pass(time.Second)
		if copies := n.Hub.Leaf.To("copy.a"); len(copies) != 2 || copies[0].Body != "job0" || copies[1].Body != "job1" {
			t.Fatalf("republished %+v", copies)
		}
	})
}

func TestRejectedMembersOfACoalescedMessageKeepTheirBatchIncomplete(t *testing.T) {
	t.Parallel()
	const budget = 64 << 10
	withHistory(t, Config{Plan: plan.Config{Budget: budget}}, nil, func(_ *testing.T, n *node) {
		n.wantEnqueued(n.Enqueue("s.a", "1", headerLines(hdrBatch, "a"), headerLines(hdrBatch, "a", jsapi.HdrJobDelay, "x")), 1, 0)
		n.wantRejected("incomplete", hdrAfter, "a")

		// The repeat of a stored message meets an overload. Its member is missing only until the next repeat.
		send := func() string { return n.Enqueue("s.a", "2", headerLines(hdrBatch, "b")) }
		n.wantEnqueued(send(), 2)
		n.Term.Hold()
		n.Publish("s.a", "", strings.Repeat("x", budget-1000))
		for range 40 {
			n.Publish("s.a", "", "")
		}
		n.WantError(send(), jsapi.CodeStreamTooManyRequests, "")
		n.Term.Release()
		n.wantRejected("incomplete", hdrAfter, "b")
		n.wantEnqueued(send(), 2)
		n.PublishJob("s.a", hdrAfter, "b")
	})
}
