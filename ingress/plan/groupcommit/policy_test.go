package groupcommit

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

const step = 10 * time.Microsecond

// load describes callers that each wait for their reply, and then pause.
type load struct {
	callers int
	commit  time.Duration
	pause   func(*rand.Rand) time.Duration
}

func between(least, most time.Duration) func(*rand.Rand) time.Duration {
	return func(random *rand.Rand) time.Duration { return least + time.Duration(random.Int64N(int64(most-least))) }
}

// meanLatency simulates a leader for five seconds, and returns the mean latency in commits.
func (l load) meanLatency() float64 {
	var now, proposed, total time.Duration
	var open, inFlight []time.Duration // the arrival times of the requests in an envelope
	replies := 0
	random := rand.New(rand.NewPCG(1, 2))
	policy := New(func() time.Duration { return now })
	due := make([]time.Duration, 0, l.callers)
	for range l.callers {
		due = append(due, l.pause(random))
	}
	slices.Sort(due)
	for ; now < 5*time.Second; now += step {
		for len(due) > 0 && due[0] <= now {
			due = due[1:]
			open = append(open, now)
			policy.Received()
			policy.Arrived()
		}
		if inFlight != nil && now >= proposed+l.commit {
			policy.Applied(proposed, len(inFlight))
			for _, arrived := range inFlight {
				total += now - arrived
				replies++
				due = append(due, now+l.pause(random))
			}
			slices.Sort(due)
			inFlight = nil
		}
		if !policy.Hold(Pipeline{InFlight: min(len(inFlight), 1)}) && open != nil {
			inFlight, open = open, nil
			proposed = now
		}
	}
	return float64(total) / float64(replies) / float64(l.commit)
}

func TestLatencyInCommits(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	prompt, pausing := between(ms/10, ms/2), between(0, 60*ms)
	// Without the wait for callers, prompt ones take 1.9 commits. Requests at random times take 1.5 at best.
	for name, test := range map[string]struct {
		load
		most float64
	}{
		"one caller":                     {load{1, 3 * ms, prompt}, 1},
		"one caller that pauses":         {load{1, 3 * ms, pausing}, 1},
		"prompt callers":                 {load{8, 3 * ms, prompt}, 1.1},
		"prompt callers, distant nodes":  {load{64, 20 * ms, prompt}, 1.1},
		"few callers that pause":         {load{8, 3 * ms, pausing}, 1.35},
		"many callers that pause":        {load{64, 3 * ms, pausing}, 1.55},
		"pausing callers, distant nodes": {load{64, 20 * ms, pausing}, 1.55},
		"callers at a steady rate":       {load{64, 3 * ms, between(10*ms, 11*ms)}, 1.55},
	} {
		if got := test.meanLatency(); got > test.most {
			t.Errorf("%s: a request takes %.2f commits, want at most %.2f", name, got, test.most)
		}
	}
}

// waitingPolicy returns a policy that waits for two callers after commits of the given duration, and its clock.
func waitingPolicy(commit time.Duration) (*Policy, *time.Duration) {
	now := new(time.Duration)
	policy := New(func() time.Duration { return *now })
	for range 20 {
		policy.Arrived()
		policy.Arrived()
		*now += commit
		policy.Applied(*now-commit, 2)
		policy.Hold(Pipeline{})
	}
	return policy, now
}

func TestWaitForCallersIsBounded(t *testing.T) {
	t.Parallel()
	for commit, want := range map[time.Duration]time.Duration{
		300 * time.Microsecond: 0, 3 * time.Millisecond: 3 * time.Millisecond, time.Second: maxWait,
	} {
		policy, now := waitingPolicy(commit)
		policy.Arrived()
		remaining, waiting := policy.Remaining()
		if remaining != want || waiting != (want > 0) || policy.Hold(Pipeline{}) != waiting {
			t.Errorf("after commits of %v the leader waits for %v (%v), want %v", commit, remaining, waiting, want)
		}
		*now += remaining
		if policy.Hold(Pipeline{}) {
			t.Errorf("after commits of %v the leader still waits at its deadline", commit)
		}
	}
}

func TestLeaderAcksWaitOnlyForTheLeadersDisk(t *testing.T) {
	t.Parallel()
	policy, _ := waitingPolicy(3 * time.Millisecond)
	if policy.Hold(Pipeline{InFlight: 2, LeaderAcks: true}) {
		t.Error("the envelope waits for followers or callers")
	}
	if !policy.Hold(Pipeline{InFlight: 2, Unsynced: 1, LeaderAcks: true}) {
		t.Error("the envelope is proposed while the leader writes another")
	}
}

func TestLargeEnvelopesAreNotHeld(t *testing.T) {
	t.Parallel()
	policy, _ := waitingPolicy(3 * time.Millisecond)
	if policy.Hold(Pipeline{InFlight: 1, Bytes: largeBytes}) || !policy.Hold(Pipeline{InFlight: 1, Bytes: largeBytes - 1}) {
		t.Errorf("the limit is not %d bytes", largeBytes)
	}
}

func TestRequestsAfterASlowCommitShareTheNext(t *testing.T) {
	t.Parallel()
	var now time.Duration
	policy := New(func() time.Duration { return now })
	commit := func(duration time.Duration, operations int) {
		for range len(policy.commits) {
			policy.Applied(now-duration, 0)
		}
		policy.Applied(now-duration, operations)
		policy.Hold(Pipeline{})
	}
	receiveAndWant := func(held bool, why string) {
		t.Helper()
		now += minWait / 4
		policy.Received()
		if policy.Hold(Pipeline{}) != held {
			t.Errorf("%s: want held=%v", why, held)
		}
	}
	commit(slowCommit, 2)
	now += 2 * minWait
	policy.Hold(Pipeline{})
	receiveAndWant(true, "the first of two requests")
	receiveAndWant(false, "the second of two requests")
	commit(slowCommit, 1)
	receiveAndWant(false, "a single caller")
	commit(slowCommit/2, 2)
	receiveAndWant(false, "a faster commit")
	commit(slowCommit, 2)
	receiveAndWant(true, "the only request")
	now += minWait
	if policy.Hold(Pipeline{}) {
		t.Error("the envelope is held although the requests have paused")
	}
}
