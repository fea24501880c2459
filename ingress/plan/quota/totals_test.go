package quota

import (
	"math"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// wantFree checks how many bytes stream 9 of account A may add in group 1.
func wantFree(t *testing.T, what string, l *Ledger, want int64) {
	t.Helper()
	m := l.Meter(&record.StreamRow{ID: 9, Group: 1, Account: "A"})
	wantCode(t, what, m.Admit(onFile(-1, 1), 0, 0), 0)
	if got, _ := m.Free(onFile(-1, 1)); got != want {
		t.Errorf("%s: %d bytes are free, want %d", what, got, want)
	}
}

func TestAnnouncedTotalsCountInsteadOfAReplica(t *testing.T) {
	t.Parallel()
	leader, _, current := newLedger(maxFile(100))
	current.put(2, "A", onFile(-1, 3), 20)
	current.put(3, "B", onFile(-1, 1), 1000)
	if leader.Totals(2) != nil {
		t.Error("a follower has totals")
	}
	leader.BeginTerm(2)

	l, _, behind := newLedger(maxFile(100))
	behind.put(2, "A", onFile(-1, 3), 5)
	mustSync(t, l)
	announce := func() {
		t.Helper()
		if err := l.SetTotals(2, leader.Totals(2)); err != nil {
			t.Fatal(err)
		}
	}
	wantFree(t, "by the replica", l, 85)
	announce()
	announce()
	wantFree(t, "by the leader", l, 40)
	l.BeginTerm(2)
	announce()
	wantFree(t, "as the next leader", l, 85)
	l.EndTerm(2)
	announce()
	l.sources.Groups = func() []uint32 { return []uint32{1} }
	mustSync(t, l)
	wantFree(t, "after the group is retired", l, 100)
}

func TestOnlyTheOwnerOfAMovingStreamCounts(t *testing.T) {
	t.Parallel()
	held := map[uint32]*fakeReplica{1: {streams: map[record.StreamID]storedStream{}}, 5: {streams: map[record.StreamID]storedStream{}}}
	l := NewLedger(Sources{
		Groups: func() []uint32 { return []uint32{1, 5} },
		Owner:  func(string, string, record.StreamID) uint32 { return 1 },
		Read: func(group uint32) Replica {
			if r := held[group]; r != nil {
				return r
			}
			return nil
		},
	}, zap.NewNop())
	l.SetLimits(maxFile(100))
	held[1].put(2, "A", onFile(60, 1), 30)
	held[5].put(2, "A", onFile(60, 1), 40)
	if u := l.Usage(); u.Store != 30 || u.ReservedStore != 60 || len(l.StreamLoads(5)) != 0 {
		t.Errorf("before the move: %+v, and the target has %+v", u, l.StreamLoads(5))
	}
	one, _ := l.Reservations(1)
	five, _ := l.Reservations(5)
	tally := l.Tally(l.Limits(), "A", 1, nil)
	tally.UseReservations(append(one, five...))
	wantCode(t, "the rest", tally.Check(request(t, 9, "A", onFile(40, 1))), 0)
	wantCode(t, "more", tally.Check(request(t, 9, "A", onFile(41, 1))), jsapi.CodeStorageResourcesExceeded)
	wantCode(t, "growing", tally.Check(update(t, 2, "A", onFile(100, 1))), 0)

	l.Moved(2, 5)
	wantFree(t, "after the move", l, 60)
	delete(held, 5)
	if u := l.Usage(); u.Store != 0 {
		t.Errorf("without a replica of the owner: %+v", u)
	}
}

func TestRateIsAWeightedAverage(t *testing.T) {
	t.Parallel()
	r, now := rate{lastSeq: 1 << 30}, time.Now()
	run := func(d time.Duration, perSecond uint64) (got float64) {
		for range int(d / time.Second) {
			now, r.lastSeq = now.Add(time.Second), r.lastSeq+perSecond
			got = r.sample(now, time.Minute)
		}
		return got
	}
	if got := r.sample(now, time.Minute); got != 0 {
		t.Errorf("earlier messages count: %v", got)
	}
	for _, step := range []struct {
		d         time.Duration
		perSecond uint64
		want      float64
	}{{2 * time.Second, 100, 100}, {time.Hour, 100, 100}, {time.Minute, 0, 100 / math.E}} {
		if got := run(step.d, step.perSecond); math.Abs(got-step.want) > 0.01 {
			t.Errorf("after %v at %d/s: %v, want %v", step.d, step.perSecond, got, step.want)
		}
	}
}
