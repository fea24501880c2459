package scenarios_test

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// keepPulling lets the worker "same" pull once a second, until it gets a job or the time is up.
func (n *node) keepPulling(d time.Duration) []sent {
	for end := time.Now().Add(d); time.Now().Before(end); pass(time.Second) {
		if got := n.Deliveries(n.pullAs("same", `"batch":1,"no_wait":true`)); len(got) > 0 {
			return got
		}
	}
	return nil
}

func TestADeliveryThatAConnectionLostUsesNoAttempt(t *testing.T) {
	t.Parallel()
	for _, outage := range []time.Duration{time.Second, 15 * time.Second, 29 * time.Second} {
		withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
			n.PublishJob("s.a", jsapi.HdrJobMaxAttempts, "1")
			n.wantJobsAs("same", 1)
			pass(outage)
			again := n.keepPulling(39*time.Second - outage)
			if len(again) != 1 {
				t.Fatalf("after an outage of %v, the job is %+v", outage, n.jobCall("INFO", m{"seq": 1}))
			}
			n.confirm(again[0], "+ACK", "")
			if got := n.wantRecords("1 done")[0]; got.Attempts != 1 || got.Errors != nil {
				t.Errorf("the record is %+v", got)
			}
		})
	}
}

func TestAJobThatMayHaveStartedIsNotDeliveredAgain(t *testing.T) {
	t.Parallel()
	for name, act := range map[string]func(n *node, job sent){
		"renewed":             func(n *node, job sent) { n.confirm(job, "+WPI", ""); n.keepPulling(time.Minute) },
		"crashed at once":     func(n *node, _ sent) { n.keepPulling(2 * time.Second) },
		"lost before the end": func(n *node, _ sent) { n.keepPulling(29 * time.Second) },
		"lost in the probes":  func(n *node, _ sent) { n.keepPulling(35 * time.Second) },
		"renewed after a late reconnect": func(n *node, job sent) {
			pass(29 * time.Second)
			n.keepPulling(6 * time.Second)
			n.confirm(job, "+WPI", "")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
				n.PublishJob("s.a", jsapi.HdrJobMaxAttempts, "1")
				act(n, n.wantJobsAs("same", 1)[0])
				pass(time.Minute)
				n.wantRecords("1 dead")
				if got := n.ConsumerInfo("W").Delivered.Consumer; got != 1 {
					t.Errorf("the job was delivered %d times", got)
				}
			})
		})
	}
}

func TestAJobLosesAtMostThreeDeliveriesForFree(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.a", jsapi.HdrJobMaxAttempts, "1")
		deliveries := 0
		for deliveries < 10 && len(n.keepPulling(time.Minute)) > 0 {
			deliveries++
		}
		n.wantRecords("1 dead")
		if deliveries != 4 {
			t.Errorf("the job was delivered %d times", deliveries)
		}
	})
}
