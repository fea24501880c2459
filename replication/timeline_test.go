package replication

import (
	"context"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/replication/clock"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	aYear = 365 * 24 * time.Hour
	// shortPause replaces the ten minutes after which wall clocks are believed.
	shortPause = 20 * time.Second
)

// walls are the errors of the nodes' wall clocks.
type walls []atomic.Int64

func (w *world) useWalls() walls {
	offsets := make(walls, len(w.nodes))
	for i, n := range w.nodes {
		n.wall = func() time.Time { return time.Now().Add(time.Duration(offsets[i].Load())) }
	}
	w.tune = func(c *Config) { c.Clock.AcceptAfter = shortPause }
	return offsets
}

func (ws walls) setAll(by time.Duration) {
	for i := range ws {
		ws[i].Store(int64(by))
	}
}

func (w *world) setLevel(level int) {
	w.t.Helper()
	h := w.nodes[0].host()
	row, _, err := Row[ClusterRow](h.Meta(), ClusterKey)
	row.Feature = level
	value, _ := json.Marshal(row) // texts and numbers
	if err := errors.Join(err, h.Meta().Write(w.t.Context(), nil, []record.MetaWrite{{Key: ClusterKey, Value: value}})); err != nil {
		w.t.Fatal(err)
	}
	w.pause(time.Second)
}

// rebootAll cuts the power of all nodes, and starts them after a while.
func (w *world) rebootAll(down time.Duration) {
	w.powerCut(rand.New(rand.NewPCG(1, 1)), 0, w.nodes...)
	w.pause(down)
	for _, n := range w.nodes {
		n.up()
	}
	w.leader()
}

func (w *world) termOf(group uint32) (term *Term) {
	w.t.Helper()
	w.eventually("a leader", func() bool {
		for _, n := range w.nodes {
			if h := n.host(); h != nil {
				term = h.servedTerm(group)
				if term != nil && term.Check() == nil {
					return true
				}
			}
		}
		return false
	})
	return term
}

func (w *world) rewindClocks(groups ...uint32) {
	w.t.Helper()
	var known []time.Duration
	for _, group := range groups {
		term := w.termOf(group)
		if err := term.RewindClock(w.t.Context(), known); err != nil {
			w.t.Fatal(err)
		}
		known = append(known, time.Duration(term.Timeline().Ahead()))
	}
}

func wantAbout(t *testing.T, what string, got int64, want time.Duration) {
	t.Helper()
	if (time.Duration(got) - want).Abs() > 300*time.Millisecond {
		t.Errorf("%s is %v, want %v", what, time.Duration(got), want)
	}
}

func aheadOfTrueTime(term *Term) int64 { return term.Now() - time.Now().UnixNano() }

func TestANewGroupStartsFromTheClustersTime(t *testing.T) {
	t.Parallel()
	var offsets walls
	withPlacement(t, func(w *world) { offsets = w.useWalls() }, func(p *placedWorld) {
		p.setLevel(FeatureLevel)
		for i, by := range []time.Duration{8 * time.Second, time.Hour, aYear, -aYear} {
			offsets[3].Store(int64(by))
			group := uint32(2 + i)
			p.addGroup(group, "d")
			wantAbout(t, "the error of a new group's clock", aheadOfTrueTime(p.termOf(group)), 0)
		}
		offsets[3].Store(int64(time.Hour))
		p.pause(2 * shortPause)
		wantAbout(t, "the error of a group whose only voter is ahead", aheadOfTrueTime(p.termOf(2)), 0)
	})
}

func TestAClusterStartsByTheMedianOfAllFounders(t *testing.T) {
	t.Parallel()
	for wrong := range 3 {
		bubble(t, 3, func(w *world) {
			w.useWalls()[wrong].Store(int64(-aYear))
			w.found()
			wantAbout(t, "the error of the metadata group's clock", aheadOfTrueTime(w.termOf(Metadata)), 0)
			wantAbout(t, "the error of the stream group's clock", aheadOfTrueTime(w.termOf(1)), 0)
		})
	}
}

