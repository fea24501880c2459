package jobclient

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Step is an entry of a checkpoint that a client library has written.
type Step struct {
	Name string
	// Status describes the kind and the progress of the step in a few words.
	Status string
	// Open is set if the job still waits in this step.
	Open bool
	// Value is JSON, or empty.
	Value string
}

type savedStep struct {
	Name, Kind, State string
	Batch             string
	Count             int
	Value             json.RawMessage
	Omitted           bool
}

// DecodeSteps returns the steps in a job's checkpoint, or nil if it holds something else.
func DecodeSteps(job *jsapi.JobInfo) (all []Step) {
	var list struct{ Steps []savedStep }
	if json.Unmarshal(job.Checkpoint, &list) != nil {
		return nil
	}
	lastSleep := -1
	for i := range list.Steps {
		saved := &list.Steps[i]
		if saved.Name == "" || saved.Kind == "" {
			return nil
		}
		step := Step{Name: saved.Name, Value: string(saved.Value)}
		step.Status, step.Open = saved.status(job)
		if saved.Omitted {
			step.Status += "; its value is not in the record"
		}
		all = append(all, step)
		if saved.Kind == "sleep" {
			lastSleep = i
		}
	}
	if job.Sleeping && lastSleep >= 0 && lastSleep == len(all)-1 {
		all[lastSleep].Status, all[lastSleep].Open = "sleeping", true
	}
	return all
}

func (s *savedStep) status(job *jsapi.JobInfo) (text string, open bool) {
	switch s.Kind {
	case "step":
		return "done", false
	case "sleep":
		return "slept", false
	case "map":
		open = s.State == "starting" || slices.Contains(job.WaitingFor, s.Batch)
		return fmt.Sprintf("fan-out of %d", s.Count), open && !job.State.Final()
	case "signal":
		return signalStatus(s.State), s.State == "waiting" && !job.State.Final()
	}
	return s.Kind, false
}

func signalStatus(state string) string {
	switch state {
	case "received":
		return "signal received"
	case "timeout":
		return "timed out without the signal"
	}
	return "waiting for the signal"
}
