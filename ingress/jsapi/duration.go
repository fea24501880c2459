package jsapi

import (
	"fmt"
	"math"
	"strings"
	"time"
)

// ParseDuration is time.ParseDuration with one more unit: a leading number of days of 24 hours, as in "2d", "1.5d" or
// "1d12h". It reads the durations of job queues. Those that JetStream defines, such as Nats-TTL, have no days.
func ParseDuration(text string) (time.Duration, error) {
	days, rest, hasDays := strings.Cut(text, "d")
	if !hasDays {
		return time.ParseDuration(text)
	}
	hours, err := time.ParseDuration(days + "h")
	var more time.Duration
	if err == nil && rest != "" {
		more, err = time.ParseDuration(rest)
	}
	if err != nil || strings.Trim(days, "+-.0123456789") != "" || strings.ContainsAny(rest, "+-") ||
		hours.Abs() > (math.MaxInt64-more)/24 {
		return 0, fmt.Errorf("invalid duration %q", text)
	}
	if days[0] == '-' {
		more = -more
	}
	return 24*hours + more, nil
}

// parsePeriod reads the period of a rate, where a unit alone means one of it.
func parsePeriod(text string) (time.Duration, bool) {
	if len(text) == 1 {
		text = "1" + text
	}
	return parseSpan(text, time.Second, maxRatePeriod)
}

// normalizeDurations rewrites the valid durations in a job consumer's metadata to Go's syntax, if they are not in it.
// Release 0.2.0 reads no other, and would use the default instead when it leads during a rolling upgrade.
func normalizeDurations(metadata map[string]string) {
	for _, key := range []string{MetaRetryBase, MetaRetryMax} {
		if value := metadata[key]; strings.Contains(value, "d") {
			d, _ := ParseDuration(value)
			metadata[key] = shortDuration(d)
		}
	}
	if count, period, ok := strings.Cut(metadata[MetaRate], "/"); ok {
		if _, err := time.ParseDuration(period); err != nil {
			d, _ := parsePeriod(period)
			metadata[MetaRate] = count + "/" + shortDuration(d)
		}
	}
}

// shortDuration is d.String without trailing units that are zero.
func shortDuration(d time.Duration) string {
	text := strings.Replace(d.String(), "m0s", "m", 1)
	if d%time.Hour == 0 {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}
