package main

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestGrowthComparesTheLargeRunWithTheMeanOfTwoSmallOnes(t *testing.T) {
	t.Parallel()
	l, r := newLab(t, &Config{})
	c := &growthConfig{Rounds: 1, Scale: 1, Duration: time.Second, Work: []string{"sync-1", "ids", "stuck"}}
	g, err := newGrowthRun(c, r)
	if err != nil {
		t.Fatal(err)
	}
	// A rate of 0 is a failure. The first and the seventh load are warm-ups.
	rates := []float64{1, 100, 120, 200, 300, 0, 1, 300, 150, 300}
	var sizes []string
	r.load = func(_ context.Context, args ...string) (result, error) {
		flag := "--msgs"
		if slices.Contains(args, "--max-duration") {
			flag = "--max-duration"
		}
		rate := rates[len(sizes)]
		sizes = append(sizes, args[slices.Index(args, flag)+1])
		if rate == 0 {
			return result{}, errors.New("no PubAck")
		}
		return result{Msgs: 1, Rate: rate}, nil
	}
	if err := g.run(t.Context()); err != nil {
		t.Fatal(err)
	}
	want := []string{"400ms", "500ms", "5s", "500ms", "100000", "1000000", "400ms", "50000", "500000", "50000"}
	if diff := cmp.Diff(want, sizes); diff != "" {
		t.Errorf("sizes of the loads (-want +got):\n%s", diff)
	}
	cluster := []string{"start holdfast-3", "stop holdfast-3"}
	if diff := cmp.Diff(slices.Repeat(cluster, 2), l.events); diff != "" {
		t.Errorf("clusters (-want +got):\n%s", diff)
	}
	rows := [][]string{
		{"`sync-1`", "150", "120", "0.80"},
		{"`ids`", none, none, none},
		{"`stuck`", "300", "150", "0.50"},
	}
	if diff := cmp.Diff(rows, g.table().rows); diff != "" {
		t.Errorf("table (-want +got):\n%s", diff)
	}
	if err := judge(r.done); err == nil || !strings.Contains(err.Error(), "ids: no PubAck") {
		t.Errorf("the run ends with %v, want the failure of ids", err)
	}
}

func TestGrowthRejectsWorksThatItCannotCompare(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]string{"latency": "runs at a fixed rate", "idz": "is unknown"} {
		c := &growthConfig{Rounds: 1, Scale: 1, Duration: time.Second, Work: []string{name}}
		if _, err := newGrowthRun(c, &runner{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("--work=%s: %v, want %q", name, err, want)
		}
	}
}
