package clock

import (
	"testing"
	"time"
)

func TestSlewApproachesWallTimeAndNeverGoesBack(t *testing.T) {
	t.Parallel()
	for lag, want := range map[time.Duration]time.Duration{
		3 * time.Second:  0,
		-3 * time.Second: -maxLateness,
		maxLateness:      0,
		time.Hour:        time.Hour,
		-time.Hour:       -time.Hour,
	} {
		m := newMachine()
		c := m.clock(t)
		c.Observe(m.wall.Add(-lag).UnixNano(), 0)
		c.Lead(false)
		for range 400 {
			before, _ := c.Now()
			c.Slew()
			if after, _ := c.Now(); after < before || after > before+int64(slewStep) {
				t.Fatalf("lag %v: one step moved the clock by %v", lag, time.Duration(after-before))
			}
			m.pass(time.Second)
		}
		if now, _ := c.Now(); time.Duration(m.wall.UnixNano()-now) != want || !c.AgeTrusted() {
			t.Errorf("lag %v: it ends at %v, want %v; trusted: %t", lag, time.Duration(m.wall.UnixNano()-now), want, c.AgeTrusted())
		}
	}
}

func TestANewLeaderRegainsTimeLostToLateMessages(t *testing.T) {
	t.Parallel()
	const late = 150 * time.Millisecond
	for name, c := range map[string]struct{ heartbeat, replies, behind, slewed time.Duration }{
		"a new group":                    {replies: late},
		"a late heartbeat":               {heartbeat: late, replies: late},
		"a clock that is ahead":          {heartbeat: -late, behind: -late, slewed: -late},
		"a very late heartbeat":          {heartbeat: time.Second, behind: time.Second - maxLateness},
		"a clock that is far behind":     {heartbeat: time.Hour, behind: time.Hour, slewed: time.Hour},
		"its own wall clock is ahead":    {replies: time.Second, behind: time.Second - maxLateness, slewed: time.Second - maxLateness},
		"its own wall clock lags behind": {replies: -time.Second, behind: -time.Second, slewed: -time.Second},
	} {
		m := newMachine()
		clock := m.clock(t)
		clock.SetVoters("a", []string{"a", "b", "c"})
		hear := func() {
			clock.ObserveWall("b", m.wall.Add(-c.replies).UnixNano())
			clock.ObserveWall("c", m.wall.Add(-c.replies).UnixNano())
		}
		wantBehind := func(want time.Duration, when string) {
			if now, _ := clock.Now(); time.Duration(m.wall.UnixNano()-now) != want {
				t.Errorf("%s: %s it is %v behind, want %v", name, when, time.Duration(m.wall.UnixNano()-now), want)
			}
		}
		if hear(); c.heartbeat != 0 {
			clock.Track(m.wall.Add(-c.heartbeat).UnixNano(), 0)
		}
		clock.Lead(true)
		clock.CatchUp()
		wantBehind(c.behind, "at first")
		for range 100 {
			hear()
			clock.Slew()
			m.pass(time.Second)
		}
		wantBehind(c.slewed, "later")
	}
}

func TestTrackIgnoresLateHeartbeats(t *testing.T) {
	t.Parallel()
	m := newMachine()
	c := m.clock(t)
	hearAfter := func(pause, behind time.Duration) {
		m.pass(pause)
		c.Track(m.wall.Add(-behind).UnixNano(), 0)
	}
	wantBehind := func(want time.Duration, when string) {
		t.Helper()
		if now, _ := c.Now(); time.Duration(m.wall.UnixNano()-now) != want {
			t.Errorf("%s: the clock is %v behind, want %v", when, time.Duration(m.wall.UnixNano()-now), want)
		}
	}
	hearAfter(0, time.Second)
	hearAfter(0, 0)
	wantBehind(0, "after a prompt heartbeat")
	hearAfter(3*time.Second, 3*time.Second)
	for range 1000 {
		hearAfter(0, 2*time.Second)
	}
	wantBehind(trackStep, "after a stall")
	for range 1000 {
		hearAfter(100*time.Millisecond, time.Second)
	}
	wantBehind(time.Second, "with a leader whose clock is behind")
	hearAfter(0, time.Hour)
	wantBehind(time.Hour, "with a leader whose clock is far behind")
}
