package jsapi

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/duration"
)

// ParseDuration reads the durations of job queues and of the command line. It is time.ParseDuration with a leading number of
// days of 24 hours ("1d12h"), units that are spelled out ("5min", "2 hours"), and seconds for a number alone. The durations
// that JetStream defines, such as Nats-TTL, keep its syntax.
func ParseDuration(text string) (time.Duration, error) { return duration.Parse(text) }

// DurationHeaders returns the publish headers of a job whose values are durations.
func DurationHeaders() []string {
	return []string{HdrJobDelay, HdrJobMaxDelay, HdrJobTimeout, HdrJobBackoff}
}

// CheckDurationHeader applies duration.Check to a header of a new job. It accepts any header that has no duration.
func CheckDurationHeader(name, value string) error {
	if !slices.ContainsFunc(DurationHeaders(), func(known string) bool { return strings.EqualFold(known, name) }) {
		return nil
	}
	first, second, _ := strings.Cut(value, ",")
	if err := cmp.Or(duration.Check(first), duration.Check(second)); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

// HdrKeepMeaning with the value "true" marks a publish whose headers were stored elsewhere, such as in an outbox row. Its
// ambiguous durations and patterns are accepted, because their author cannot correct them any more.
const HdrKeepMeaning = "X-Holdfast-Keep-Meaning"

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
