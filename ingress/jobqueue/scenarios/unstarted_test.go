package scenarios_test

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestAJobThatIsReturnedUnstartedUsesNoRate(t *testing.T) {
	t.Parallel()
	for _, setting := range []string{jsapi.MetaRate, jsapi.MetaTenantRate} {
		t.Run(setting, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, n *node) {
				n.CreateJobQueue(nil, nil)
				n.CreateConsumer("W", m{"metadata": m{setting: "10/1h"}})
				n.PublishJob("s.a")
				for range 12 {
					job := n.wantJobsOf("W", 1)[0]
					pass(time.Second)
					n.replyWith(job, "+SNOOZE 0s", "", "X-Holdfast-Unstarted", "true")
				}

				n.confirm(n.wantJobsOf("W", 1)[0], "+SNOOZE 0s", "")
				pass(5 * time.Minute)
				n.wantJobsOf("W") // the handler's own snooze has used the rate
				pass(time.Minute + time.Second)
				n.wantJobsOf("W", 1)
			})
		})
	}
}
