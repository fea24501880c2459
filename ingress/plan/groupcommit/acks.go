package groupcommit

import "time"

// ackPenalty is subtracted from the score for each envelope that stores no job. An envelope that stores a job adds one. Acks
// thus wait only if more than two in three envelopes store a job.
const ackPenalty = 2

// Acks lets workers' acks share the fsync of the next enqueue. Under steady traffic, an envelope that only finishes jobs
// waits up to 2 ms after the previous commit. An envelope that stores a job or delivers a job never waits for this reason.
//
// For example, commits take 2 ms, an ack arrives just after a commit, and an enqueue arrives 0.5 ms later. Without the wait,
// the enqueue would queue behind the ack's commit, and take 3.5 ms. With the wait, both share a commit, and the enqueue
// takes 2 ms.
//
// The zero value is ready.
type Acks struct {
	stores, leases, finishes bool // what the open envelope does to jobs

	score int
	until time.Duration // an envelope with only acks is held until this time; 0 means no wait
}

// JobStored records that the open envelope stores a job.
func (a *Acks) JobStored() { a.stores = true }

// JobLeased records that the commit of the open envelope sends a job to a worker.
func (a *Acks) JobLeased() { a.leases = true }

// JobFinished records that the open envelope has a worker's ack.
func (a *Acks) JobFinished() { a.finishes = true }

func (a *Acks) proposed() {
	if a.stores {
		*a = Acks{score: min(a.score+1, maxScore)}
	} else {
		*a = Acks{score: max(a.score-ackPenalty, 0)}
	}
}

// start lets acks wait after a commit. The wait is never longer than a commit, which is the most that waiting can save.
func (a *Acks) start(now, commit time.Duration) {
	if a.score >= waitScore && commit >= minWait {
		a.until = now + min(commit, 2*minWait)
	}
}

func (a *Acks) advance(now time.Duration) {
	if now >= a.until {
		a.until = 0
	}
}

func (a *Acks) waitsUntil() time.Duration {
	if a.stores || a.leases || !a.finishes {
		return 0
	}
	return a.until
}
