package holdfast

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A firingFunc returns the first firing of a test client's schedule after a time, or the zero time if there is none.
type firingFunc func(after time.Time) time.Time

func parsePattern(text, zone string) (firingFunc, error) {
	switch kind, value, _ := strings.Cut(text, " "); {
	case kind != "@at" && kind != "@every":
		return parseCron(text, zone)
	case zone != "":
		return nil, rejectedf("@at and @every take no time zone: remove it, or use a cron pattern")
	case kind == "@at":
		at, err := time.Parse(time.RFC3339, value)
		if err != nil {
			return nil, rejectedf("bad time %.64q: use RFC 3339, such as @at 2030-01-31T08:00:00Z", value)
		}
		return func(after time.Time) time.Time {
			if at.After(after) {
				return at
			}
			return time.Time{}
		}, nil
	case isAmbiguous(value):
		return nil, rejectedf("the duration %.64q is ambiguous: write m for minutes, or give days such as 30d", value)
	case parseDuration(value) < time.Second:
		return nil, rejectedf("bad interval %.64q: use at least 1s, such as @every 30s or @every 1d", value)
	default:
		return func(after time.Time) time.Time { return after.Add(parseDuration(value)) }, nil
	}
}

// A cron is a parsed cron pattern. Each array is true at the values that match.
type cron struct {
	seconds, minutes, hours, days, months, weekdays [60]bool
	zone                                            *time.Location
}

func parseCron(text, zone string) (firingFunc, error) {
	named := map[string]string{
		"@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *", "@monthly": "0 0 1 * *", "@weekly": "0 0 * * 0",
		"@daily": "0 0 * * *", "@midnight": "0 0 * * *", "@hourly": "0 * * * *",
	}
	words := strings.Fields(cmp.Or(named[text], text))
	maybeYear := len(words) == 6 && (words[2] == "?" || words[4] == "?")
	if len(words) == 5 {
		words = slices.Insert(words, 0, "0")
	} else if len(words) != 6 {
		return nil, rejectedf(`%.64q does not have five or six fields: use a pattern such as "0 8 * * *"`, text)
	}
	location, err := time.LoadLocation(zone)
	if err != nil || zone == "Local" {
		return nil, rejectedf("unknown time zone %.64q: use an IANA name such as Europe/Berlin, or import time/tzdata", zone)
	}
	c := &cron{zone: location}
	for i, f := range []cronField{
		{&c.seconds, "second", 0, 59, 59, ""},
		{&c.minutes, "minute", 0, 59, 59, ""},
		{&c.hours, "hour", 0, 23, 23, ""},
		{&c.days, "day of month", 1, 31, 31, ""},
		{&c.months, "month", 1, 12, 12, "jan feb mar apr may jun jul aug sep oct nov dec"},
		{&c.weekdays, "day of week", 0, 6, 7, "sun mon tue wed thu fri sat"},
	} {
		for _, item := range splitNames(strings.ToLower(words[i])) {
			if !f.add(item) {
				return nil, rejectedf("bad %s %.64q: use *, or values, rising ranges and steps from %d to %d",
					f.name, words[i], f.low, f.limit)
			}
		}
	}
	if problem := findAmbiguity(words, maybeYear); problem != "" {
		return nil, rejectedf("the pattern %.64q is ambiguous: %s", text, problem)
	}
	return c.next, nil
}

// findAmbiguity returns why the server rejects six valid fields, or "".
func findAmbiguity(words []string, maybeYear bool) string {
	wildcards := []string{"*", "?", "*/1"}
	switch day, weekday := words[3], words[5]; {
	case maybeYear:
		return "it may end with a year; remove that, or write * for ?"
	case day == "?" && !strings.ContainsAny(weekday[:1], "*?") && strings.ContainsAny(weekday, "1234567"):
		return "day of week 1 could be Monday or Sunday; write names such as mon-fri"
	case !slices.Contains(wildcards, day) && !slices.Contains(wildcards, weekday):
		return "either the day of month or the day of week would match; use two schedules"
	}
	for i, word := range words {
		start, text, _ := strings.Cut(word, "/")
		step, err := strconv.Atoi(text)
		if err != nil || strings.ContainsAny(start, ",-") {
			continue
		}
		if even := [...]bool{60%step == 0, 60%step == 0, 24%step == 0, step < 7, 12%step == 0, step <= 7}; !even[i] {
			return word + " gives no even interval; list the values, or use @every with a duration"
		}
	}
	return ""
}

// next returns the first firing after a time, or the zero time if there is none within five years. It skips whole days,
// hours and minutes that cannot match.
func (c *cron) next(after time.Time) time.Time {
	_, offset := after.In(c.zone).Zone()
	local := after.UTC().Add(time.Duration(offset+1) * time.Second).Truncate(time.Second) // the zone's clock, as UTC
	for local.Year() <= after.Year()+5 {
		day := c.days[local.Day()]
		weekday := c.weekdays[local.Weekday()]
		unit := time.Second
		switch hour, minute, second := local.Clock(); {
		case !c.months[local.Month()], !day, !weekday:
			unit = 24 * time.Hour
		case !c.hours[hour]:
			unit = time.Hour
		case !c.minutes[minute]:
			unit = time.Minute
		case c.seconds[second]:
			if at := time.Date(local.Year(), local.Month(), local.Day(), hour, minute, second, 0, c.zone); at.After(after) {
				return at
			}
		}
		local = local.Truncate(unit).Add(unit)
	}
	return time.Time{}
}

type cronField struct {
	values           *[60]bool
	name             string
	low, high, limit int    // limit exceeds high because Sunday is 0 or 7
	names            string // of the values from low on
}

var cronItem = regexp.MustCompile(`^(?:[*?]|(\w+)(?:-(\w+))?)(?:/(0*[1-9]\d{0,8}))?$`)

// add reads one item of a list, and reports whether it is valid.
func (f cronField) add(item string) bool {
	match := cronItem.FindStringSubmatch(item)
	if match == nil {
		return false
	}
	first := match[1]
	last := match[2]
	step := match[3]
	if step == "" {
		last = cmp.Or(last, first)
	}
	from := f.parseValue(first, f.low)
	to := f.parseValue(last, max(from, f.high))
	if f.limit > f.high && to == 0 && from > 0 {
		to = f.limit
	}
	if from < f.low || to < from || to > f.limit {
		return false
	}
	for n := from; n <= to; n += f.parseValue(step, 1) {
		f.values[n%(f.high+1)] = true
	}
	return true
}

// parseValue returns the number that a word stands for. For an unknown name, that is less than f.low.
func (f cronField) parseValue(word string, ifEmpty int) int {
	if n, err := strconv.Atoi(cmp.Or(word, strconv.Itoa(ifEmpty))); err == nil {
		return n
	}
	return f.low + slices.Index(strings.Fields(f.names), word)
}