func TestABootAheadIsRecordedAndCanBeRewound(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{1, 3} {
		bubble(t, nodes, func(w *world) {
			offsets := w.useWalls()
			w.found()
			w.setLevel(FeatureLevel)
			w.put("before")
			stored, storedAt := w.termOf(1).Now(), time.Now()
			age := func() int64 {
				term := w.termOf(1)
				return term.Now() - term.Timeline().Shift(stored)
			}
			offsets.setAll(time.Hour)
			w.rebootAll(5 * time.Minute)
			w.pause(5 * time.Second)
			offsets.setAll(0)
			w.pause(2 * time.Second)
			wantAbout(t, "the age of a message", age(), time.Since(storedAt))
			if health := w.termOf(1).Group().Clock().Health(); !health.Ahead || health.AgeWait == 0 {
				t.Errorf("health %+v, want a clock that is ahead, and a pause", health)
			}

			w.rewindClocks(Metadata, 1)
			w.put("after")
			offset := w.termOf(1).Timeline().Ahead()
			wantAbout(t, "the offset", offset, time.Hour)
			w.rewindClocks(Metadata, 1)
			w.rebootAll(time.Minute)
			w.pause(2 * shortPause)
			for _, group := range []uint32{Metadata, 1} {
				term := w.termOf(group)
				wantAbout(t, "the error of the clock", aheadOfTrueTime(term), time.Hour)
				if health := term.Group().Clock().Health(); health.Ahead || health.Behind || int64(health.Offset) != offset {
					t.Errorf("group %d: health %+v, want only the offset %d", group, health, offset)
				}
			}
			wantAbout(t, "the age of a message after two reboots", age(), time.Since(storedAt))
		})
	}
}

func TestAJumpForwardIsCommittedAsAGap(t *testing.T) {
	t.Parallel()
	bubble(t, 3, func(w *world) {
		offsets := w.useWalls()
		offsets.setAll(-time.Hour)
		w.found()
		w.setLevel(FeatureLevel)
		began, beganAt := w.termOf(1).Now(), time.Now()
		offsets.setAll(0)
		w.eventually("the jump", func() bool { return w.termOf(1).Timeline() != nil })
		w.powerCut(rand.New(rand.NewPCG(1, 1)), 0, w.leader()) // before a heartbeat carries the new time
		term := w.termOf(1)
		wantAbout(t, "the error of the clock", aheadOfTrueTime(term), 0)
		wantAbout(t, "the length of a wait so far", term.Now()-term.Timeline().Shift(began), time.Since(beganAt))
	})
}

func TestDowntimeCountsAfterABootBehind(t *testing.T) {
	t.Parallel()
	bubble(t, 1, func(w *world) {
		offsets := w.useWalls()
		w.found()
		w.setLevel(FeatureLevel)
		w.put("before")
		before, beforeAt := w.termOf(1).Now(), time.Now()
		offsets.setAll(-time.Hour)
		w.rebootAll(2 * time.Hour)
		after, afterAt := w.termOf(1).Now(), time.Now()
		offsets.setAll(0)
		w.pause(shortPause + 5*time.Second)
		term := w.termOf(1)
		wantAbout(t, "a wait from before the boot", term.Now()-term.Timeline().Shift(before), time.Since(beforeAt))
		wantAbout(t, "a wait from after the boot", term.Now()-term.Timeline().Shift(after), time.Since(afterAt))
	})
}

func TestAnOutdatedClusterStoresNoTimeline(t *testing.T) {
	t.Parallel()
	bubble(t, 3, func(w *world) {
		offsets := w.useWalls()
		w.found()
		w.setLevel(BaseLevel - 1)
		w.put("before")
		w.rebootAll(time.Minute)
		offsets.setAll(time.Hour)
		w.pause(shortPause + 5*time.Second)
		rewind := func(ctx context.Context) error { return w.termOf(1).RewindClock(ctx, nil) }
		if err := rewind(w.t.Context()); !errors.Is(err, errOutdated) || w.termOf(1).Timeline() != nil {
			t.Fatalf("got %v and the timeline %+v, want neither below the level", err, w.termOf(1).Timeline())
		}
		w.setLevel(BaseLevel)
		w.pause(shortPause + 5*time.Second)
		wantAbout(t, "the clock's lead after it has followed the wall clocks", aheadOfTrueTime(w.termOf(1)), time.Hour)
		if w.termOf(1).Timeline().Started == 0 {
			t.Error("the timeline lacks the start of the clock")
		}
		offsets.setAll(0)
		offsets[0].Store(int64(2 * clock.DefaultTolerance))
		w.pause(time.Second)
		if err := rewind(w.t.Context()); !errors.Is(err, errWallsDiffer) {
			t.Fatalf("got %v, want a rejection while the wall clocks differ", err)
		}
	})
}

func TestANewGroupTakesTheClustersOffset(t *testing.T) {
	t.Parallel()
	var offsets walls
	withPlacement(t, func(w *world) {
		offsets = w.useWalls()
		offsets.setAll(time.Hour)
	}, func(p *placedWorld) {
		p.setLevel(FeatureLevel)
		offsets.setAll(0)
		p.pause(time.Second)
		p.rewindClocks(Metadata, 1)
		p.addGroup(2, "d", "a", "b")
		wantAbout(t, "the lead of the new group's clock", aheadOfTrueTime(p.termOf(2)), time.Hour)
		if got, want := p.termOf(2).Timeline().Ahead(), p.termOf(1).Timeline().Ahead(); got != want || want == 0 {
			t.Errorf("the offsets are %d and %d, so no stream could move", got, want)
		}
	})
}
