package scenarios_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/link"
)

func (n *node) pullCoalesced(batch int) string {
	return n.Pull("W", fmt.Sprintf(`{"batch":%d,"expires":30000000000,"holdfast_coalesce":true,"holdfast_worker":"mailer"}`, batch))
}

// wantCoalesced checks that an inbox got one message, with these jobs.
func (n *node) wantCoalesced(inbox string, want ...uint64) []sent {
	n.T.Helper()
	jobs := n.UnpackJobs(n.Reply(inbox))
	if !slices.Equal(n.Seqs(jobs), want) {
		n.T.Fatalf("got the jobs %v, want %v", n.Seqs(jobs), want)
	}
	return jobs
}

func (n *node) wantAnswers(inbox string, want ...string) {
	n.T.Helper()
	if got := n.Unpack(n.Reply(inbox), 1); !slices.Equal(got, want) {
		n.T.Fatalf("answered %q, want %q", got, want)
	}
}

func TestEachPullGetsItsCommittedJobsInOneMessage(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		first, second, stock := n.pullCoalesced(2), n.pullCoalesced(5), n.Pull("W", `{"batch":2,"holdfast_worker":"a,b"}`)
		n.Replan(func() {
			n.Enqueue("s.a", "m", headerLines("A", "b"), "", "", "", "", "", "")
			n.WantNoReply(first, "the leases are not committed")
		})
		jobs := n.wantCoalesced(first, 1, 4)
		n.wantCoalesced(second, 2, 5, 7)
		if got := n.Seqs(n.Deliveries(stock)); !slices.Equal(got, []uint64{3, 6}) || n.Server.Stats().Deliveries != 7 {
			t.Errorf("single deliveries %v, of %d", got, n.Server.Stats().Deliveries)
		}
		if j := jobs[0]; j.Subject != "s.a" || j.Header != "A: b\r\n" || j.Body != "job0" || jobs[1].Header != "" {
			t.Errorf("%+v", jobs)
		}
		for seq, want := range map[int]string{4: "mailer", 6: "a,b"} {
			if got := n.jobCall("INFO", m{"seq": seq}).Worker; got != want {
				t.Errorf("job %d has the worker %q, want %q", seq, got, want)
			}
		}
		pass(30 * time.Second)
		if got := n.Hub.Leaf.To(second); !strings.Contains(got[len(got)-1].Header, "408 Request Timeout") {
			t.Errorf("the pull ended with %+v", got[len(got)-1])
		}
	})
}

func TestLargeJobsTakeSeveralMessages(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		for _, size := range []int{100 << 10, 100 << 10, 257 << 10, 0} {
			n.Publish("s.a", "", strings.Repeat("x", size))
		}
		n.Hub.Leaf.FailDeliveries(link.ErrOverflow)
		inbox := n.pullCoalesced(4)
		n.Hub.Leaf.FailDeliveries(nil)
		pass(time.Second)
		got := n.Hub.Leaf.To(inbox)
		if len(got) != 3 {
			t.Fatalf("%d messages, want 3", len(got))
		}
		jobs := slices.Concat(n.UnpackJobs(got[0]), got[1:2], n.UnpackJobs(got[2]))
		if !slices.Equal(n.Seqs(jobs), []uint64{1, 2, 3, 4}) || n.jobCall("INFO", m{"seq": 2}).Attempts != 1 {
			t.Fatalf("got the jobs %v, or a failed delivery has used an attempt", n.Seqs(jobs))
		}
	})
}

