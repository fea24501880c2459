package routine

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// A History is everything that one run recorded. Times count from Began.
type History struct {
	Began     time.Time
	AckWait   time.Duration
	RunsOnce  bool    // see Config
	Jobs      []Job   // those with a PubAck
	Steps     []Step  // in order of time
	Events    []Event // in order of time; they do not overlap
	Remaining uint64  // jobs in the queue at the end
}

// A Job is one acknowledged publish.
type Job struct {
	ID          int // from 1
	Sequence    uint64
	Length      time.Duration
	Sent, Acked time.Duration // the first try, and the PubAck
}

// An Action is something that a worker does or notices.
type Action string

// The actions of a worker. The last four concern no job.
const (
	Received     Action = "received" // on its connection; optional, since not every client shows it
	Started      Action = "started"
	Reported     Action = "reported progress"
	Finished     Action = "finished"
	Confirmed    Action = "ack confirmed"
	Disconnected Action = "disconnected"
	Reconnected  Action = "reconnected"
	Draining     Action = "began to drain"
	Failed       Action = "exited with an error"
)

// A Step is one action of one worker.
type Step struct {
	At                   time.Duration
	Action               Action
	Worker, Job, Attempt int
}

// An EventKind is a kind of routine event.
type EventKind string

// The kinds of events. All but a deploy are outages of the cluster.
const (
	Deploy  EventKind = "deploy"
	Kill    EventKind = "kill"
	Restart EventKind = "restart"
	Stall   EventKind = "stall"
)

// An Event is one deploy, or one outage.
type Event struct {
	Kind   EventKind
	Detail string
	// Serving is when the queue replied again, and End when all nodes were back and current.
	Begin, Serving, End time.Duration
	NewLeader           bool
}

// Timeline lists what happened to a job, beside the events and its workers' connection changes in that time.
func (h *History) Timeline(id int) string {
	type line struct {
		at   time.Duration
		text string
	}
	i := slices.IndexFunc(h.Jobs, func(j Job) bool { return j.ID == id })
	if i < 0 {
		return ""
	}
	job := h.Jobs[i]
	lines := []line{{job.Sent, fmt.Sprintf("published (runs for %v)", job.Length)}}
	lines = append(lines, line{job.Acked, fmt.Sprintf("PubAck, sequence %d", job.Sequence)})
	last, workers := job.Acked, map[int]bool{}
	for _, s := range h.Steps {
		if s.Job == id {
			lines = append(lines, line{s.At, fmt.Sprintf("worker %d, attempt %d: %s", s.Worker, s.Attempt, s.Action)})
			last, workers[s.Worker] = max(last, s.At), true
		}
	}
	if len(workers) == 0 {
		last += h.AckWait
	}
	for _, s := range h.Steps {
		if s.Job == 0 && workers[s.Worker] && s.At <= last {
			lines = append(lines, line{s.At, fmt.Sprintf("worker %d %s", s.Worker, s.Action)})
		}
	}
	for _, e := range h.Events {
		if e.Begin <= last && e.End >= job.Sent-h.AckWait/3 {
			lines = append(lines, line{e.Begin, "== " + e.String()})
		}
	}
	slices.SortStableFunc(lines, func(a, b line) int { return cmp.Compare(a.at, b.at) })
	var b strings.Builder
	for _, l := range lines {
		fmt.Fprintf(&b, "  %8.3f  %s\n", l.at.Seconds(), l.text)
	}
	return b.String()
}

func (e Event) String() string {
	text := fmt.Sprintf("%s of %s", e.Kind, e.Detail)
	if e.Kind != Deploy {
		text += fmt.Sprintf(", serving at %.3f", e.Serving.Seconds())
	}
	if e.NewLeader {
		text += " under a new leader"
	}
	return text + fmt.Sprintf(", over at %.3f", e.End.Seconds())
}
