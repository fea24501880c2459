package main

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"
)

func peerConfig() *jobsConfig { return &jobsConfig{Rounds: 1, Size: 10, Duration: time.Second} }

func TestMissingPeersAreNamed(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	c := peerConfig()
	p, err := c.planPeers()
	if err != nil {
		t.Fatal(err)
	}
	want := "River needs `initdb` on PATH; asynq needs `redis-server` on PATH; Graphile Worker needs `initdb` on PATH"
	if text := p.report(); !strings.Contains(text, want) || strings.Contains(text, "| River") {
		t.Errorf("want %q and no column for River in\n%s", want, text)
	}
	for _, c := range []*jobsConfig{{Systems: []string{"river"}}, {Update: "page.md"}} {
		if _, err := c.planPeers(); err == nil || !strings.Contains(err.Error(), "on PATH") {
			t.Errorf("%+v: got %v, want an error that names a program", c, err)
		}
	}
}

func TestRatiosAreToTheBestPeer(t *testing.T) {
	t.Parallel()
	p := &peerResults{rows: jobRows(), contenders: contenders(), rounds: map[cell][]jobMeasurement{}}
	for at, figure := range map[cell]float64{
		{"backlog", "go"}: 300, {"backlog", "river"}: 50, {"backlog", "asynq"}: 100, {"mixed", "go"}: 50,
		{"mixed", "graphile"}: 100, {"latency", "go"}: 1, {"latency", "river"}: 4, {"latency", "asynq"}: 8,
		{"backlog", "typescript"}: 160, {"backlog", "graphile"}: 80, {"backlog", "bullmq"}: 20,
	} {
		p.rounds[at] = []jobMeasurement{{Figure: figure, ServerCPU: 1000 / figure, ClientCPU: 2, PeakMiB: 70}}
	}
	text := p.ratioTable().String()
	for _, want := range []string{
		"| 300 | asynq 100 | **3.00** | 3.33 + 2.00 | 10.0 + 2.00 | 70.0 |",
		"| 50.0 | Graphile Worker 100 | **0.50** |",
		"| 1.00 | River 4.00 | **4.00** |",
		"| 160 | Graphile Worker 80.0 | **2.00** |",
		"Python | – | – | – |",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
	if svg, readme := p.chart(), p.readmeTable().String(); !strings.Contains(svg, ">0.50<") || !strings.Contains(readme, "| **0.50** |") {
		t.Errorf("the chart or the README leaves out the lost row:\n%s\n%s", svg, readme)
	}
}

func TestRowRunsOnlyItsMeasurements(t *testing.T) {
	t.Parallel()
	p, err := (&jobsConfig{Work: []string{"mixed"}, Systems: []string{"holdfast"}}).planPeers()
	if err != nil {
		t.Fatal(err)
	}
	if len(p.contenders) != 1 || !p.needs(cell{"mixed", "go"}) || p.needs(cell{"backlog", "go"}) {
		t.Errorf("want only the mixed backlog in Go, got %+v", p)
	}
}

func TestTrialFailsIfJobsAreMissing(t *testing.T) {
	t.Parallel()
	system := &jobSystem{system: &system{pids: []int{os.Getpid()}}}
	for _, tt := range []struct {
		op           op
		jobs, stored int
		want         string
	}{
		{opBulk, 10, 9, "holds 9 jobs, want 10"},
		{opLatency, 200, 1, "holds 1 jobs, want 0"},
		{opLatency, 199, 0, "199 of 200 jobs ran"},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		trial := &jobTrial{work: &jobWork{op: tt.op}, system: system, all: jobSystems{}}
		system.do = func(_ context.Context, s step) (stepResult, error) {
			if s.Op == opCount {
				cancel() // the count will not change
				return stepResult{Jobs: tt.stored}, nil
			}
			return stepResult{Jobs: tt.jobs}, nil
		}
		_, err := trial.run(ctx, trial.work.step(10, 2*time.Second))
		if cancel(); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: got %v, want %q", tt.op, err, tt.want)
		}
	}
}
