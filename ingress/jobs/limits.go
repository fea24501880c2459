package jobs

import (
	"fmt"
	"strconv"
	"strings"
	"time"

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

func (r Rules) checkRetry(h *headers) string {
	switch {
	case h.backoff == nil:
	case !h.parseLimits().Retry.Set:
		return fmt.Sprintf("invalid %s %.64q: use %s, such as 10s,1h", jsapi.HdrJobBackoff, h.backoff,
			jsapi.JobHeaderAccepts(jsapi.HdrJobBackoff))
	}
	return ""
}

// parseLimits returns the limits that are valid.
func (h *headers) parseLimits() (l Limits) {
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
	l := h.parseLimits()
	switch {
	case h.attempts != nil && l.Attempts == 0:
		return fmt.Sprintf("invalid %s %.64q: use %s", name, h.attempts, jsapi.JobHeaderAccepts(name))
	case h.timeout != nil && l.Timeout == 0:
		return fmt.Sprintf("invalid %s %.64q: use %s, such as 90s", jsapi.HdrJobTimeout, h.timeout,
			jsapi.JobHeaderAccepts(jsapi.HdrJobTimeout))
	}
	return ""
}

// TimedOut reports whether a delivery holds a lease whose timeout has passed. The attempt has then failed, unless an ack
// comes: the owner tells the worker to stop, and passes any other final reply to Nak.
func (s *Scheduler) TimedOut(seq, consumerSeq uint64, now int64) bool {
	l := s.leaseOf(seq, consumerSeq, now)
	return l != nil && l.timeoutAt() <= s.policy.clock
}
