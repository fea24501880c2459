package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestDocumentHasJobsMarkers(t *testing.T) {
	t.Parallel()
	check := func(part, page string) {
		if err := jobsSection(part).update(filepath.Join("..", "..", page), nil); err != nil {
			t.Error(err)
		}
	}
	for _, p := range jobsParts(&jobsConfig{}) {
		if p.name != "peers" && p.name != "memory" {
			check(p.name, methodsPage)
		}
	}
	check("peers", "docs/reference/benchmarks.md")
	check("memory", "docs/reference/benchmarks.md")
	check("peers", readmePage)
}

func TestSmokeJobs(t *testing.T) {
	smoke(t)
	c := &jobsConfig{
		Backlog: 200, Rounds: 1, Scale: 0.01, Size: 200, Duration: 50 * time.Millisecond, Budgets: []string{"256MiB"},
		Root: "../..", Dir: os.TempDir(), // PostgreSQL's user may not enter t.TempDir
	}
	c.Resume = filepath.Join(t.TempDir(), "progress.json")
	var out, log bytes.Buffer
	if err := measureJobs(t.Context(), c, &out, &log); err != nil {
		t.Fatalf("%v\n%s", err, log.String())
	}
	c.Only = "peers|memory"
	var resumed, resumedLog bytes.Buffer
	if err := measureJobs(t.Context(), c, &resumed, &resumedLog); err != nil || !strings.HasPrefix(out.String(), resumed.String()) {
		t.Errorf("%v; the resumed report differs:\n%s\n%s", err, &resumed, &resumedLog)
	}
	titles := []string{"256MiB"}
	for _, row := range jobRows() {
		titles = append(titles, row.title)
	}
	for _, row := range timingRows() {
		titles = append(titles, row.title)
	}
	for _, title := range titles {
		if !strings.Contains(out.String(), "| "+title+" | ") {
			t.Errorf("no row %q in\n%s", title, out.String())
		}
	}
}
