package main

import (
	"encoding/xml"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestChartShowsLossesLeftOfOne(t *testing.T) {
	t.Parallel()
	text := chart([]bar{
		{"won", spread{3, 2, 1.5, 2}},
		{"close", spread{1, 1.5, 1.5, 1.5}},
		{"<lost>", spread{1, 0.5, 0.5, 0.5}},
	})
	var svg struct {
		Rects []struct {
			X     float64 `xml:"x,attr"`
			Width string  `xml:"width,attr"`
			Fill  string  `xml:"fill,attr"`
		} `xml:"rect"`
	}
	if err := xml.Unmarshal([]byte(text), &svg); err != nil || len(svg.Rects) != 4 {
		t.Fatalf("%v\n%s", err, text)
	}
	won, near, lost := svg.Rects[1], svg.Rects[2], svg.Rects[3]
	if lost.X >= won.X || lost.Width != won.Width || near.X != won.X {
		t.Errorf("bars %+v", svg.Rects[1:])
	}
	if won.Fill != near.Fill || lost.Fill == won.Fill {
		t.Errorf("colours %+v", svg.Rects[1:])
	}
}

func TestUpdateWritesTheChartBesideTheDocument(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c := &Config{Update: filepath.Join(dir, "doc.md")}
	if err := os.WriteFile(c.Update, []byte(beginMarker+endMarker), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := publish(c, "text\n", someDone(), &strings.Builder{}); err != nil {
		t.Fatal(err)
	}
	svg, err := os.ReadFile(filepath.Join(dir, "doc.svg"))
	if err != nil || !strings.Contains(string(svg), ">2.50<") {
		t.Errorf("%v\n%s", err, svg)
	}
}
