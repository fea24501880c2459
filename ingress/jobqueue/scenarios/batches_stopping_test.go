package scenarios_test

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestAWaiterWaitsUntilARemovedMemberHasStopped(t *testing.T) {
	t.Parallel()
	call := func(verb, body string) func(*node) { return func(n *node) { n.Call(verb, body) } }
	for removal, remove := range map[string]func(*node){
		"cancel":       call("JOB.CANCEL.S", `{"seq":1}`),
		"batch cancel": call("JOB.CANCEL.S", `{"batch":"a"}`),
		"purge":        call("STREAM.PURGE.S", `{"filter":"s.a"}`),
	} {
		for end, stop := range map[string]func(*node, sent){
			"nak":          func(n *node, job sent) { n.confirm(job, "-NAK", "") },
			"lease end":    func(*node, sent) { pass(3*time.Second + time.Millisecond) },
			"new consumer": func(n *node, _ sent) { n.recreateConsumer() },
		} {
			t.Run(removal+", "+end, func(t *testing.T) {
				t.Parallel()
				withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
					n.CreateConsumer("W", m{"ack_wait": 3 * time.Second})
					n.PublishJob("s.a", hdrBatch, "a,b")
					job := n.WantJobs(1)[0]
					n.PublishJob("s.b", hdrAfter, "a", jsapi.HdrJobOnFailure, "run")
					n.PublishJob("s.b", hdrAfter, "a", hdrBatch, "c") // it dies, which releases the next one
					n.PublishJob("s.b", hdrAfter, "c", jsapi.HdrJobOnFailure, "run")
					remove(n)
					n.wantBatch("a", 0, 0, 1)
					n.PublishJob("s.b", hdrAfter, "b", jsapi.HdrJobOnFailure, "run")
					n.WantJobs()
					n.FailOver()
					for range 3 {
						pass(2 * time.Second)
						n.confirm(job, "+WPI", jsapi.ReplyErrCancelled)
						n.WantJobs()
					}
					stop(n, job)
					n.WantCounts(jsapi.JobCounts{Ready: 3})
					for _, waiter := range n.Fetch(3) {
						n.confirm(waiter, "+ACK", "")
					}
					n.wantBatchesForgotten()
				})
			})
		}
	}
}
