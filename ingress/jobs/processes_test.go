package jobs

import (
	"fmt"
	"testing"
	"time"
)

// sharedProcess returns the fleets of two queues with one process, and a function that steps both.
func sharedProcess(t *testing.T, seed uint64, ackWait time.Duration) (crashing, other *fleet, step func()) {
	crashing, other = newFleet(t, 1, 10, 3, seed), newFleet(t, 1, 10, 3, seed+100)
	crashing.shared, crashing.settings.AckWait = &Processes{}, ackWait
	other.shared = crashing.shared
	crashing.failOver()
	other.failOver()
	return crashing, other, func() {
		other.step()
		if crashing.step(); crashing.lastID != other.lastID {
			other.restart(other.processes[0])
		}
	}
}

func TestJobOfAnotherQueueIsNotBlamedForACrash(t *testing.T) {
	t.Parallel()
	const s, m = time.Second, time.Minute
	for name, tc := range map[string]struct {
		jobs            int
		length, ackWait time.Duration
		mostCrashes     int
	}{
		"one job":        {1, 5 * s, 30 * s, 3},
		"a backlog":      {2000, s, 30 * s, 3},
		"one long job":   {1, 10 * m, 30 * s, 6},
		"long jobs":      {10, 3 * m, 30 * s, 6},
		"shorter leases": {1, 10 * m, 10 * s, 6},
	} {
		for seed := range uint64(3) {
			t.Run(fmt.Sprint(name, " ", seed), func(t *testing.T) {
				crashing, other, step := sharedProcess(t, seed, tc.ackWait)
				crashing.enqueueJobs(1, 2*s, Limits{})
				crashing.crashes[1] = 0
				other.enqueueJobs(tc.jobs, tc.length, Limits{})
				for end := other.now + int64(time.Hour); crashing.Info().Dead == 0 || len(other.jobs) > 0; step() {
					if other.Info().Dead > 0 || other.now > end || crashing.crashes[1] > tc.mostCrashes {
						t.Fatalf("%+v beside %+v after %d crashes", other.Info(), crashing.Info(), crashing.crashes[1])
					}
				}
			})
		}
	}
}

func TestClosedSchedulerLeavesItsProcesses(t *testing.T) {
	t.Parallel()
	f, _, _ := sharedProcess(t, 0, time.Minute)
	f.enqueueJobs(3, time.Hour, Limits{})
	f.runFor(2 * time.Second)
	if f.failOver(); f.shared.byID[f.lastID].running != 3 {
		t.Errorf("after a reload the process is %+v, want three jobs", f.shared.byID[f.lastID])
	}
	f.Close()
	if f.Close(); len(f.shared.byID) != 0 {
		t.Errorf("processes remain: %v", f.shared.byID)
	}
}
