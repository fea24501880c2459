package scenarios_test

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// runWithID enqueues a job that may reuse an ID, and ends it with a reply.
func (n *node) runWithID(id, reply string) {
	n.T.Helper()
	ack := n.PublishJob("s.a", jsapi.HdrJobID, id, jsapi.HdrJobReuseID, "true")
	n.Ack(n.WantJobs(ack.Seq)[0].Reply, reply)
}

// wantDuplicatesSkipped redrives all letters, and checks how many it has moved and skipped as duplicates.
func (n *node) wantDuplicatesSkipped(request m, redriven, duplicates uint64) {
	n.T.Helper()
	got := must[jsapi.RedriveResponse](n, "STREAM.REDRIVE.S", request)
	if got.Redriven != redriven || got.Skipped != duplicates || got.SkippedFor.Duplicate != duplicates {
		n.T.Fatalf("the redrive replied %+v, want %d jobs and %d duplicates", got, redriven, duplicates)
	}
}

func TestARedriveSkipsALetterWhoseIDALaterJobHasTaken(t *testing.T) {
	t.Parallel()
	for name, level := range map[string]int{"current level": 17, "held level": 16} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{FeatureLevel: func() int { return level }}, nil, func(_ *testing.T, n *node) {
				n.runWithID("charged", "+TERM")
				n.runWithID("charged", "+ACK")
				n.runWithID("failed-twice", "+TERM")
				n.runWithID("failed-twice", "+TERM")
				n.runWithID("failed-once", "+TERM")
				n.FailOver()
				n.wantDuplicatesSkipped(m{}, 2, 2)
				for _, job := range n.WantJobs(6, 7) {
					n.Ack(job.Reply, "+TERM")
				}
				n.wantDuplicatesSkipped(m{}, 2, 2) // a job's own redrive has not taken its ID
				for _, job := range n.WantJobs(8, 9) {
					n.Ack(job.Reply, "+ACK")
				}
				n.wantDuplicatesSkipped(m{}, 0, 2)
				n.wantDuplicatesSkipped(m{"force": true}, 2, 0)
			})
		})
	}
}

func TestALetterWhoseIDWasReusedIsSkippedAfterTheHistoryHasExpired(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.setHistory("UPDATE", m{"max_age": time.Hour})
		n.runWithID("charged", "+TERM")
		n.runWithID("charged", "+ACK")
		n.runWithID("failed", "+TERM")
		pass(2 * time.Hour)
		n.Call("STREAM.PURGE.S", "")
		n.FailOver()
		n.wantDuplicatesSkipped(m{}, 1, 1)
	})
}

func TestADeadJobThatWaitsForItsLetterDoesNotTakeItsIDBack(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		deadPair{n}.setTarget("UPDATE", m{"max_msgs": 1, "discard": "new"})
		n.runWithID("other", "+TERM")
		n.runWithID("charged", "+TERM")
		n.runWithID("charged", "+ACK")
		n.Call("STREAM.PURGE.D", "")
		pass(2 * time.Second)
		n.wantDuplicatesSkipped(m{}, 0, 1)
		if ack := n.PublishJob("s.a", jsapi.HdrJobID, "charged", jsapi.HdrJobReuseID, "true"); ack.Seq != 3 {
			t.Errorf("a third enqueue got %+v, want a duplicate of the job that is done", ack)
		}
	})
}
