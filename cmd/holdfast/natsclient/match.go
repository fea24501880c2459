package natsclient

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/duration"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Value is the text of a flag that selects jobs. It cannot be empty, so that an unset shell variable selects nothing
// rather than everything.
type Value string

// UnmarshalText implements encoding.TextUnmarshaler.
func (v *Value) UnmarshalText(text []byte) error {
	if strings.Trim(string(text), " \t\r\n\"'") == "" {
		return errors.New("is empty; give a value, or leave the flag out")
	}
	*v = Value(text)
	return nil
}

// Moment is a time on the command line: an RFC 3339 time, or a duration that counts back from now.
type Moment struct {
	at  time.Time
	ago time.Duration
	set bool
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (m *Moment) UnmarshalText(text []byte) (err error) {
	*m = Moment{set: true}
	m.at, err = ParseTime(string(text))
	if err == nil || errors.Is(err, errNoZone) {
		return err
	}
	m.ago, err = jsapi.ParseDuration(string(text))
	if err != nil || m.ago < 0 {
		return fmt.Errorf("%.64q is not a time; give an age such as 90m or 2d, or a time such as 2026-03-01T08:00:00Z", text)
	}
	return duration.Check(string(text))
}

func (m *Moment) absoluteTime(now time.Time) time.Time {
	if m.at.IsZero() {
		return now.Add(-m.ago)
	}
	return m.at
}

// Validate is called by the parser.
func (m *Match) Validate() error {
	reasons := jsapi.JobReasons()
	if m.Reason != "" && !slices.Contains(reasons, string(m.Reason)) {
		return fmt.Errorf("--reason: %.64q is unknown; give one of %s, or search the worker's text with --error",
			m.Reason, strings.Join(reasons, ", "))
	}
	return nil
}

// Selects reports whether a job meets every condition. now is the server's time.
func (m *Match) Selects(job *jsapi.JobInfo, now time.Time) bool {
	is := func(want Value, values ...string) bool { return want == "" || slices.Contains(values, string(want)) }
	last, at := LastError(job), cmp.Or(job.Ended, job.Published)
	return is(m.Tenant, job.Tenant) && is(m.Key, job.Key) && is(m.ID, job.ID, job.MsgID) &&
		job.Labels.Match(jsapi.Labels(m.Labels)) &&
		is(m.Reason, cmp.Or(job.Reason, last.Reason)) &&
		strings.Contains(strings.ToLower(last.Text), strings.ToLower(string(m.Error))) &&
		!m.TooOld(at, now) && (!m.Until.set || at.Before(m.Until.absoluteTime(now)))
}

// TooOld reports whether a time is before --since, so that a scan from the newest message can stop.
func (m *Match) TooOld(at, now time.Time) bool {
	return m.Since.set && at.Before(m.Since.absoluteTime(now))
}

// LastError returns the last failed attempt of a job, or the zero value.
func LastError(job *jsapi.JobInfo) (last jsapi.JobError) {
	if n := len(job.Errors); n > 0 {
		last = job.Errors[n-1]
	}
	return last
}
