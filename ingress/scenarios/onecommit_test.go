package scenarios_test

import (
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// publishToWaitingPull publishes a job while a pull waits, and holds its envelope. It returns the inboxes of both.
func (n *node) publishToWaitingPull() (publisher, worker string) {
	n.T.Helper()
	n.CreateJobQueue(nil, nil)
	n.CreateConsumer("W", nil)
	worker = n.Pull("W", `{"batch":1}`)
	n.Term.Hold()
	publisher = n.Publish("s.a", "", "x")
	n.wantOneEnvelope(publisher, worker)
	n.Term.Durable(0)
	n.wantOneEnvelope(publisher, worker)
	return publisher, worker
}

// wantOneEnvelope checks that one envelope is in flight, and that the inboxes wait for it.
func (n *node) wantOneEnvelope(inboxes ...string) {
	n.T.Helper()
	if got := n.Term.Pending(); got != 1 {
		n.T.Fatalf("%d envelopes are in flight, want 1", got)
	}
	for _, inbox := range inboxes {
		n.WantNoReply(inbox, "before the commit")
	}
}

// wantAttempt checks that an inbox got one delivery, and its number.
func (n *node) wantAttempt(inbox string, want uint64) {
	n.T.Helper()
	got := n.Deliveries(inbox)
	if len(got) != 1 {
		n.T.Fatalf("%d deliveries, want 1", len(got))
	}
	if reply, _ := jsapi.ParseAckReply(got[0].Reply); reply.StreamSeq != 1 || reply.Delivered != want {
		n.T.Fatalf("got %s, want attempt %d of job 1", got[0].Reply, want)
	}
}

func TestOneCommitStoresAndLeasesAJob(t *testing.T) {
	t.Parallel()
	for name, before := range map[string]func(n *node){
		"at once":       func(*node) {},
		"after refusal": func(n *node) { n.Term.Reject(record.ErrRefused) },
		"after stale":   func(n *node) { n.Term.Reject(record.ErrStalePlan) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, n *node) {
				publisher, worker := n.publishToWaitingPull()
				before(n)
				n.wantOneEnvelope(publisher, worker)
				n.Term.Commit()
				n.WantAck(publisher, `{"stream":"S","seq":1}`)
				n.wantAttempt(worker, 1)
				if got := n.Term.Pending(); got != 0 {
					t.Fatalf("%d more envelopes follow", got)
				}
				n.Term.Release()
				n.FailOver()
				n.WantCounts(jsapi.JobCounts{Running: 1})
			})
		})
	}
}

func TestLeaseWithAnUnknownOutcomeIsNotSent(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		_, worker := n.publishToWaitingPull()
		n.Term.Lose()
		if got := n.Deliveries(worker); len(got) != 0 {
			t.Fatalf("delivered %+v without a known commit", got)
		}
		n.FailOver()
		n.WantCounts(jsapi.JobCounts{Running: 1})
		worker = n.Pull("W", `{"batch":1}`)
		pass(2 * jsapi.DefaultAckWait)
		n.wantAttempt(worker, 2)
	})
}
