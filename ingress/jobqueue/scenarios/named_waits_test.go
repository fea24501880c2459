package scenarios_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func (n *node) wantRunRejected(fields, text string) {
	n.T.Helper()
	n.WantError(n.sendJobCall("RUN", `{"seq":1`+fields+`}`), jsapi.CodeBadRequest, text)
}

func TestARunEndsOnlyTheWaitThatItNames(t *testing.T) {
	t.Parallel()
	disturbed(t, func(_ *testing.T, n *node, disturb func()) {
		n.PublishJob("s.a")
		retry := awaiting(`{"name":"charge","retry":true,"timeout":60000}`)
		n.confirm(n.wantWorkflows(1)[0], appending(0, "", "failed")+retry, "")
		seen := fmt.Sprintf(`,"wait_name":"charge","until":%d`, n.jobCall("INFO", m{"seq": 1}).Waits[0].Until)
		pass(61 * time.Second)
		n.wantRunRejected(seen, "is over")
		n.confirm(n.wantWorkflows(1)[0], retry, "")
		n.wantRunRejected(seen, "another deadline")
		n.jobCall("RUN", m{"seq": 1, "wait_name": "charge"})

		id := askID(1, 1)
		ask := askWait(id, time.Now().Add(askTime))
		n.confirm(n.wantWorkflows(1)[0], opening(2, id)+awaiting(ask+`,{"name":"remind","timeout":7200000}`), "")
		disturb()
		n.wantRunRejected(seen, `the job waits at "pay`)
		n.jobCall("RUN", m{"seq": 1}) // it ends the sleep, although that is later
		n.wantEvents(n.wantWorkflows(1)[0], awaiting(ask+`,{"name":"remind","timeout":0}`), "remind timeout")
		n.wantAsks(nil, id)
	})
}

func TestARunWithoutANameTimesNothingOut(t *testing.T) {
	t.Parallel()
	for name, reply := range map[string]string{
		"an ask":                  opening(0, askID(1, 1)) + awaiting(`{"name":"go","ask":"`+askID(1, 1)+`","timeout":60000}`),
		"a signal":                appending(0, "", "a") + awaiting(`{"name":"go","signals":["go"],"timeout":60000}`),
		"a message":               appending(0, "", "a") + awaiting(`{"name":"go","topics":["chat"],"timeout":60000}`),
		"a task's signal":         "+SIGNAL go 1m",
		"a task's endless signal": "+SIGNAL go forever",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
				n.PublishJob("s.a")
				n.confirm(n.wantWorkflows(1)[0], reply, "")
				n.wantRunRejected("", `waits at "go", which would time out`)
				n.wantRunRejected(`,"delay":"1s"`, "would time out")
				n.wantRunRejected(`,"wait_name":"delay"`, "is over")
				if got := must[jsapi.JobBulkResponse](n, "JOB.BULK.S", m{"action": "run", "seqs": []int{1}}); got.Skipped != 1 {
					t.Errorf("the bulk run has replied %+v", got)
				}
				n.wantHeld(1, jsapi.JobDelayed, jsapi.HeldBySignal)
				must[jsapi.JobBulkResponse](n, "JOB.BULK.S", m{"action": "run", "seqs": []int{1}, "wait_name": "go"})
				n.wantRunRejected(`,"wait_name":"go"`, "the job is ready")
				n.confirm(n.wantWorkflows(1)[0], "+ACK", "")
				n.wantRunRejected(`,"wait_name":"go"`, "the job is done")
			})
		})
	}
}
