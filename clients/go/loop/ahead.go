package loop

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
	// aheadSuffix ends the inbox of such a pull.
	aheadSuffix = "-ahead"
)

// A lookahead lets a worker whose handlers are much shorter than a commit lease more jobs than it has slots. The server
// decides which jobs may wait, and protects their attempts. The worker's mutex guards a lookahead.
type lookahead struct {
	handler, roundTrip time.Duration // moving averages
	pausedUntil        time.Time
	held               []heldJob // oldest first
}

// A heldJob is leased, and waits for a slot.
type heldJob struct {
	lease   *Lease
	arrived time.Time
}

func addToAverage(mean *time.Duration, sample time.Duration) { *mean += (sample - *mean) / 8 }

func (a *lookahead) pause() { a.pausedUntil = time.Now().Add(pauseTrips * a.roundTrip) }

// extraSlots returns how many jobs the worker leases ahead now: as many as its slots finish within half a round trip. The
// caller holds w.mu.
func (w *Worker) extraSlots(now time.Time) int {
	a, slots := &w.ahead, w.config.Slots()
	if w.consumer.Load().Plain || w.withheld > 0 || !w.takesJobs() || now.Before(a.pausedUntil) || a.handler == 0 {
		return 0
	}
	extra := slots * int(min(a.roundTrip/2/a.handler, aheadFactor))
	if !w.budget.sawBacklog(slots+extra, now) {
		return 0
	}
	return min(extra, aheadBytes/max(w.budget.jobSize, 1))
}

// mayStartAhead reports whether a job that was leased ahead may start now. Its lease must be certain to last until its first
// renewal, which it is not after the process was frozen: others may have finished the job and its key's next ones by then.
func (w *Worker) mayStartAhead(l *Lease) bool {
	if w.countWithheld() > 0 {
		return false
	}
	w.mu.Lock()
	renewed := l.renewed
	w.mu.Unlock()
	return elapsed(renewed, time.Now()) < w.consumer.Load().AckWait/2
}

// limitHold starts the timer that returns the jobs that have just arrived, unless they have started by then. The caller
// holds w.mu.
func (w *Worker) limitHold(arrived time.Time) {
	time.AfterFunc(min(max(holdTrips*w.ahead.roundTrip, minHold), maxHold), func() { w.returnHeld(arrived) })
}

// takeHeld gives a free slot to the oldest held job, and returns that or nil. The caller holds w.mu.
func (w *Worker) takeHeld() *Lease {
	if len(w.ahead.held) == 0 || w.freeSlots() <= 0 {
		return nil
	}
	l := w.ahead.held[0].lease
	w.ahead.held[0].lease = nil
	w.ahead.held = w.ahead.held[1:]
	w.running[l] = struct{}{}
	return l
}

// returnHeld gives all held jobs back to the queue, if the oldest had arrived by the given time.
func (w *Worker) returnHeld(arrivedBy time.Time) {
	var late []heldJob
	w.mu.Lock()
	if held := w.ahead.held; len(held) > 0 && !held[0].arrived.After(arrivedBy) {
		late, w.ahead.held = held, nil
		w.ahead.pause()
		w.unanswered.Add(1) // a shutdown waits for the replies below
		defer w.unanswered.Add(-1)
	}
	w.mu.Unlock()
	for _, job := range late {
		job.lease.ReturnUnstarted(0)
	}
}
