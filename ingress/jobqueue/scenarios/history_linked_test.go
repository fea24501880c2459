package scenarios_test

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestTheLogHoldsThePayloadOfARecentJobOnce(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		size                      int
		age                       time.Duration
		restart, failOver, linked bool
	}{
		"recent":     {size: 2000, linked: true},
		"largest":    {size: jsapi.MaxJobData, linked: true},
		"new leader": {size: 2000, failOver: true, linked: true},
		"old":        {size: 2000, age: time.Minute},
		"restarted":  {size: 2000, restart: true},
	} {
		withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
			payload := strings.Repeat("p", test.size)
			n.Publish("s.a", "", payload)
			pass(test.age)
			if test.restart {
				payload = strings.ToUpper(payload)
				n.replyWith(n.wantWorkflows(1)[0], "+RESTART {}\n"+payload, "")
			}
			if test.failOver {
				n.FailOver()
			}
			job := n.wantWorkflows(1)[0]
			n.Term.Hold()
			n.Ack(job.Reply, "+ACK")
			proposal := n.Term.Take()
			if linked := len(proposal.Entry) < test.size; linked != test.linked {
				t.Errorf("%s: the entry of the ack has %d bytes", name, len(proposal.Entry))
			}
			proposal.Done(n.Group.Apply(proposal.Entry, n.Term.Number()))
			n.Term.Release()
			if got := n.wantRecords("1 done")[0].Data; string(got) != payload {
				t.Errorf("%s: the record has %d bytes of data: %.20q", name, len(got), got)
			}
		})
	}
}
