package routine

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"
)

const (
	never = time.Duration(math.MaxInt64)
	// retryBase is the default delay before a job's first retry. It doubles with each attempt.
	retryBase = time.Second
	// slack covers timers and the network.
	slack = time.Second
	// transit is how long a delivery may be on its way after a later one has arrived.
	transit = 250 * time.Millisecond
)

// A Kind is a kind of finding; the package comment defines them.
type Kind string

// The kinds of findings.
const (
	Lost        Kind = "lost"
	Stuck       Kind = "stuck"
	Overlapping Kind = "overlapping"
	Repeated    Kind = "repeated"
	Prefetched  Kind = "prefetched"
	PulledAgain Kind = "pulled again"
	Stranded    Kind = "stranded"
	Overdue     Kind = "overdue"
	Exited      Kind = "exited"
)

// A Finding is one observation about one job, or about the queue if Job is 0.
type Finding struct {
	Kind  Kind
	Job   int
	Cause EventKind // of a stranded delivery
	Text  string
}

// A Result is what Check found.
type Result struct {
	Findings []Finding
	// LongestAfterKill is the longest time from a new leader's service to the return of a job that the kill stranded.
	LongestAfterKill time.Duration
	runsOnce         bool
}

// Count returns the number of findings of a kind and a cause. Only stranded deliveries have a cause.
func (r *Result) Count(kind Kind, cause EventKind) (n int) {
	for _, f := range r.Findings {
		if f.Kind == kind && f.Cause == cause {
			n++
		}
	}
	return n
}

// Violations returns the findings that fail a run in which the deploys may strand so many deliveries.
func (r *Result) Violations(strandedByDeploys int) []Finding {
	tooMany := r.Count(Stranded, Deploy) > strandedByDeploys
	return slices.DeleteFunc(slices.Clone(r.Findings), func(f Finding) bool {
		if f.Kind == Stranded {
			return f.Cause != Deploy || !tooMany
		}
		return !r.runsOnce && slices.Contains([]Kind{Repeated, Prefetched, PulledAgain}, f.Kind)
	})
}

func (r *Result) add(kind Kind, job int, format string, args ...any) {
	r.Findings = append(r.Findings, Finding{Kind: kind, Job: job, Text: fmt.Sprintf(format, args...)})
}

// A run is one delivery that a worker started.
type run struct {
	worker, attempt              int
	received, started, confirmed time.Duration
	reports                      []time.Duration // the start, the progress reports and the first ack
	finished, prefetched         bool
	reconnected                  bool // its worker, at any time before the start
}

// reporting reports whether the worker held the job at the given time, and had reported within half an ack_wait.
func (r *run) reporting(at, ackWait time.Duration) bool {
	recent := func(report time.Duration) bool { return report <= at && at-report <= ackWait/2 }
	return at < r.confirmed && slices.ContainsFunc(r.reports, recent)
}

// runsByJob returns the runs of each job in the order of their starts.
func runsByJob(steps []Step) map[int][]*run {
	type delivery struct{ worker, job, attempt int }
	runs, received := map[int][]*run{}, map[delivery]time.Duration{}
	current, disconnected := map[int]*run{}, map[int]bool{} // by worker
	for _, s := range steps {
		d, r := delivery{s.Worker, s.Job, s.Attempt}, current[s.Worker]
		switch {
		case s.Action == Received:
			received[d] = s.At
		case s.Action == Disconnected:
			disconnected[s.Worker] = true
		case s.Action == Started:
			at, ok := received[d]
			if !ok {
				at = s.At
			}
			current[s.Worker] = &run{
				worker: s.Worker, attempt: s.Attempt, received: at, started: s.At, confirmed: never,
				reports: []time.Duration{s.At}, prefetched: ok && r != nil && at < r.confirmed,
				reconnected: disconnected[s.Worker],
			}
			runs[s.Job] = append(runs[s.Job], current[s.Worker])
		case r == nil:
		case s.Action == Reported, s.Action == Finished:
			r.reports, r.finished = append(r.reports, s.At), r.finished || s.Action == Finished
		case s.Action == Confirmed:
			r.confirmed = s.At
		}
	}
	return runs
}

