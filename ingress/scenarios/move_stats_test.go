package scenarios_test

import (
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestStatsMoveWithTheirQueue(t *testing.T) {
	t.Parallel()
	inMoveWorld(t, nil, func(w *moveWorld) {
		w.create("Q", m{"retention": "workqueue", "metadata": m{jsapi.MetaJobs: "true"}})
		for want := uint64(1); want <= 2; want++ {
			w.mustPublish("q.a", "", "x")
			w.mustMove("Q")
			var stats jsapi.JobStatsResponse
			if w.call("JOB.STATS.Q", nil, &stats); stats.Total.Enqueued != want {
				w.t.Errorf("%d jobs were enqueued, want %d", stats.Total.Enqueued, want)
			}
		}
	})
}
