package groupcommit

import (
	"slices"
	"time"
)

const (
	// largeBytes is the size from which an envelope is never held. Copying and writing it takes longer than an fsync, so it
	// gains more from overlapping with the envelope before it than from sharing that fsync.
	largeBytes = 256 << 10

	// maxWait bounds the wait for callers, however long commits take.
	maxWait = 5 * time.Millisecond
	// minWait is the shortest wait that is worth its risk. An idle process cannot sleep for less.
	minWait = time.Millisecond

	// A commit whose callers return in time adds one to the score, and any other subtracts missPenalty. The leader waits
	// from waitScore on. Requests that arrive at random are in time for fewer than half of the commits, and stay far below.
	maxScore    = 12
	waitScore   = 5
	missPenalty = 3
)

// Pipeline is the planner's state when it could propose a partial envelope.
type Pipeline struct {
	// InFlight counts the envelopes that are proposed and not applied, and Unsynced those that the leader has not fsynced.
	InFlight, Unsynced int
	// Bytes is the size of the envelope.
	Bytes int
	// LeaderAcks is set if a reply in the envelope is due once the leader has fsynced it.
	LeaderAcks bool
}

// Policy belongs to one planner, and is not safe for concurrent use.
type Policy struct {
	// Acks is told what the open envelope does to jobs.
	Acks Acks

	now func() time.Duration

	commits    [8]time.Duration // the durations of the latest commits, as a ring
	nextCommit int

	replied  int           // operations that were applied since the last call of Hold
	expected int           // requests that are still expected from the callers of the last commit
	deadline time.Duration // for those requests
	score    int

	burst burst
}

// New returns a Policy that reads a monotonic clock.
func New(now func() time.Duration) *Policy { return &Policy{now: now} }

// Proposed records that the open envelope is proposed, and returns the time for Applied.
func (p *Policy) Proposed() time.Duration {
	p.Acks.proposed()
	return p.now()
}

// Applied records the commit of an envelope, the time at which it was proposed, and the number of its operations.
func (p *Policy) Applied(proposed time.Duration, operations int) {
	p.commits[p.nextCommit] = p.now() - proposed
	p.nextCommit = (p.nextCommit + 1) % len(p.commits)
	p.replied += operations
}

// Received records a publish, an ack or an API request of a client.
func (p *Policy) Received() { p.burst.add() }

// Arrived records a new operation, which may also be the server's own.
func (p *Policy) Arrived() {
	if p.expected == 0 {
		return
	}
	p.expected--
	if p.expected > 0 {
		return
	}
	if p.now() > p.deadline {
		p.recordMiss()
		return
	}
	p.score = min(p.score+1, maxScore)
}

// Hold reports whether the partial envelope stays open. The planner asks after each batch of events.
func (p *Policy) Hold(pipeline Pipeline) bool {
	now := p.now()
	p.watchCallers(now)
	p.burst.advance(now)
	p.Acks.advance(now)
	if pipeline.Bytes >= largeBytes {
		return false
	}
	if pipeline.LeaderAcks {
		return pipeline.Unsynced > 0
	}
	return pipeline.InFlight > 0 || p.waitsUntil() != 0
}

// Remaining returns for how long the leader still waits for callers. The planner must ask Hold again after that time.
func (p *Policy) Remaining() (remaining time.Duration, waiting bool) {
	until := p.waitsUntil()
	if until == 0 {
		return 0, false
	}
	return max(until-p.now(), 0), true
}

// waitsUntil returns the end of the wait for callers, or 0 if the leader does not wait.
func (p *Policy) waitsUntil() time.Duration {
	switch {
	case p.Acks.waitsUntil() != 0:
		return p.Acks.waitsUntil()
	case p.score < waitScore:
		return p.burst.quietAt
	case p.expected > 0:
		return p.deadline
	default:
		return 0
	}
}

// watchCallers ends an expectation that is overdue, and starts the next one. That starts here and not in Applied, because
// the requests in the same batch of events as a commit were sent before its replies.
func (p *Policy) watchCallers(now time.Duration) {
	if p.expected > 0 && (p.replied > 0 || now >= p.deadline) {
		p.recordMiss()
	}
	if p.replied == 0 {
		return
	}
	commit := p.typicalCommit()
	p.burst.start(now, commit, p.replied)
	p.Acks.start(now, commit)
	wait := p.allowedWait(commit)
	if wait >= minWait {
		p.expected = p.replied
		p.deadline = now + wait
	}
	p.replied = 0
}

// allowedWait returns the time in which callers must return. Waiting pays if it is shorter than the commit that it saves. To
// start waiting, they must be clearly faster: requests at a steady rate take just that long to fill an envelope again.
func (p *Policy) allowedWait(commit time.Duration) time.Duration {
	if p.score < waitScore {
		return min(commit*3/4, maxWait)
	}
	return min(commit, maxWait)
}

// typicalCommit returns the median duration of the latest commits, which a stall does not inflate.
func (p *Policy) typicalCommit() time.Duration {
	commits := p.commits
	slices.Sort(commits[:])
	return commits[len(commits)/2]
}

func (p *Policy) recordMiss() {
	p.expected = 0
	p.score = max(p.score-missPenalty, 0)
}