// Check evaluates a history.
func Check(h *History) *Result {
	c := &checker{History: h, runs: runsByJob(h.Steps), result: Result{runsOnce: h.RunsOnce}}
	for _, job := range h.Jobs {
		if !slices.ContainsFunc(c.runs[job.ID], func(r *run) bool { return r.finished }) {
			c.result.add(Lost, job.ID, "no worker finished it")
		}
		c.checkStarts(job)
		c.checkDeliveries(job)
	}
	for _, s := range h.Steps {
		if s.Action == Failed {
			c.result.add(Exited, 0, "worker %d exited with an error at %.3f", s.Worker, s.At.Seconds())
		}
	}
	if h.Remaining > 0 {
		c.result.add(Stuck, 0, "the queue still holds %d jobs", h.Remaining)
	}
	return &c.result
}

type checker struct {
	*History
	runs   map[int][]*run
	result Result
}

func (c *checker) checkStarts(job Job) {
	runs := c.runs[job.ID]
	for i, r := range runs {
		if r.prefetched {
			kind := Prefetched
			if r.reconnected {
				kind = PulledAgain
			}
			c.result.add(kind, job.ID, "it waited %.1f s in busy worker %d", (r.started - r.received).Seconds(), r.worker)
		}
		k := slices.IndexFunc(runs[:i], func(o *run) bool { return o.reporting(r.started, c.AckWait) })
		switch {
		case k >= 0:
			c.result.add(Overlapping, job.ID, "worker %d started it while worker %d was reporting", r.worker, runs[k].worker)
		case i > 0:
			c.result.add(Repeated, job.ID, "worker %d started it again", r.worker)
		}
	}
}

// checkDeliveries finds the deliveries of a job that no worker ran, and that the server did not take back in time.
func (c *checker) checkDeliveries(job Job) {
	runs := slices.Clone(c.runs[job.ID])
	slices.SortFunc(runs, func(a, b *run) int { return cmp.Compare(a.received, b.received) })
	for i, r := range runs {
		// The missing deliveries were made between from and to. Each must account for a lease's time.
		from, to := job.Sent, r.received-c.AckWait
		var missing int
		if i == 0 {
			to = min(r.received, c.firstDelivery(func(j Job) bool { return j.Sequence > job.Sequence }))
			missing = min(max(r.attempt-1, 1), c.leasesIn(r.received-to))
		} else {
			from = runs[i-1].received
			missing = min(r.attempt-runs[i-1].attempt, c.leasesIn(r.received-from)) - 1
		}
		if missing > 0 {
			c.strand(job, r, missing, from, to)
		}
	}
}

// leasesIn rounds a time to a number of ack_waits.
func (c *checker) leasesIn(d time.Duration) int { return int(d.Round(c.AckWait) / c.AckWait) }

// firstDelivery returns when a worker first received one of the selected jobs.
func (c *checker) firstDelivery(selected func(Job) bool) time.Duration {
	first := never
	for _, job := range c.Jobs {
		if selected(job) {
			for _, r := range c.runs[job.ID] {
				first = min(first, r.received)
			}
		}
	}
	return first
}

// strand records the missing deliveries before the run next, and checks the deadline if a kill caused them.
func (c *checker) strand(job Job, next *run, missing int, from, to time.Duration) {
	cause := Deploy
	i := slices.IndexFunc(c.Events, func(e Event) bool { return e.Kind != Deploy && e.Begin-transit <= to && from <= e.End })
	if i >= 0 {
		cause = c.Events[i].Kind
	}
	text := fmt.Sprintf("a delivery between %.3f and %.3f was not run (%s)", from.Seconds(), to.Seconds(), cause)
	for range missing {
		c.result.Findings = append(c.result.Findings, Finding{Stranded, job.ID, cause, text})
	}
	if cause != Kill {
		return
	}
	since := max(c.Events[i].Serving, min(to, from+c.AckWait)) // the lease may have begun later
	c.result.LongestAfterKill = max(c.result.LongestAfterKill, next.received-since)
	allowed := time.Duration(missing)*(c.AckWait+retryBase<<max(next.attempt-2, 0)) + slack
	deadline := since + allowed
	for _, e := range c.Events[i+1:] {
		switch {
		case e.Kind == Deploy || e.Begin > deadline:
		case e.NewLeader:
			deadline = e.Serving + allowed
		default:
			deadline += e.Serving - e.Begin
		}
	}
	if c.firstDelivery(func(j Job) bool { return j.Sent > deadline }) < next.received {
		c.result.add(Overdue, job.ID, "it returned at %.3f, was due by %.3f", next.received.Seconds(), deadline.Seconds())
	}
}
