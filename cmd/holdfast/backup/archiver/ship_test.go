package archiver

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/node/backup/shipping"
)

func TestMovesDuringAnOutageLeaveNoGap(t *testing.T) {
	w := newWorld(t)
	began := w.now
	w.moveUnseen()
	w.store.isFull.Store(true)
	if w.pass(time.Second) == nil {
		t.Fatal("a round has succeeded on full storage")
	}
	w.moveUnseen()
	w.store.isFull.Store(false)
	w.restart(w.Config)
	w.work(1, time.Second)
	w.wantRanges(1)
	for _, after := range []time.Duration{15 * time.Second, 45 * time.Second, 75 * time.Second} {
		w.wantExact(began.Add(after + time.Millisecond))
	}
}

func TestAKeptCutIsUsedOnlyIfTheClusterCanServeIt(t *testing.T) {
	w := newWorld(t)
	stored := uint64(len(w.log))
	cutAt := func(after time.Duration, groups map[uint32]shipping.Position) *shipping.Cut {
		return &shipping.Cut{Ended: w.now.Add(after), Groups: groups}
	}
	newest := cutAt(time.Minute, map[uint32]shipping.Position{0: {Index: stored + 1}}) // group 1 is retired
	for name, test := range map[string]struct {
		after time.Duration
		group uint32
		index uint64
		want  bool
	}{
		"in between":                 {index: stored + 1, want: true},
		"without a leader":           {want: true},
		"a retired group, stored":    {group: 1, index: stored, want: true},
		"a retired group, not whole": {group: 1, index: stored + 1},
		"before the tip":             {after: -time.Second, index: stored},
		"behind the tip":             {index: stored - 1},
		"after the newest":           {after: time.Minute, index: stored},
		"rolled back":                {index: stored + 2},
	} {
		kept := cutAt(test.after, map[uint32]shipping.Position{test.group: {Index: test.index}})
		if got := w.isBetween(kept, newest); got != test.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestWhenAReportIsDue(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		last   progress
		behind bool
		after  time.Duration
	}{
		"idle":         {after: idleReportEvery},
		"busy":         {last: progress{bytes: reportBytes - 1}, after: busyReportEvery},
		"a burst":      {last: progress{bytes: reportBytes}},
		"a break":      {last: progress{hasJumped: true}},
		"falls behind": {behind: true},
		"stays behind": {last: progress{behind: true}, behind: true, after: urgentReportEvery},
		"caught up":    {last: progress{behind: true}},
		"a failure":    {last: progress{failed: true, bytes: reportBytes}, after: urgentReportEvery},
	} {
		test.last.sent = time.Now()
		due := test.last.sent.Add(test.after)
		isEarly := test.after > 0 && test.last.isDue(due.Add(-1), test.behind)
		if isEarly || !test.last.isDue(due, test.behind) {
			t.Errorf("%s: the report is not due after exactly %v", name, test.after)
		}
	}
}

func TestEachPlaceHasItsOwnID(t *testing.T) {
	t.Parallel()
	if archiverID("s3://a/b") != archiverID("s3://a/b/") || archiverID("a") != archiverID("./a") ||
		archiverID("s3://a/b") == archiverID("s3://a/c") {
		t.Error("the IDs do not follow the places")
	}
}
