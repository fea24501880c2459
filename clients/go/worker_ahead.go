package holdfast

import (
	"time"
)

const (
	// A worker holds at most aheadFactor times its slots in jobs, and aheadBytes, that it does not run yet.
	aheadFactor = 8
	aheadBytes  = 8 << 20
	// A held job goes back after holdTrips round trips, but within these bounds.
	holdTrips        = 4
	minHold, maxHold = 20 * time.Millisecond, 250 * time.Millisecond
	// pauseTrips is how many round trips a worker does not lease ahead, after a rejected pull or a returned job.
	pauseTrips = 100

	// statusNoJobsAhead ends a pull that leases ahead, if the next job must not wait in a worker.
	statusNoJobsAhead = "404 No Messages"
)

// A lookahead lets a worker whose handlers are much shorter than a commit lease more jobs than it has slots. The server
// decides which jobs may wait, and protects their attempts. The worker's mutex guards a lookahead.
type lookahead struct {
	handler, roundTrip time.Duration // moving averages
	pausedUntil        time.Time
	held               []*Job // leased, and waiting for a slot; oldest first
}

func addToAverage(mean *time.Duration, sample time.Duration) { *mean += (sample - *mean) / 8 }

func (a *lookahead) pause() { a.pausedUntil = time.Now().Add(pauseTrips * a.roundTrip) }

// extraSlots returns how many jobs the worker leases ahead now: as many as its slots finish within half a round trip. The
// caller holds w.mu.
func (w *worker) extraSlots(now time.Time) int {
	a, slots := &w.ahead, w.slots()
	if !w.takesJobs() || now.Before(a.pausedUntil) || a.handler == 0 {
		return 0
	}
	extra := slots * int(min(a.roundTrip/2/a.handler, aheadFactor))
	if !w.budget.sawBacklog(slots+extra, now) {
		return 0
	}
	return min(extra, aheadBytes/max(w.budget.jobSize, 1))
}

// hold keeps a job until a slot is free. The caller holds w.mu.
func (w *worker) hold(job *Job) {
	a, arrived := &w.ahead, job.lease.sent
	if len(a.held) == 0 || !a.held[len(a.held)-1].lease.sent.Equal(arrived) { // one timer for each delivery
		time.AfterFunc(min(max(holdTrips*a.roundTrip, minHold), maxHold), func() { w.returnHeld(arrived) })
	}
	a.held = append(a.held, job)
}

// takeHeld gives a free slot to the oldest held job, and returns that or nil. The caller holds w.mu.
func (w *worker) takeHeld() *Job {
	if len(w.ahead.held) == 0 || w.freeSlots() <= 0 {
		return nil
	}
	job := w.ahead.held[0]
	w.ahead.held[0] = nil
	w.ahead.held = w.ahead.held[1:]
	w.running[job] = struct{}{}
	return job
}

// returnHeld gives all held jobs back to the queue, if the oldest had arrived by the given time.
func (w *worker) returnHeld(arrivedBy time.Time) {
	var late []*Job
	w.mu.Lock()
	if held := w.ahead.held; len(held) > 0 && !held[0].lease.sent.After(arrivedBy) {
		late, w.ahead.held = held, nil
		w.ahead.pause()
		w.unanswered.Add(1) // a shutdown waits for the replies below
		defer w.unanswered.Add(-1)
	}
	w.mu.Unlock()
	for _, job := range late {
		job.returnUnstarted("+SNOOZE 0s")
	}
}
