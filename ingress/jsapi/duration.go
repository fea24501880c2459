package jsapi

import (
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi/duration"
)

// ParseDuration reads the durations of job queues and of the command line. It is time.ParseDuration with a leading number of
// days of 24 hours ("1d12h"), units that are spelled out ("5min", "2 hours"), and seconds for a number alone. The durations
// that JetStream defines, such as Nats-TTL, keep its syntax.
func ParseDuration(text string) (time.Duration, error) { return duration.Parse(text) }

// DurationWarning explains how ParseDuration reads an ambiguous spelling, such as "3M" for minutes. It is empty for other
// text.
func DurationWarning(text string) string { return duration.Warning(text) }

// goSyntax spells the duration d, which was parsed from text, as time.ParseDuration reads it. Stored settings have that
// spelling, so clients can compare them.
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

// compactSyntax spells a duration without spaces or long units.
func compactSyntax(text string, _ time.Duration) string { return duration.Compact(text) }
