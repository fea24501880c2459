package console

import (
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// savedEntry is a step, a signal or an opaque checkpoint in a job's timeline.
type savedEntry struct {
	Kind   string   `json:"kind"`
	Name   string   `json:"name,omitempty"`
	Status string   `json:"status,omitempty"`
	Open   bool     `json:"open,omitempty"`
	Value  *content `json:"value,omitempty"`
}

// savedEntries describes the checkpoint and the signals of a job.
func savedEntries(info *jsapi.JobInfo) (all []savedEntry) {
	add := func(e savedEntry, value []byte) {
		if len(value) > 0 {
			e.Value = new(newContent(value, textBytes))
		}
		all = append(all, e)
	}
	for _, step := range jobclient.DecodeSteps(info) {
		add(savedEntry{Kind: "step", Name: clip(step.Name), Status: clip(step.Status), Open: step.Open}, []byte(step.Value))
	}
	if all == nil && len(info.Checkpoint) > 0 {
		add(savedEntry{Kind: "checkpoint"}, info.Checkpoint)
	}
	for _, signal := range info.Signals {
		e := savedEntry{Kind: "signal", Name: signal.Name}
		if signal.Omitted {
			e.Status = "its value is not in the record"
		}
		add(e, signal.Value)
	}
	return all
}
