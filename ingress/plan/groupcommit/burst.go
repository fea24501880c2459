package groupcommit

import "time"

const (
	// slowCommit is the duration of a commit from which a pause of minWait costs little.
	slowCommit = 16 * minWait
	// callersPerPause is how many callers return within minWait. More of them may leave longer gaps.
	callersPerPause = 3
	// steadyCommits is for how many commits no burst is awaited after one that turned out to be a steady stream.
	steadyCommits = 16
)

// burst follows the requests that arrive right after a slow commit. It ends when there is one for each operation of that
// commit, when they pause, or after maxWait. The zero value has ended.
type burst struct {
	operations int           // of the commit
	received   int           // requests since then
	grown      bool          // a request has arrived since the last call of advance
	limit      time.Duration // the burst ends by this time
	quietAt    time.Duration // the envelope is held until then, unless this is 0
	skip       int           // commits after which no burst starts
}

// start expects a burst after a commit. The caller of a single operation has nobody to share the next commit with.
func (b *burst) start(now, commit time.Duration, operations int) {
	*b = burst{skip: b.skip}
	switch {
	case b.skip > 0:
		b.skip--
	case commit >= slowCommit && operations > 1:
		b.operations = operations
		b.limit = now + maxWait
		b.grown = true
	}
}

func (b *burst) add() {
	b.received++
	b.grown = true
}

// advance brings quietAt up to date. A request after a pause continues the burst, until its limit.
func (b *burst) advance(now time.Duration) {
	if b.grown && now < b.limit {
		pause := minWait * time.Duration(max(b.operations/callersPerPause, 1))
		b.quietAt = min(now+pause, b.limit)
		b.grown = false
	}
	if b.quietAt == 0 {
		return
	}
	if b.quietAt == b.limit && now >= b.limit && 2*b.received < b.operations {
		b.skip = steadyCommits
	}
	if now >= b.quietAt || b.received >= b.operations {
		b.quietAt = 0
	}
}
