package main

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestDocumentHasKVMarkers(t *testing.T) {
	t.Parallel()
	if err := kvSection().update(filepath.Join("..", "..", "docs", "contributing", "benchmarks.md"), nil); err != nil {
		t.Error(err)
	}
}

func TestSmokeKV(t *testing.T) {
	smoke(t)
	c := &kvConfig{
		Keys: 200, History: 1, Expiries: 200, Rounds: 1, Duration: 20 * time.Millisecond, Nodes: 1,
		reportConfig: reportConfig{Root: "../..", Dir: t.TempDir()},
	}
	var out, log bytes.Buffer
	if err := measureKV(t.Context(), c, &out, &log); err != nil {
		t.Fatalf("%v\n%s", err, log.String())
	}
	for _, w := range append(kvWorks(), kvWork{title: "200 " + expiryTitle}) {
		if !strings.Contains(out.String(), "| "+w.title+" | ") {
			t.Errorf("no row %q in\n%s", w.title, out.String())
		}
	}
}
