package cron

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/clients/go/duration"
)

// The positions of the fields in a cron expression that has six.
const (
	hourField    = 2
	dayField     = 3
	monthField   = 4
	weekdayField = 5
)

const week = 7

// Check rejects a valid pattern of a job queue whose author may have meant something else. It is for new input: Parse still
// reads such a pattern, so that stored schedules keep their meaning.
func Check(pattern string) error {
	pattern = strings.TrimSpace(pattern)
	if interval, ok := strings.CutPrefix(pattern, "@every "); ok {
		return duration.Check(interval)
	}
	p, _ := Jobs.Parse(pattern, nil) // an invalid pattern has no cron expression
	if p.cron == nil {
		return nil
	}
	if readings := p.cron.ambiguities(strings.Fields(expandName(pattern))); len(readings) > 0 {
		return fmt.Errorf("the pattern %.64q is ambiguous: %s", pattern, readings[0])
	}
	return nil
}

// ambiguities takes the five or six words from which c was parsed.
func (c *cron) ambiguities(words []string) (readings []string) {
	fields := Jobs.fields()
	if len(words) < len(fields) {
		words = slices.Insert(words, 0, "0")
	} else if hasYearLast(words) {
		return []string{fmt.Sprintf("six fields are read with seconds first, not with a year last as in AWS EventBridge, "+
			"so it would fire at second %s of minute %s of %s; remove the last field if it is a year, or else write * for ?",
			words[0], words[1], describeHours(words[hourField]))}
	}
	if words[dayField] == "?" && !isStar(words[weekdayField]) && strings.ContainsAny(words[weekdayField], "1234567") {
		readings = append(readings, "day of week 1 is read as Monday, not as Sunday as in Quartz and AWS EventBridge; "+
			"write names such as mon-fri")
	}
	if (c.day|c.weekday)&wildcard == 0 {
		readings = append(readings, "it would fire when either the day of month or the day of week matches, not only when "+
			"both do; use two schedules for either, or check the date in the job for both")
	}
	for i, f := range fields[:] {
		if step := openStep(words[i]); isUneven(i, step, f.high-f.low+1) {
			cycle := [...]string{"minute", "hour", "day", "month", "year", "week"}[i]
			readings = append(readings, fmt.Sprintf("a step starts again every %s, so %s is read as %s %s of every %[1]s, "+
				"not as an interval of %[5]d; list the values, or use @every with a duration",
				cycle, words[i], f.name, f.list(words[i]), step))
		}
	}
	return readings
}

func describeHours(word string) string {
	if word == "*" || word == "?" {
		return "every hour"
	}
	return "hour " + word
}

// openStep returns the step of a field such as "*/5" or "0/5", which looks like an interval. For others it returns 1.
func openStep(word string) int {
	start, text, _ := strings.Cut(word, "/")
	if step, err := strconv.Atoi(text); err == nil && !strings.ContainsAny(start, ",-") {
		return step
	}
	return 1
}

// isUneven reports whether a step in a field with count values gives other intervals than it suggests. No step divides all
// months or a week, so small steps of days pass as the usual way to say "every few days".
func isUneven(position, step, count int) bool {
	switch position {
	case dayField:
		return step >= week
	case weekdayField:
		return step > week
	}
	return count%step != 0
}

// list returns the values that a valid word matches, separated by commas.
func (f field) list(word string) string {
	var values []string
	for n, matches := f.low, f.parse(word); n <= f.high; n++ {
		if matches.has(n) {
			values = append(values, strconv.Itoa(n))
		}
	}
	return strings.Join(values, ",")
}
