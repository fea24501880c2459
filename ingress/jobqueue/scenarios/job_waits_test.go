package scenarios_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func (n *node) awaitOutcomes(seqs ...int) string {
	list, _ := json.Marshal(seqs)
	return n.sendJobCall("INFO", fmt.Sprintf(`{"seqs":%s,"wait":"20s"}`, list))
}

// wantOutcomes checks the sequence and the state of each outcome in a reply.
func (n *node) wantOutcomes(inbox string, want ...string) {
	n.T.Helper()
	var reply struct {
		Outcomes []struct {
			For   int
			State string
		}
	}
	body := n.Reply(inbox).Body
	err := json.Unmarshal([]byte(body), &reply)
	var got []string
	for _, o := range reply.Outcomes {
		got = append(got, strings.TrimSpace(fmt.Sprint(o.For, " ", o.State)))
	}
	if err != nil || reply.Outcomes == nil || !slices.Equal(got, want) {
		n.T.Fatalf("answered %.500s, want %q", body, want)
	}
}

func (n *node) probeReads() *ingresstest.ReadProbe {
	probe := new(ingresstest.ReadProbe)
	ingresstest.ReadProbes.Store(n.Group.Store, probe)
	n.T.Cleanup(func() { ingresstest.ReadProbes.Delete(n.Group.Store) })
	return probe
}

func plainJobs(int) (subject, header string) { return "s.a", "" }

func TestWaitForManyJobsEndsWithTheFirst(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", m{"max_deliver": 1})
		n.Burst(6, plainJobs)
		running, inbox := n.Fetch(3), n.awaitOutcomes(1, 2, 3, 4)
		n.Term.Hold()
		n.Ack(running[1].Reply, "+ACK")
		n.WantNoReply(inbox, "the ack is not committed")
		n.Term.Reject(record.ErrRefused)
		n.Term.Release()
		n.wantOutcomes(inbox, "2 done")

		n.Ack(running[0].Reply, "+ACK") // between two requests, and without a record
		n.Ack(running[2].Reply, "-NAK")
		n.wantOutcomes(n.awaitOutcomes(1, 3, 4, 99), "1 done", "3 dead", "99")
		inbox = n.awaitOutcomes(4, 5)
		n.jobCall("CANCEL", m{"seq": 4})
		n.wantOutcomes(inbox, "4 cancelled")

		inbox = n.awaitOutcomes(5, 6)
		pass(19 * time.Second)
		n.WantNoReply(inbox, "its time is not up")
		pass(2 * time.Minute)
		n.wantOutcomes(inbox)
		n.wantOutcomes(n.sendJobCall("INFO", `{"seqs":[1,5]}`), "1")

		inbox = n.awaitOutcomes(5, 6)
		pass(10 * time.Second)
		n.withoutLeader(0)
		n.WantError(inbox, jsapi.CodeClusterNotAvail, "")
		inbox = n.awaitOutcomes(5, 6)
		must[jsapi.PurgeResponse](n, "STREAM.PURGE.S", nil)
		n.wantOutcomes(inbox, "5", "6")

		for _, body := range []string{`{"seqs":[]}`, `{"seqs":[1],"seq":1}`, `{"seqs":[1` + strings.Repeat(",1", 256) + `]}`} {
			n.WantError(n.sendJobCall("INFO", body), jsapi.CodeBadRequest, "1 to 256 sequences")
		}
	})
}

func TestRepeatedWaitReadsNoPendingJob(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{Plan: plan.Config{TailBytes: 1, AheadBytes: 1024}}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", nil)
		n.Burst(256, plainJobs)
		var seqs []int
		for seq := 256; seq > 0; seq-- {
			seqs = append(seqs, seq)
		}
		probe := n.probeReads()
		for i, job := range n.Fetch(10) {
			probe.Lookups.Store(0)
			inbox := n.awaitOutcomes(seqs[:256-i]...)
			if reads := probe.Lookups.Load(); (reads > 0) != (i == 0) {
				t.Fatalf("request %d read %d jobs", i, reads)
			}
			n.Ack(job.Reply, "+ACK")
			n.wantOutcomes(inbox, fmt.Sprint(i+1, " done"))
		}
	})
}

func TestEndOfAnOldJobSkipsTheFinishedOnes(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		const gap, batch = 8200, 200
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", nil)
		for range 2 {
			n.PublishJob("s.a", jsapi.HdrJobDelay, "1h")
			for range gap / batch {
				n.Burst(batch, plainJobs)
				var acks []string
				for _, job := range n.Fetch(batch) {
					acks = append(acks, job.Reply, "", "+ACK")
				}
				n.SendReplies("W", acks...)
			}
		}
		n.PublishJob("s.a", jsapi.HdrJobDelay, "1h")
		probe := n.probeReads()
		for _, seq := range []uint64{1, gap + 2} {
			probe.Limited.Store(0)
			n.jobCall("CANCEL", m{"seq": seq})
			if rows, first := probe.Limited.Load(), n.StreamState().FirstSeq; rows > gap/4 || first != seq+gap+1 {
				t.Errorf("passed %d rows from job %d to job %d", rows, seq, first)
			}
			n.FailOver()
		}
	})
}

func TestAWaitCountsFromItsArrival(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.PublishJob("s.a")
		resume := n.Stall()
		short, long := n.sendJobCall("INFO", `{"seq":1,"wait":"500ms"}`), n.awaitOutcomes(1)
		pass(900 * time.Millisecond)
		resume()
		pass(time.Millisecond)
		if body := n.Reply(short).Body; !strings.Contains(body, `"state":"ready"`) {
			t.Errorf("the wait that expired in the queue got %s", body)
		}
		pass(19 * time.Second)
		n.WantNoReply(long, "its time is not up")
		pass(200 * time.Millisecond)
		n.wantOutcomes(long)
	})
}

func TestWaitForADeadJobLastsUntilItsLetterIsStored(t *testing.T) {
	t.Parallel()
	withDeadPair(t, Config{}, func(t *testing.T, n deadPair) {
		n.setTarget("CREATE", m{"max_msgs": 1})
		running := n.take("s.a", "", "first")
		one, many := n.sendJobCall("INFO", `{"seq":1,"wait":"30s"}`), n.awaitOutcomes(1)
		n.Term.Hold()
		n.Ack(running, "+TERM boom")
		n.Term.Commit()
		n.WantNoReply(one, "the letter is not committed")
		n.Term.Release()
		if got := n.wantReplyState(one, jsapi.JobDead); got.DeadSeq != 1 || got.Ended.IsZero() || len(got.Errors) != 1 {
			t.Errorf("the reply lacks the letter or the error: %+v", got)
		}
		if got := n.Reply(many).Body; !strings.Contains(got, "boom") {
			t.Errorf("the outcome lacks the error: %s", got)
		}

		running = n.take("s.a", "", "finds no space")
		one, many = n.sendJobCall("INFO", `{"seq":2,"wait":"30s"}`), n.awaitOutcomes(2)
		n.Ack(running, "+TERM")
		n.wantReplyState(one, jsapi.JobDead)
		n.wantOutcomes(many, "2 dead")
		n.wantPayloads("D", "first")
	})
}
