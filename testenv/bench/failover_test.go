package main

import (
	"bytes"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestMeasureFindsPausesOfRunningNodesOnly(t *testing.T) {
	t.Parallel()
	zero := time.Now()
	at := func(ms ...int) (times []time.Time) {
		for _, m := range ms {
			times = append(times, zero.Add(time.Duration(m)*time.Millisecond))
		}
		return times
	}
	node := func(published, received []time.Time) *clients {
		return &clients{published: progress{times: published}, received: progress{times: received}}
	}
	tr := &trial{clients: [failoverNodes]*clients{
		node(at(-9000, -10, 2000, 2010), at(-20, 2300, 2310)), // the first gap ended before the event
		node(at(-5, 5, 2505), at(-10, 2100)),
		node(at(-10, 8000), at(-10, 8000)),
	}}
	tr.clients[1].pushed.times, tr.clients[2].pushed.times = at(-10, 2200), at(-10, 8000)
	want := outcome{
		publishers: 2500 * time.Millisecond, workers: 2320 * time.Millisecond, pushWorkers: 2210 * time.Millisecond,
		lag: 300 * time.Millisecond,
	}
	if got := tr.measure(zero, 2); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestEventsSelectRows(t *testing.T) {
	t.Parallel()
	c := &failoverConfig{
		Transfers: 1, Kills: 1, Stalls: 1, Events: []string{"restart", "kill", "all-5s"},
		Systems: []kind{holdfast, streamDefault, streamAlways},
	}
	if got := c.scenarios(); len(got) != 1 || got[0].name != "kill" {
		t.Errorf("scenarios %v, want the kill", got)
	}
	if got := c.stalls(); len(got) != 1 || !got[0].allDisks || got[0].length != 5*time.Second {
		t.Errorf("stalls %v, want all disks for 5 s", got)
	}
	if got := c.stallSystems(); !slices.Equal(got, []kind{holdfast, streamAlways}) {
		t.Errorf("stalls run on %v, want Holdfast and JetStream always", got)
	}
}

func TestStallRowShowsALeaderThatWasNotReplaced(t *testing.T) {
	t.Parallel()
	got := stall{title: "hang"}.row(holdfast, []stallOutcome{
		{pause: 4 * time.Second, failures: map[string]int{"timeout": 3, "no responders": 7}, newLeader: true, replaced: 4},
		{pause: 30 * time.Second, replaced: math.Inf(1)},
	})
	want := []string{"hang", "Holdfast", "2", "**30.00 s** (17.00)", "**10** (5)", "1", "**not within 30 s**"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestDocumentHasFailoverMarkers(t *testing.T) {
	t.Parallel()
	if err := failoverSection().update(filepath.Join("..", "..", methodsPage), nil); err != nil {
		t.Error(err)
	}
}

func TestSmokeFailover(t *testing.T) {
	smoke(t)
	c := &failoverConfig{
		Transfers: 1, Restarts: 1, Kills: 1, Systems: []kind{holdfast, streamDefault},
		reportConfig: reportConfig{Root: "../..", Dir: t.TempDir()},
	}
	var out, log bytes.Buffer
	if err := failover(t.Context(), c, &out, &log); err != nil {
		t.Fatalf("%v\n%s", err, log.String())
	}
	for _, s := range c.scenarios() {
		if got := strings.Count(out.String(), "| "+s.title+" | "); got != len(c.Systems) {
			t.Errorf("%d rows of %q, want one per system\n%s", got, s.title, out.String())
		}
	}
}
