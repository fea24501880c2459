package schedule

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// maxPattern bounds the cost of parsing, which every firing repeats. Listing all values of all fields takes 600 bytes.
const maxPattern = 1024

// never is the time of a firing beyond the range of the clock.
const never = math.MaxInt64 - 1

// Pattern is a parsed Nats-Schedule header. It has one of its fields set.
type Pattern struct {
	at    time.Time
	every time.Duration
	cron  *cron.SpecSchedule
}

// Parse reads a pattern. zone is the result of Zone.
func Parse(text string, zone *time.Location) (Pattern, *jsapi.Error) {
	var p Pattern
	var err error
	valid := zone == nil
	if len(text) > maxPattern {
		return p, jsapi.WithText(jsapi.CodeMessageSchedulesPatternInvalid,
			fmt.Sprintf("message schedules pattern is invalid: it is longer than %d bytes", maxPattern))
	}
	if at, ok := strings.CutPrefix(text, "@at "); ok {
		p.at, err = time.Parse(time.RFC3339, at)
	} else if every, ok := strings.CutPrefix(text, "@every "); ok {
		p.every, err = time.ParseDuration(every)
		valid = valid && p.every >= time.Second
	} else {
		p.cron, valid = parseCron(text, zone)
	}
	if err != nil || !valid {
		return p, jsapi.NewError(jsapi.CodeMessageSchedulesPatternInvalid)
	}
	return p, nil
}

func parseCron(text string, zone *time.Location) (*cron.SpecSchedule, bool) {
	if strings.Contains(text, "=") { // the library's TZ= prefix, which JetStream does not have
		return nil, false
	}
	parsed, err := cron.NewParser(
		cron.Second | cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow | cron.Descriptor).Parse(text)
	spec, ok := parsed.(*cron.SpecSchedule)
	if err != nil || !ok {
		return nil, false
	}
	if spec.Location = zone; zone == nil {
		spec.Location = time.UTC
	}
	// A field of commas alone matches nothing, and the library would try each second of five years to find that out.
	return spec, min(spec.Second, spec.Minute, spec.Hour, spec.Dom, spec.Month, spec.Dow) != 0
}

// First returns the first firing of a schedule that was stored at the given time, or 0 if it has none within five
// years and is a cron expression.
func (p Pattern) First(stored int64) int64 {
	if p.every == 0 && p.cron == nil {
		return max(nanos(p.at), stored)
	}
	return p.after(time.Unix(0, stored))
}

// Next returns the firing that follows the one due at the given time, or 0 if there is none. If that has passed too,
// the schedule continues from now, so firings that were missed are made up for by a single one.
func (p Pattern) Next(due, now int64) int64 {
	next := p.after(time.Unix(0, due))
	if next != 0 && next < now {
		return p.after(time.Unix(0, now).Round(time.Second))
	}
	return next
}

func (p Pattern) after(t time.Time) int64 {
	switch {
	case p.every > 0:
		return nanos(t.Round(time.Second).Add(p.every))
	case p.cron != nil:
		return nanos(p.cron.Next(t))
	}
	return 0
}

// nanos is UnixNano limited to the range from 0 to never.
func nanos(t time.Time) int64 { return min(max(int64(t.Sub(time.Unix(0, 0))), 0), never) }
