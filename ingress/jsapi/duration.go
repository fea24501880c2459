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

// goSyntax spells the duration d, which was parsed from text, as time.ParseDuration reads it. Release 0.2.0 reads nothing
// else, and would use a setting's default instead when it leads during a rolling upgrade.
func goSyntax(text string, d time.Duration) string {
	if _, err := time.ParseDuration(text); err == nil {
		return text
	}
	text = strings.Replace(d.String(), "m0s", "m", 1)
	if d%time.Hour == 0 {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}

func asWritten(text string, _ time.Duration) string { return text }
