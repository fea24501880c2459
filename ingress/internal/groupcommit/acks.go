package groupcommit

import "time"

// ackPenalty is what an envelope without a new job subtracts from the score, while any other adds one. Acks thus wait only
// if more than two in three envelopes store a job.
const ackPenalty = 2

// Acks decides whether an envelope that only finishes jobs waits for the next enqueue. The zero value is ready.
type Acks struct {
	stores, leases, finishes bool // what the open envelope does to jobs

	score int
	until time.Duration // such an envelope is held until then, unless this is 0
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

// start allows a wait after a commit. It is never longer than the commit that it saves.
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
