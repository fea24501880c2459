package main

import (
	"bytes"
	"crypto/rand"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestDocumentHasScaleMarkers(t *testing.T) {
	t.Parallel()
	if err := scaleSection().update(filepath.Join("..", "..", methodsPage), nil); err != nil {
		t.Error(err)
	}
}

func TestScaleTableShowsWhereATrialFailed(t *testing.T) {
	t.Parallel()
	readings := func(rate, rss float64) []reading {
		return []reading{{"rate", rate}, {"RSS", rss}, {"other", 1}, {"restart", 1}}
	}
	got := scaleTable(&scaleWork{full: 100}, []*scaleTrial{
		{size: 10, readings: readings(999, 600)}, {size: 100, readings: readings(1000, 601)[:3]},
	})
	want := [][]string{
		{"rate", "999", "1,000"},
		{"RSS", "600", "601"},
		{"other", "1.00", "1.00"},
		{"restart", "1.00", "failed"},
	}
	if diff := cmp.Diff(want, got.rows); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestDiskUseCountsHardLinksOnce(t *testing.T) {
	t.Parallel()
	dir, data := t.TempDir(), make([]byte, megabyte)
	rand.Read(data)
	if err := os.WriteFile(filepath.Join(dir, "a"), data, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Link(filepath.Join(dir, "a"), filepath.Join(dir, "b")); err != nil {
		t.Fatal(err)
	}
	if got, err := diskUse(dir); err != nil || got < 1 || got > 1.5 {
		t.Errorf("%v MB, %v; want about 1", got, err)
	}
	if _, err := diskUse(filepath.Join(dir, "missing")); err == nil {
		t.Error("a missing directory has a size")
	}
}

func TestSmokeScale(t *testing.T) {
	smoke(t)
	c := &scaleConfig{
		Work: []string{"queues", "budget", "backlog", "drained", "ephemeral"}, Sizes: []float64{0.001}, JetStream: true,
		Settle: 100 * time.Millisecond, resumableConfig: resumableConfig{reportConfig: reportConfig{Root: "../..", Dir: t.TempDir()}},
	}
	var out, log bytes.Buffer
	if err := measureScale(t.Context(), c, &out, &log); err != nil {
		t.Fatalf("%v\n%s", err, log.String())
	}
	for _, last := range []string{"RSS after the restart", "settled disk", "disk after 0.1 s", "last round / first"} {
		if !strings.Contains(out.String(), "| "+last) {
			t.Errorf("no row %q in\n%s", last, out.String())
		}
	}
}
