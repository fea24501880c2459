package jobs

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Limits are the limits that a job's headers set, or the declaration of its task. Zero means none.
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

// ParseLimits returns the limits among the declared options of a task.
func ParseLimits(options map[string]string) Limits {
	value := func(name string) []byte { return []byte(strings.TrimSpace(options[name])) }
	h := headers{
		attempts: value(jsapi.HdrJobMaxAttempts), timeout: value(jsapi.HdrJobTimeout), backoff: value(jsapi.HdrJobBackoff),
	}
	return h.parseLimits()
}

// Or returns l with the limits that it lacks taken from other.
func (l Limits) Or(other Limits) Limits {
	return Limits{cmp.Or(l.Attempts, other.Attempts), cmp.Or(l.Timeout, other.Timeout), cmp.Or(l.Retry, other.Retry)}
}

// AddTo returns a copy of a header block, whose limits are own, with those of l that it lacks.
func (l Limits) AddTo(header []byte, own Limits) []byte {
	const room = 128 // for the three headers
	block := jsapi.BeginHeader(make([]byte, 0, len(header)+room), header)
	if own.Attempts == 0 && l.Attempts != 0 {
		block = jsapi.AppendHeaderUint(block, jsapi.HdrJobMaxAttempts, uint64(l.Attempts))
	}
	if own.Timeout == 0 && l.Timeout != 0 {
		block = jsapi.AppendHeader(block, jsapi.HdrJobTimeout, formatDuration(l.Timeout))
	}
	if !own.Retry.Set && l.Retry.Set {
		block = jsapi.AppendHeader(block, jsapi.HdrJobBackoff, l.Retry.format())
	}
	return jsapi.EndHeader(block)
}

// Describe adds the timeout and the backoff to the info of a job whose own limits lack them.
func (l Limits) Describe(info *jsapi.JobInfo, own Limits) {
	if own.Timeout == 0 && l.Timeout != 0 {
		info.Timeout = formatDuration(l.Timeout)
	}
	if !own.Retry.Set && l.Retry.Set {
		info.Backoff = l.Retry.format()
	}
}

// format reverses parseRetry.
func (r Retry) format() string {
	if r.Max < 0 {
		return formatDuration(r.Base)
	}
	return formatDuration(r.Base) + "," + formatDuration(r.Max)
}

// formatDuration writes a duration with a single unit, which every worker can read.
func formatDuration(d time.Duration) string {
	unit, name := time.Millisecond, "ms"
	switch {
	case d >= time.Hour && d%time.Hour == 0:
		unit, name = time.Hour, "h"
	case d >= time.Minute && d%time.Minute == 0:
		unit, name = time.Minute, "m"
	case d%time.Second == 0:
		unit, name = time.Second, "s"
	}
	return strconv.FormatInt(int64(d/unit), 10) + name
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
