package scenarios_test

import (
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestATermCanLeaveOutTheFailureJob(t *testing.T) {
	t.Parallel()
	for level, failureJobs := range map[int][]uint64{15: {2}, 16: nil} {
		withHistory(t, Config{FeatureLevel: func() int { return level }}, nil, func(_ *testing.T, n *node) {
			n.declareUndo(nil)
			n.PublishJob("s.trip")
			n.replyWith(n.WantJobs(1)[0], "+TERM not stored", "", "X-Holdfast-No-Failure-Job", "true")
			n.FailOver()
			n.wantRecords("1 dead")
			n.wantSupported(failureJobs...)
			if failureJobs == nil {
				n.wantRedrive(m{}, 1, jsapi.RedriveSkips{})
			}
		})
	}
}
