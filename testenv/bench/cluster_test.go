package main

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestDocumentsHaveClusterMarkers(t *testing.T) {
	t.Parallel()
	users, methods := filepath.Join("..", "..", usersPage), filepath.Join("..", "..", methodsPage)
	if err := errors.Join(clusterSection("peers").update(users, nil), scaleOutSection().update(methods, nil)); err != nil {
		t.Error(err)
	}
}

func TestClusterReportJudgesRatiosWithinRounds(t *testing.T) {
	t.Parallel()
	results := clusterResults{
		"slow": {
			"one":     {holdfast: {0: 4, 1: 2, 2: 4}, baseline: {0: 3, 1: 2, 2: 3}},
			"pausing": {holdfast: {0: 6, 1: 5, 2: 6}, streamAlways: {0: 9, 1: 5, 2: 18}},
			"sync-64": {holdfast: {0: 800}, baseline: {0: 400}},
			"async":   {holdfast: {0: 90, 1: 80}, baseline: {0: 100, 1: 100}},
		},
		"jobs": {"clients": {holdfast: {0: 100}, river: {0: 50}, graphile: {0: 200}}},
	}
	var out bytes.Buffer
	if err := results.publish(&clusterConfig{}, "", &out); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"| 6.00 [5.00–6.00] | 9.00 | **1.50** [1.00–3.00]",
		"| 800 | 400 | 2.00 | yes |",
		"| 100 | 50.0 | 200 | **0.50** |",
		"| 4.00 | 3.00 | 0.75 [0.75–1.00] | in some rounds |",
		"| 85.0 | 100 | 0.85 [0.80–0.90] | **no** |",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in\n%s", want, &out)
		}
	}
}

func TestResumeMeasuresOnlyMissingPieces(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "progress.json")
	for run, tt := range []struct {
		key  string
		err  error
		want int // the run that measured the result
	}{{"a", errors.New("interrupted"), 0}, {"a", nil, 1}, {"b", nil, 2}, {"a", nil, 1}} {
		saved, err := openSavedRuns(file)
		if err != nil {
			t.Fatal(err)
		}
		got, err := resume(saved, tt.key, func() (int, error) { return run, tt.err })
		if got != tt.want || !errors.Is(err, tt.err) {
			t.Errorf("run %d: got %d, %v; want %d, %v", run, got, err, tt.want, tt.err)
		}
	}
}

// TestSmokeCluster also checks that the simulated disk and network delay the commits of each system.
func TestSmokeCluster(t *testing.T) {
	smoke(t)
	c := &clusterConfig{Rounds: 1, Duration: 100 * time.Millisecond, Root: "../..", Dir: os.TempDir()}
	for _, cond := range conditions() {
		c.Conditions = append(c.Conditions, cond.name)
	}
	c.Resume = filepath.Join(t.TempDir(), "progress.json")
	var out, log bytes.Buffer
	if err := measureCluster(t.Context(), c, &out, &log); err != nil {
		t.Fatalf("%v\n%s", err, &log)
	}
	saved, err := openSavedRuns(c.Resume)
	if err != nil {
		t.Fatal(err)
	}
	figure := func(condition, row string, k kind) float64 {
		all, _ := c.conditions()
		resumed := &clusterRun{c: c, saved: saved, dir: t.TempDir()} // it has no binaries, so it cannot measure
		figures, err := resumed.measure(t.Context(), &all[slices.Index(c.Conditions, condition)])
		if err != nil {
			t.Fatal(err)
		}
		return figures[row][k][0]
	}
	for name, ms := range map[string][2]float64{
		"Holdfast":        {figure("slow", "one", holdfast), 2},
		"JetStream":       {figure("slow", "one", streamAlways), 2},
		"River":           {1000 / figure("jobs", "serial", river), 4}, // the primary syncs, and then a standby
		"Graphile Worker": {1000 / figure("jobs", "serial", graphile), 4},
		"distant nodes":   {figure("20ms", "one", holdfast), 22},
	} {
		if ms[0] < ms[1] {
			t.Errorf("%s: a commit took %.2f ms, want at least %g", name, ms[0], ms[1])
		}
	}
}
