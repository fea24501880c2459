package main

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/testenv/internal/routine"
)

func TestRoutinePlanHasEveryEventAndWatchesEachKill(t *testing.T) {
	t.Parallel()
	for _, c := range []routineConfig{
		{Deploys: 20, Kills: 5, Restarts: 2, Stalls: 10, AckWait: 30 * time.Second},
		{Deploys: 1, Kills: 3, Restarts: 4, Stalls: 7, AckWait: 5 * time.Second},
		{Deploys: 3, Restarts: 1, Stalls: 1, AckWait: 30 * time.Second},
	} {
		missing := map[routine.EventKind]uint{
			routine.Deploy: c.Deploys, routine.Kill: c.Kills, routine.Restart: 3 * c.Restarts, routine.Stall: c.Stalls,
		}
		sinceKill := time.Hour
		for _, e := range c.plan() {
			missing[e.kind]--
			if (e.kind == routine.Kill || e.kind == routine.Restart) && sinceKill <= c.AckWait {
				t.Errorf("%+v: a %s follows a kill after %v", c, e.kind, sinceKill)
			}
			if e.kind == routine.Kill {
				sinceKill = 0
			}
			sinceKill += e.gap
		}
		if maps.DeleteFunc(missing, func(_ routine.EventKind, n uint) bool { return n == 0 }); len(missing) > 0 {
			t.Errorf("%+v: the plan lacks %v", c, missing)
		}
	}
}

func TestRoutineViolationFailsWithItsTimeline(t *testing.T) {
	t.Parallel()
	h := &routine.History{
		AckWait: time.Minute, Jobs: []routine.Job{{ID: 7}}, Events: []routine.Event{{Kind: routine.Kill, Detail: "n2"}},
	}
	var log strings.Builder
	err := (&routineRun{history: h, result: routine.Check(h)}).verify(0, &log)
	if err == nil || !strings.Contains(log.String(), "lost: job 7") || !strings.Contains(log.String(), "kill of n2") {
		t.Errorf("error %v, log:\n%s", err, log.String())
	}
}

func TestRoutineFailsIfTheLibraryStartsAJobTwice(t *testing.T) {
	t.Parallel()
	runs := (&routineConfig{Kinds: []string{"consume", libraryKind}, JetStream: true}).runs()
	for _, r := range runs {
		r.history = &routine.History{AckWait: time.Minute, RunsOnce: r.runsOnce(), Jobs: []routine.Job{{ID: 7}}, Steps: []routine.Step{
			{Action: routine.Started, Worker: 1, Job: 7, Attempt: 1},
			{At: time.Minute, Action: routine.Started, Worker: 2, Job: 7, Attempt: 2},
			{At: time.Minute, Action: routine.Finished, Worker: 2, Job: 7, Attempt: 2},
		}}
		r.result = routine.Check(r.history)
	}
	err := new(routineConfig).verify(runs, &strings.Builder{})
	if err == nil || !strings.HasPrefix(err.Error(), "Holdfast, Go library: violations map[repeated:1]") {
		t.Errorf("got %v, want a repeat of the library only", err)
	}
}

func TestRoutineLimitsStrandingsWhateverJetStreamDoes(t *testing.T) {
	t.Parallel()
	for stranded, passes := range map[[3]int]bool{ // by Consume, by the library, and on JetStream
		{4, 0, 0}: true, {5, 0, 50}: false, {0, 1, 50}: false,
	} {
		c := &routineConfig{Kinds: []string{"consume", libraryKind}, JetStream: true, Deploys: 20, Workers: 50}
		runs := c.runs()
		for i, r := range runs {
			r.result = &routine.Result{Findings: slices.Repeat([]routine.Finding{{Kind: routine.Stranded, Cause: routine.Deploy}}, stranded[i])}
		}
		if err := c.verify(runs, &strings.Builder{}); (err == nil) != passes {
			t.Errorf("with %v stranded deliveries: %v", stranded, err)
		}
	}
}

func TestDocumentHasRoutineMarkers(t *testing.T) {
	t.Parallel()
	if err := routineSection().update(filepath.Join("..", "..", methodsPage), nil); err != nil {
		t.Error(err)
	}
}
