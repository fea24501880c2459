package archiver

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/node/backup/shipping"
)

// newWallWorld returns a cluster of release 0.8.0.
func newWallWorld(t *testing.T) *world {
	t.Parallel()
	return startWorld(t, t.TempDir(), shipping.Cut{Cluster: "c"}, worldClock{isWall: true})
}

func (w *world) askNodeWrongBy(by time.Duration) { w.change(func() { w.clock.asked = by }) }

func (w *world) upgrade() { w.change(func() { w.clock.isWall = false }) }

// repairClock is "holdfast cluster accept-clock --backwards".
func (w *world) repairClock() {
	w.change(func() { w.clock.offset, w.clock.ahead = w.clock.offset+w.clock.ahead, 0 })
}

// forkPoint returns a function that restarts the archiver at the present tip, as release 0.8.0 does if the later segments
// have wrong dates.
func (w *world) forkPoint() (fork func()) {
	tip, tipID := w.tip, w.tipID
	return func() {
		w.restart(w.Config)
		w.beginChain(w.cut.Cluster)
		w.tip, w.tipID = tip, tipID
	}
}

func TestAnExportReadsPastTheCutsOfANodeThatIsAhead(t *testing.T) {
	w := newWallWorld(t)
	w.work(3, time.Second)
	w.askNodeWrongBy(time.Hour)
	w.work(10, time.Second)
	moment := w.now
	w.work(10, time.Second)
	w.wantExact(moment)
	w.wantWhole()
	if plan, err := w.catalog().PlanLatest(t.Context()); err != nil || plan.Moment.After(w.now) {
		t.Errorf("the plain export claims the future: %+v, %v", plan, err)
	}
	w.wantFailure(w.now.Add(time.Minute), "archive")
}

func TestAForkedChainOfTheLastReleaseExportsWholeAndContinues(t *testing.T) {
	w := newWallWorld(t)
	fork := w.forkPoint()
	w.askNodeWrongBy(365 * 24 * time.Hour)
	w.work(5, time.Second)
	inDeadFork := w.now
	w.askNodeWrongBy(0)
	fork()
	w.work(5, time.Second)
	w.wantWhole()
	w.wantExact(inDeadFork)

	w.upgrade()
	w.restart(w.Config)
	w.work(5, time.Second)
	w.wantWhole()
	if tips := w.catalog().Tips(); len(tips) != 2 || w.tip.Tracks[1].Breaks != 0 {
		t.Errorf("the live chain was not continued: the tips are %v", tips)
	}

	w.work(18, 20*time.Minute)
	w.tend()
	if tips := w.catalog().Tips(); len(tips) != 1 {
		t.Errorf("the dead fork has not expired: the tips are %v", tips)
	}
	w.wantExact(w.now.Add(-w.Keep))
}

func TestARestartContinuesASegmentWithAWrongDate(t *testing.T) {
	w := newWallWorld(t)
	w.askNodeWrongBy(time.Hour)
	w.work(5, time.Second)
	w.upgrade()
	w.restart(w.Config)
	w.work(5, time.Second)
	if tips := w.catalog().Tips(); len(tips) != 1 {
		t.Errorf("the chain has forked: %v", tips)
	}
	w.wantWhole()
}

func TestOneWrongWallClockPrunesNothingEarly(t *testing.T) {
	for _, by := range []time.Duration{-365 * 24 * time.Hour, 50 * 365 * 24 * time.Hour} {
		t.Run(by.String(), func(t *testing.T) {
			w := newWallWorld(t)
			w.change(func() { w.now = time.Now().Truncate(time.Second).Add(-170 * time.Minute) })
			w.work(2, time.Second)
			early := w.now
			w.work(8, 20*time.Minute)
			w.askNodeWrongBy(by)
			w.work(6, time.Second)
			w.tend()
			w.askNodeWrongBy(0)
			w.work(6, time.Second)
			w.tend()
			w.wantExact(early.Add(time.Minute))
		})
	}
}

func TestTheArchiveFollowsTheRepairOfAClusterClock(t *testing.T) {
	w := newWorld(t)
	w.work(3, time.Second)
	before := w.now
	w.change(func() { w.clock.ahead = 24 * time.Hour })
	w.work(10, time.Second)
	meanwhile := w.now
	w.work(10, time.Second)
	w.repairClock()
	w.restart(w.Config)
	w.work(10, time.Second)
	after := w.now
	w.work(10, time.Second)

	if tips := w.catalog().Tips(); len(tips) != 1 {
		t.Errorf("the chain has forked: %v", tips)
	}
	w.wantWhole()
	w.wantFailure(meanwhile, "the cluster's clock was 24h0m0s ahead")
	for restoreAt, trueTime := range map[time.Time]time.Time{
		before.Add(-time.Second): before.Add(-time.Second), meanwhile.Add(24 * time.Hour): meanwhile, after: after,
	} {
		if index, _, err := w.replay(restoreAt); err != nil || index != w.confirmedBy(trueTime) {
			t.Errorf("a replay to %v ends at entry %d, want %d: %v", restoreAt, index, w.confirmedBy(trueTime), err)
		}
	}

	w.work(18, 20*time.Minute)
	w.tend()
	if period := w.catalog().Period(); period.To.After(w.now) || w.now.Sub(period.From) < w.Keep {
		t.Errorf("after pruning, the archive has %v", period)
	}
}

func TestAWallClockHidesNoJumpOfTheClusterClock(t *testing.T) {
	w := newWallWorld(t)
	w.askNodeWrongBy(30 * time.Second)
	w.work(3, time.Second)
	w.upgrade()
	w.change(func() { w.clock.ahead = time.Hour })
	w.work(10, 10*time.Second)
	meanwhile := w.now.Add(-time.Second)
	w.repairClock()
	w.work(3, time.Second)
	w.wantFailure(meanwhile, "the cluster's clock was 1h0m0s ahead")
}
