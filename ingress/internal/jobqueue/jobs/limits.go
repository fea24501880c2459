package jobs

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/internal/feature"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Limits are the limits that a job's headers set. Zero means none.
type Limits struct {
	// Attempts replaces Config.MaxDeliver.
	Attempts int
	// Timeout bounds each attempt.
	Timeout time.Duration
	// Retry replaces Config.RetryBase and Config.RetryMax.
	Retry Retry
}

// Retry is the backoff of one job.
type Retry struct {
	Set bool
	// Max is negative if the job sets only its Base.
	Base, Max time.Duration
}

// parseRetry reads the value of jsapi.HdrJobBackoff. It returns the zero Retry for an invalid one.
func parseRetry(value string) Retry {
	first, second, both := strings.Cut(value, ",")
	base, baseOK := ParseDelay(first)
	longest, longestOK := ParseDelay(strings.TrimLeft(second, " "))
	switch {
	case baseOK && !both:
		return Retry{Set: true, Base: base, Max: -1}
	case baseOK && longestOK && longest >= base:
		return Retry{Set: true, Base: base, Max: longest}
	}
	return Retry{}
}

// retryRange returns the longest wait of a job after its first failure, and after any.
func (p *policy) retryRange(l Limits) (base, longest time.Duration) {
	switch r := l.Retry; {
	case !r.Set:
		return p.cfg.RetryBase, p.cfg.RetryMax
	case r.Max < 0:
		return r.Base, max(r.Base, p.cfg.RetryMax)
	default:
		return r.Base, r.Max
	}
}

func (r Rules) checkRetry(h *headers) string {
	switch {
	case h.backoff == nil:
	case !h.limits().Retry.Set:
		return fmt.Sprintf("invalid %s %.64q: use %s, such as 10s,1h", jsapi.HdrJobBackoff, h.backoff,
			jsapi.JobHeaderAccepts(jsapi.HdrJobBackoff))
	case r.RequireLevel != nil:
		if err := r.RequireLevel(feature.JobBackoff, jsapi.HdrJobBackoff); err != nil {
			return err.Description
		}
	}
	return ""
}

// limits returns the limits that are valid.
func (h *headers) limits() (l Limits) {
	if h.attempts != nil {
		if n, err := strconv.ParseUint(string(h.attempts), 10, 31); err == nil && n <= jsapi.MaxJobAttempts {
			l.Attempts = int(n)
		}
	}
	if h.timeout != nil {
		if d, ok := ParseDelay(string(h.timeout)); ok && d >= jsapi.MinJobTimeout {
			l.Timeout = d
		}
	}
	if h.backoff != nil {
		l.Retry = parseRetry(string(h.backoff))
	}
	return l
}

func (r Rules) checkLimits(h *headers) string {
	name := jsapi.HdrJobMaxAttempts
	switch l := h.limits(); {
	case h.attempts != nil && l.Attempts == 0:
		return fmt.Sprintf("invalid %s %.64q: use %s", name, h.attempts, jsapi.JobHeaderAccepts(name))
	case h.timeout != nil && l.Timeout == 0:
		return fmt.Sprintf("invalid %s %.64q: use %s, such as 90s", jsapi.HdrJobTimeout, h.timeout,
			jsapi.JobHeaderAccepts(jsapi.HdrJobTimeout))
	case l.Attempts == 0 && l.Timeout == 0 || r.RequireLevel == nil:
		return ""
	case l.Attempts == 0:
		name = jsapi.HdrJobTimeout
	}
	if err := r.RequireLevel(jsapi.JobControlLevel, name); err != nil {
		return err.Description
	}
	return ""
}

// maxAttempts returns the number of deliveries at which a failure kills a job, or 0 for no limit.
func (p *policy) maxAttempts(l Limits) int { return cmp.Or(l.Attempts, max(p.cfg.MaxDeliver, 0)) }

// minStopTime is the least time that a worker which renews its lease gets to stop a job after its timeout. "holdfast work"
// kills a process after 10 s.
const minStopTime = 15 * time.Second

// latestEnd returns the time beyond which a lease cannot be extended. It outlasts the timeout, so that neither the retry
// nor the next job of the key runs beside a job that is still stopping.
func (p *policy) latestEnd(l *lease) int64 {
	return jsapi.After(l.deadline(), int64(max(p.cfg.AckWait, minStopTime)))
}

// TimedOut reports whether a delivery holds a lease whose timeout has passed. The attempt has then failed, unless an ack
// comes: the owner tells the worker to stop, and passes any other final reply to Nak.
func (s *Scheduler) TimedOut(seq, consumerSeq uint64, now int64) bool {
	l := s.leaseOf(seq, consumerSeq, now)
	return l != nil && l.deadline() <= s.policy.clock
}

// deadline returns when the attempt times out.
func (l *lease) deadline() int64 {
	if l.limits.Timeout == 0 {
		return Never
	}
	return jsapi.After(l.start+l.skipped, int64(l.limits.Timeout))
}

// overran reports whether a lease was renewed after its timeout. Its attempt has then failed, whatever became of its worker.
func (l *lease) overran(ackWait time.Duration) bool {
	return l.renewed && l.graces == 0 && l.end >= jsapi.After(l.deadline(), int64(ackWait))
}

// expiry returns the reason of the failure when the lease expires. A named worker renews its leases, so without a renewal
// after the timeout, it was lost before that.
func (l *lease) expiry(ackWait time.Duration) Reason {
	if l.overran(ackWait) || !l.holder.named() && l.end >= l.deadline() {
		return ReasonTimeout
	}
	return ReasonAckWait
}
