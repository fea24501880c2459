package cron

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/duration"
)

// Never is the time of a firing beyond the range of the clock.
const Never = math.MaxInt64 - 1

// Dialect selects the syntax of patterns and what they do when the clock changes. See the package comment.
type Dialect uint8

// The dialects of plain streams and of job queues.
const (
	JetStream Dialect = iota
	Jobs
)

// Pattern is a parsed Nats-Schedule header. It has one of its fields set.
type Pattern struct {
	at    time.Time
	every time.Duration
	cron  *cron
}

// Parse reads a pattern. zone is nil unless the schedule names one.
func (d Dialect) Parse(text string, zone *time.Location) (Pattern, error) {
	var p Pattern
	var err error
	if at, ok := strings.CutPrefix(text, "@at "); ok {
		p.at, err = time.Parse(time.RFC3339, at)
		if err != nil {
			err = fmt.Errorf("bad time %.64q: use RFC 3339, such as @at 2030-01-31T08:00:00Z", at)
		}
	} else if every, ok := strings.CutPrefix(text, "@every "); ok {
		p.every, err = d.parseInterval(every)
	} else {
		p.cron, err = d.parseCron(text, cmp.Or(zone, time.UTC))
	}
	if err == nil && p.cron == nil && zone != nil {
		err = errors.New("@at and @every take no time zone: remove Nats-Schedule-Time-Zone, or use a cron pattern")
	}
	return p, err
}

func (d Dialect) parseInterval(text string) (time.Duration, error) {
	parse := time.ParseDuration
	if d == Jobs {
		parse = duration.Parse
	}
	if every, err := parse(text); err == nil && every >= time.Second {
		return every, nil
	}
	return 0, fmt.Errorf("bad interval %.64q: use at least 1s, such as @every 30s or @every 1d", text)
}

// Interval returns the duration of @every, or 0 for other patterns.
func (p Pattern) Interval() time.Duration { return p.every }

// IsCron reports whether the pattern is a cron expression or one of its names, such as @daily.
func (p Pattern) IsCron() bool { return p.cron != nil }

// At returns the wall time of @at, or 0 for any other pattern.
func (p Pattern) At() int64 { return nanos(p.at) }

// Wait returns the interval of @every or the time from now until @at. It is 0 for a cron expression.
func (p Pattern) Wait(now int64) time.Duration {
	if p.every == 0 && p.cron == nil {
		return time.Duration(p.First(now) - now)
	}
	return p.every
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
		return nanos(p.cron.next(t))
	}
	return 0
}

// nanos is UnixNano limited to the range from 0 to Never.
func nanos(t time.Time) int64 { return min(max(int64(t.Sub(time.Unix(0, 0))), 0), Never) }
