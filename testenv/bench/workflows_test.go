package main

import "testing"

func TestWorkflowLeadIsOverTheBetterPeer(t *testing.T) {
	for callers, want := range map[int]float64{1: 0.5, 64: 0.25} {
		row := workflowRow{
			step:    step{Parallel: callers},
			figures: map[kind]series{holdfast: {0: 10}, restate: {0: 5}, dbos: {0: 40}},
		}
		if got := row.lead().median; got != want {
			t.Errorf("the lead with %d callers is %v, want %v", callers, got, want)
		}
	}
}
