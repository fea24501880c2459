package main

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"
)

func TestDocumentHasMonitoringMarkers(t *testing.T) {
	t.Parallel()
	if err := monitoringSection().update(filepath.Join("..", "..", "docs", "contributing", "benchmarks.md"), nil); err != nil {
		t.Error(err)
	}
}

func TestSmokeMonitoring(t *testing.T) {
	smoke(t)
	c := &monitoringConfig{Queues: 30, Rounds: 1, reportConfig: reportConfig{Root: "../..", Dir: t.TempDir()}}
	var out, log bytes.Buffer
	if err := measureMonitoring(t.Context(), c, &out, &log); err != nil {
		t.Fatalf("%v\n%s", err, log.String())
	}
	if got, want := strings.Count(out.String(), " / **"), 2*len(monitoringRequests()); got != want {
		t.Errorf("%d results, want %d\n%s", got, want, out.String())
	}
}
