package main

import (
	"bytes"
	"math"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestLongestTurnIsTheLowestBoundOfTheNewTurns(t *testing.T) {
	t.Parallel()
	before := map[float64]float64{0.001: 5, 0.01: 5, 0.1: 5, math.Inf(1): 6}
	for want, after := range map[time.Duration]map[float64]float64{
		0:                     before,
		10 * time.Millisecond: {0.001: 7, 0.01: 8, 0.1: 8, math.Inf(1): 9},
		time.Hour:             {0.001: 7, 0.01: 8, 0.1: 8, math.Inf(1): 10},
	} {
		if got := longestTurn(before, after); got != want {
			t.Errorf("got %v for %v, want %v", got, after, want)
		}
	}
}

func TestDocumentHasNoisyMarkers(t *testing.T) {
	t.Parallel()
	if err := noisySection().update(filepath.Join("..", "..", methodsPage), nil); err != nil {
		t.Error(err)
	}
}

func TestSmokeNoisy(t *testing.T) {
	smoke(t)
	c := &noisyConfig{
		Messages: []int{minBacklog}, Shapes: []layout{"few"}, Nodes: 1, Systems: []kind{holdfast},
		resumableConfig: resumableConfig{reportConfig: reportConfig{Root: "../..", Dir: t.TempDir()}},
	}
	var out, log bytes.Buffer
	if err := measureNoisy(t.Context(), c, &out, &log); err != nil {
		t.Fatalf("%v\n%s", err, log.String())
	}
	if got, want := strings.Count(out.String(), " / **"), len(operations()); got != want {
		t.Errorf("%d results, want %d\n%s", got, want, out.String())
	}
}
