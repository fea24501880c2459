package scenarios_test

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs/batches"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestSkippingTheLastDeadMemberResumesAWorkflow(t *testing.T) {
	t.Parallel()
	disturbed(t, func(t *testing.T, n *node, disturb func()) {
		n.PublishJob("s.a", hdrBatch, "a", hdrPosition, "0")
		n.PublishJob("s.a", hdrBatch, "a", hdrPosition, "1", jsapi.HdrJobID, "second")
		n.PublishJob("s.b", hdrAfter, "a", hdrBatch, "b")
		n.PublishJob("s.c", hdrAfter, "a,b")
		n.PublishJob("s.cleanup", hdrAfter, "a", jsapi.HdrJobOnFailure, "run")
		n.WantError(n.sendJobCall("SKIP", `{"seq":1}`), jsapi.CodeBadRequest, "only a dead job")
		n.finishJobs("+TERM", 1, 2)
		n.finishJobs("+TERM for its own reasons", 5)
		disturb()
		for range 2 {
			if got := n.jobCall("SKIP", m{"seq": 1, "result": []byte("instead")}); got.State != jsapi.JobDone {
				t.Fatalf("the skipped job is %+v", got)
			}
		}
		n.wantBatch("a", 0, 1, 1)
		n.WantCounts(jsapi.JobCounts{})
		n.Replan(func() { n.sendJobCall("SKIP", `{"id":"second"}`) })
		disturb()
		n.wantResults("a", 0, "0 1 done instead", "1 2 done")
		n.finishJobs("+ACK", 6)
		n.finishJobs("+ACK", 7)
		if letters := (deadPair{n}).messages("D"); len(letters) != 1 || letters[0].Subject != "s.cleanup" {
			t.Errorf("the dead letters are %v", letters)
		}
		n.wantRedriven(1, 0)
		n.WantError(n.sendJobCall("SKIP", `{"seq":5}`), jsapi.CodeBadRequest, "was redriven or removed")
		n.WantError(n.sendJobCall("SKIP", `{"seq":99}`), jsapi.CodeNoMessageFound, "no job 99")
		n.finishJobs("+ACK", 8)
		n.wantBatchesForgotten()
	})
}

func TestSkippingAChildWithoutARecordResumesItsParent(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		const others = 200
		n.setHistory("UPDATE", m{"max_msgs": 1})
		n.Burst(others, func(int) (string, string) { return "s.other", "" })
		for _, job := range n.Fetch(others) {
			n.confirm(job, "+TERM", "")
		}
		n.PublishJob("s.parent")
		parent := n.WantJobs(others + 1)[0]
		n.PublishJob("s.a", child(parent, "b", 0)...)
		n.confirm(parent, "+WAIT b", "")
		n.finishJobs("+TERM", others+2)
		n.finishJobs("+TERM a child failed", others+1)
		n.jobCall("SKIP", m{"seq": others + 2, "result": []byte(`"instead"`)})
		n.wantResults("b", 0, `0 202 done "instead"`)
		n.finishJobs("+ACK", others+3)
		n.wantBatchesForgotten()
	})
}

func TestResumingContinuesUnderANewLeaderAndInAFullQueue(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		const many, room = 2 * batches.MaxStep, 200
		n.PublishJob("s.a", hdrBatch, "a")
		n.Burst(many, func(int) (string, string) { return "s.b", header(hdrAfter, "a") })
		n.finishJobs("+TERM", 1)
		deadPair{n}.setQueue("UPDATE", m{"max_msgs": room, "metadata": m{
			jsapi.MetaJobs: "true", jsapi.MetaHistory: "H", jsapi.MetaDeadLetter: "D",
		}})
		n.jobCall("SKIP", m{"seq": 1})
		n.FailOver()
		n.WantCounts(jsapi.JobCounts{Ready: room})
		for _, job := range n.Fetch(room) {
			n.confirm(job, "+ACK", "")
		}
		pass(time.Second)
		n.WantCounts(jsapi.JobCounts{Ready: many - room})
		if letters := (deadPair{n}).messages("D"); len(letters) > 0 {
			t.Errorf("%d dead letters are left", len(letters))
		}
	})
}

func TestAJobThatIsDeadInItsQueueCanBeSkipped(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.Call("STREAM.DELETE.D", "")
		n.PublishJob("s.a", hdrBatch, "a")
		n.PublishJob("s.b", hdrAfter, "a")
		n.finishJobs("+TERM", 1)
		n.jobCall("SKIP", m{"seq": 1})
		n.finishJobs("+ACK", 2)
	})
}
