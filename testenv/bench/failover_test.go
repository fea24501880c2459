package main

import (
	"bytes"
	"path/filepath"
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

func TestDocumentHasFailoverMarkers(t *testing.T) {
	t.Parallel()
	if err := failoverSection().update(filepath.Join("..", "..", "docs", "benchmarks.md"), nil); err != nil {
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
