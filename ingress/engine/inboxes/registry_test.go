package inboxes

import (
	"strconv"
	"strings"
	"testing"
	"time"
)

func anySubscriber(Inbox) bool { return true }

func inbox(i int) Inbox { return Inbox{"A", "_INBOX." + strconv.Itoa(i)} }

func TestSweepForgetsUnusedInboxes(t *testing.T) {
	t.Parallel()
	var r Registry
	start := time.Now()
	r.Note(inbox(0), Pull{Keep: time.Hour}, start)
	r.Note(inbox(1), Pull{Keep: time.Hour}, start)
	r.Note(inbox(2), Pull{Keep: 10 * time.Second}, start)
	for _, step := range []struct {
		after time.Duration
		want  int
	}{
		{0, 3},
		{Grace - 1, 3},
		{Grace, 2},
		{10*time.Second + Grace, 2},
		{11*time.Second + Grace, 1},
		{time.Hour + Grace, 1},
		{time.Hour + Grace + 1, 0},
	} {
		r.Sweep(start.Add(step.after), func(in Inbox) bool { return in != inbox(0) })
		if len(r.entries) != step.want {
			t.Fatalf("%d inboxes after %v, want %d", len(r.entries), step.after, step.want)
		}
	}
}

func TestInboxOutlastsItsSubscriberByGrace(t *testing.T) {
	t.Parallel()
	var r Registry
	start := time.Now()
	sweep := func(after time.Duration, subscribed bool, want int) {
		t.Helper()
		if r.Sweep(start.Add(after), func(Inbox) bool { return subscribed }); len(r.entries) != want {
			t.Fatalf("%d inboxes after %v, want %d", len(r.entries), after, want)
		}
	}
	r.Note(inbox(0), Pull{Keep: time.Hour}, start)
	sweep(0, false, 1)
	sweep(Grace/2, true, 1) // the subscription has arrived
	sweep(2*Grace, false, 1)
	r.Note(inbox(0), Pull{Keep: time.Hour}, start.Add(2*Grace))
	sweep(3*Grace, false, 1)
	sweep(4*Grace, false, 0)
}

func TestReportListsEachWorkerOncePerRound(t *testing.T) {
	t.Parallel()
	var r Registry
	for i := range 5 {
		r.Note(inbox(i), Pull{Batch: 500}, time.Now())
		r.Note(inbox(i), Pull{Batch: 250}, time.Now())
	}
	for _, step := range []struct {
		round uint64
		want  int
	}{{7, 3}, {7, 2}, {7, 0}, {8, 3}} {
		got := r.Report(step.round, 3, time.Now(), anySubscriber)
		wrongBatch := len(got) > 0 && got[0].Pull.Batch != 500
		if len(got) != step.want || wrongBatch {
			t.Fatalf("round %d: %+v, want %d workers with their first request", step.round, got, step.want)
		}
	}
}

func TestOneOutageWakesAWorkerOnce(t *testing.T) {
	t.Parallel()
	var r Registry
	now := time.Now()
	r.Note(inbox(0), Pull{Batch: 500}, now)
	r.Reset()
	if local, leader := r.TakeStale(now), r.Report(1, 9, now, anySubscriber); len(local) != 1 || len(leader) != 0 {
		t.Fatalf("this node first: it wakes %v and the leader %v", local, leader)
	}
	now = now.Add(2 * sameOutage)
	if leader, local := r.Report(2, 9, now, anySubscriber), r.TakeStale(now); len(local) != 0 || len(leader) != 1 {
		t.Fatalf("the leader first: it wakes %v and this node %v", leader, local)
	}
	r.Note(inbox(0), Pull{Batch: 500, Lost: true}, now)
	if local := r.TakeStale(now); len(local) != 1 {
		t.Fatalf("the leader woke it before its subscriptions had arrived, and this node wakes %v", local)
	}
}

func TestContinuousConsumersKeepHalfOfTheRoom(t *testing.T) {
	t.Parallel()
	var r Registry
	now := time.Now()
	if r.Note(Inbox{"A", strings.Repeat("x", MaxSubject+1)}, Pull{}, now) {
		t.Fatal("a subject past the limit was remembered")
	}
	for i := range Max {
		if got := r.Note(inbox(i), Pull{}, now); got != (i < Max/2) {
			t.Fatalf("request %d without heartbeats: remembered = %v", i, got)
		}
		if !r.Note(inbox(i), Pull{Heartbeat: true}, now) {
			t.Fatalf("request %d with heartbeats was not remembered", i)
		}
	}
	if r.Note(inbox(Max), Pull{Heartbeat: true}, now) {
		t.Fatal("an inbox past the limit was remembered")
	}
}

// Every attached node sees a pull from an uplink, so a node that wakes such a worker by itself would repeat the leader.
func TestOnlyTheLeaderWakesWorkersBehindALostUplink(t *testing.T) {
	t.Parallel()
	var r Registry
	dialed := time.Now()
	workers := []Worker{{inbox(0), Pull{Batch: 500}}, {inbox(1), Pull{Batch: 500, Shared: true}}, {inbox(2), Pull{Batch: 500, Shared: true}}}
	for _, w := range workers {
		r.Receive(1, w, dialed.Add(-time.Second))
		r.Note(w.Inbox, w.Pull, dialed.Add(-time.Second))
	}
	r.Receive(1, Worker{inbox(1), Pull{Batch: 250}}, dialed.Add(time.Millisecond)) // still counts on the lost request
	r.Receive(1, workers[2], dialed.Add(time.Millisecond))
	r.LoseShared("A", dialed)
	for i, want := range []bool{true, false, true} {
		if got := r.Refilled(1, workers[i]); got != want {
			t.Errorf("worker %d: refilled is %v, want %v", i, got, want)
		}
	}
	r.Reset()
	if stale := r.TakeStale(dialed.Add(time.Minute)); len(stale) != 1 || stale[0].Inbox != inbox(0) {
		t.Errorf("this node would wake %v, want only its own client", stale)
	}
}
