package jobs

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// A delivery can be lost before it reaches its worker, in an election or on a connection that breaks. A named worker renews
// every job that it has. So if it stays in contact without ever renewing a job, that job has not started, and is retried
// without using an attempt. An idle worker sends nothing, so a probe ends its pulls to make it pull again, and prolongs the
// lease meanwhile.

const (
	probePause = 250 * time.Millisecond
	// After an election, a worker gets maxProbes to pull again.
	maxProbes = 12

	// maxSilence is the longest time between two pulls of an idle worker, with a margin.
	maxSilence = 15 * time.Second
	// answerTime is how long a worker that has been silent gets to answer a probe.
	answerTime = time.Second
	// renewalTime is the longest time between two renewals of a worker, with a margin. A worker that has reconnected must
	// stay in contact for that long after the lease's end, because its first renewal may be on its way.
	renewalTime = 6 * time.Second
	// maxUndelivered bounds the deliveries that a job may lose on connections. Its delivery may be what breaks them.
	maxUndelivered = 3
)

// handleLostDelivery handles an expired lease whose job may never have reached its worker, and reports whether it did.
func (s *Scheduler) handleLostDelivery(l *lease) bool {
	if l.renewed || !l.holder.named() {
		return false
	}
	return s.retryIfNeverRenewed(l) || s.handleLossInElection(l) || s.handleLossOnConnection(l)
}

// handleLossInElection handles a delivery that may never have left an earlier leader.
func (s *Scheduler) handleLossInElection(l *lease) bool {
	h := l.holder
	madeBeforeFailover := l.loaded && l.graces > 0
	switch {
	case !madeBeforeFailover || h.firstHeard == 0:
		return false
	case h.lastHeard-h.firstHeard >= s.roster.trialWindow/2: // it would have renewed the job by now
		s.retryUndelivered(l)
	case l.probes == maxProbes:
		return false
	default:
		l.probes++
		s.probeWorker(l)
	}
	return true
}

// handleLossOnConnection handles a delivery whose worker has been in contact since it was sent.
func (s *Scheduler) handleLossOnConnection(l *lease) bool {
	h, now := l.holder, s.policy.clock
	silence := now - h.lastHeard
	if l.probedSince == 0 {
		mayBeAlive := h.lastHeard > l.start && silence <= int64(maxSilence)
		if !mayBeAlive || l.undelivered >= maxUndelivered {
			return false
		}
		l.probedSince = now
	}
	missedRenewals := silence > min(s.roster.trialWindow/2, int64(renewalTime)) // a busy worker has no pull to end
	switch {
	case h.lastHeard-l.probedSince >= int64(renewalTime):
		l.undelivered++
		s.retryUndelivered(l)
	case missedRenewals && now-l.probedSince >= int64(answerTime):
		return false
	default:
		s.probeWorker(l)
	}
	return true
}

// retryUndelivered ends a lease, and makes its job ready without using an attempt.
func (s *Scheduler) retryUndelivered(l *lease) {
	e := l.entry
	e.unstarted = l.first
	if s.endAttempt(l) {
		s.index.refundAttempt(&e)
		s.index.resume(e, s.policy.clock)
		s.index.offerKey(e.key)
	}
}

func (s *Scheduler) probeWorker(l *lease) {
	s.roster.pulls.Expire(l.holder.id, s.policy.clock)
	l.end = jsapi.After(s.policy.clock, int64(probePause))
	s.leases.expiries.fix(l.heapIndex)
	s.leases.putRow(l)
}