func TestCoalescedRepliesHaveTheirOwnAnswers(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.Enqueue("s.a", "m", "", "", "", "", "", "", headerLines(hdrBatch, "b", jsapi.HdrJobDelay, "1h"))
		jobs := n.wantCoalesced(n.pullCoalesced(6), 1, 2, 3, 4, 5, 6)
		n.jobCall("CANCEL", m{"seq": 6})
		body := coalescedBody(
			jobs[0].Reply, "", "+ACK result",
			jobs[1].Reply, "", "-NAK 1h",
			jobs[2].Reply, "", "+TERM",
			jobs[3].Reply, headerLines(jsapi.HdrJobProgress, "half"), "+WPI",
			jobs[4].Reply, "", "+WAIT b",
			jobs[5].Reply, "", "+WPI",
			jobs[1].Reply, "", "+WPI",
			jobs[3].Reply, "", "+SNOOZE soon",
			jobs[3].Reply, "", "+NXT",
			"$JS.ACK.S.W.1.1.1.1.0", "", "+ACK", // of an earlier queue of that name
			"$JS.ACK.S.W.1.99.1.0.0", "", "+ACK",
		)
		var inbox string
		n.Replan(func() {
			inbox = n.Send("$JS.ACK.S.W.many", coalescedHeader(11, jsapi.HdrJobWorker, "renamed"), body)
			n.WantNoReply(inbox, "the replies are not committed")
		})
		n.wantAnswers(inbox, "", "", "", "", "", jsapi.ReplyErrCancelled, jsapi.ReplyErrLeaseLost, jsapi.ReplyErrBadDuration,
			jsapi.ReplyErrUnknown, jsapi.ReplyErrLeaseLost, "-ERR again")
		if done := n.wantRecords("6 cancelled", "1 done result", "3 dead")[1]; done.Worker != "renamed" {
			t.Errorf("%+v", done)
		}
		if info := n.jobCall("INFO", m{"seq": 4}); info.Progress != "half" || n.Server.Stats().Acks != 11 {
			t.Errorf("%+v, after %d acks", info, n.Server.Stats().Acks)
		}
		n.FailOver()
		n.wantAnswers(n.SendReplies("W", jobs[0].Reply, "", "+ACK result", jobs[3].Reply, "", ""), "", "")
		n.WantCounts(jsapi.JobCounts{Delayed: 2, Waiting: 1, Running: 1}) // the lease of the cancelled job
	})
}

func TestAnswersThatExceedAMessageAreAskedForAgain(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		const replies, fitting = 70, 63
		n.PublishJob("s.a")
		job, value := n.WantJobs(1)[0], strings.Repeat("v", 16<<10)
		n.jobCall("SIGNAL", m{"seq": 1, "name": "go", "value": []byte(value)})
		fields := slices.Repeat([]string{job.Reply, headerLines("Holdfast-Checkpoint", "c2F2ZWQ="), "+SIGNAL go 1h"}, replies)
		n.wantAnswers(n.SendReplies("W", fields...), slices.Concat(
			slices.Repeat([]string{"+VALUE " + value}, fitting), slices.Repeat([]string{"-ERR again"}, replies-fitting))...)
		n.wantAnswers(n.SendReplies("W", job.Reply, "", "+SNOOZE 0s"), "")
		if got := n.wantCoalesced(n.pullCoalesced(1), 1)[0].Header; got != "Holdfast-Checkpoint: c2F2ZWQ=\r\n" {
			t.Errorf("the next delivery has the headers %q", got)
		}
	})
}

func TestCoalescedRepliesReachOnlyTheirConsumer(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", m{"filter_subject": "s.a"})
		n.CreateConsumer("V", m{"filter_subject": "s.b"})
		n.PublishJob("s.a")
		job := n.WantJobs(1)[0].Reply
		nested := strings.Replace(job, "S.W", "S.V.S.W", 1) // reads as a subject with a domain
		n.wantAnswers(n.SendReplies("V", job, "", "", nested, "", "", "", "", ""),
			jsapi.ReplyErrUnknown, jsapi.ReplyErrUnknown, jsapi.ReplyErrUnknown)
		for _, consumer := range []string{"V.S.W", "missing"} {
			if got := n.Reply(n.SendReplies(consumer, nested, "", "")); !strings.Contains(got.Header, "503") {
				t.Errorf("%s answered %+v", consumer, got)
			}
		}
		for _, block := range []string{"", coalescedHeader(2)} {
			got := n.Reply(n.Send("$JS.ACK.S.W.many", block, coalescedBody(job, "", "")))
			if got.Header != "" || !strings.HasPrefix(got.Body, "-ERR coalesced message") {
				t.Errorf("a malformed message got %+v", got)
			}
		}
		n.WantCounts(jsapi.JobCounts{Running: 1})
	})
}

func TestRepeatedAcksDoNotFallBehindLaterRequests(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.Enqueue("s.a", "m", "", "")
		running := n.WantJobs(1, 2)
		n.confirm(running[1], "+TERM", "")
		ack := func() string { return n.SendReplies("W", running[0].Reply, "", "+ACK") }
		n.wantAnswers(ack(), "")
		n.wantAnswers(ack(), "") // indexes the dead letters
		resume := n.Stall()
		repeat, later := ack(), n.Enqueue("s.a", "m", "", "")
		resume()
		n.wantAnswers(repeat, "")
		n.Hub.Leaf.Mu.Lock()
		defer n.Hub.Leaf.Mu.Unlock()
		if all := n.Hub.Leaf.Messages; all[len(all)-1].To != later {
			t.Error("an enqueue has overtaken the repeated ack")
		}
	})
}
