package cron

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// set has bit n set if a field matches the value n.
type set uint64

// wildcard is set in a field that has "*" or "?" without a step.
const wildcard set = 1 << 63

func (s set) has(n int) bool { return s&(1<<n) != 0 }

// cron is a parsed cron expression.
type cron struct {
	second, minute, hour, day, month, weekday set
	zone                                      *time.Location
	// timeOfDay makes each matching local time fire once, even if the clock skips or repeats it.
	timeOfDay bool
}

// field describes one field of a cron expression.
type field struct {
	name, example string
	low, high     int
	names         string // of the values from low on
	// wraps allows high+1, which means low: 7 is Sunday.
	wraps bool
}

func (d Dialect) fields() [6]field {
	return [...]field{
		{name: "second", example: "0 or */10", high: 59},
		{name: "minute", example: "30 or */5", high: 59},
		{name: "hour", example: "8 or 9-17", high: 23},
		{name: "day of month", example: "1 or 1,15", low: 1, high: 31},
		{name: "month", example: "6 or jan-mar", low: 1, high: 12, names: "jan feb mar apr may jun jul aug sep oct nov dec"},
		{name: "day of week", example: "7 or mon-fri", high: 6, names: "sun mon tue wed thu fri sat", wraps: d == Jobs},
	}
}

// expandName returns the expression that a name such as "@daily" stands for. Other text is returned as it is.
func expandName(text string) string {
	switch text {
	case "@yearly", "@annually":
		return "0 0 0 1 1 *"
	case "@monthly":
		return "0 0 0 1 * *"
	case "@weekly":
		return "0 0 0 * * 0"
	case "@daily", "@midnight":
		return "0 0 0 * * *"
	case "@hourly":
		return "0 0 * * * *"
	}
	return text
}

func (d Dialect) parseCron(text string, zone *time.Location) (*cron, error) {
	text = expandName(text)
	if strings.HasPrefix(text, "@") {
		return nil, fmt.Errorf("%.64q is unknown: use @hourly, @daily, @weekly, @monthly, @yearly, "+
			"@every with a duration, or @at with a time", text)
	}
	words := strings.Fields(text)
	if d == Jobs && len(words) == 5 {
		words = slices.Insert(words, 0, "0")
	}
	if len(words) != 6 {
		return nil, fmt.Errorf("%.64q does not have five or six fields: use minute, hour, day of month, month and "+
			`day of week, such as "0 8 * * *", or put seconds first, such as "0 0 8 * * *"`, text)
	}
	c := &cron{zone: zone, timeOfDay: d == Jobs && !isStar(words[1]) && !isStar(words[2])}
	sets, fields := [...]*set{&c.second, &c.minute, &c.hour, &c.day, &c.month, &c.weekday}, d.fields()
	for i, f := range fields[:] {
		*sets[i] = f.parse(words[i])
		if *sets[i] == 0 && len(strings.Fields(text)) == 6 && hasYearLast(words) {
			return nil, fmt.Errorf("%.64q is read with seconds first, not with a year last as in AWS EventBridge: "+
				"remove the last field if it is a year, and write days of the week as names such as mon-fri", text)
		}
		if *sets[i] == 0 {
			return nil, fmt.Errorf("bad %s %.64q: use *, or values, rising ranges and steps from %d to %d, such as %s",
				f.name, words[i], f.low, f.limit(), f.example)
		}
	}
	return c, nil
}

// hasYearLast reports whether six fields have a ? where AWS has its day fields.
func hasYearLast(words []string) bool { return words[hourField] == "?" || words[monthField] == "?" }

func isStar(word string) bool { return word[0] == '*' || word[0] == '?' }

// limit is the highest value that may be written.
func (f field) limit() int {
	if f.wraps {
		return f.high + 1
	}
	return f.high
}

// parse reads a list that is separated by commas. It returns 0 if the list is invalid.
func (f field) parse(list string) (all set) {
	for item := range strings.FieldsFuncSeq(list, func(r rune) bool { return r == ',' }) {
		values := f.parseItem(item)
		if values == 0 {
			return 0
		}
		all |= values
	}
	return all
}

// parseItem reads "*", "?", a value or a range, each with an optional "/step". It returns 0 if the item is invalid.
func (f field) parseItem(item string) (values set) {
	span, stepText, hasStep := strings.Cut(item, "/")
	step := 1
	if hasStep {
		var err error
		step, err = strconv.Atoi(stepText)
		if err != nil || step < 1 {
			return 0
		}
	}
	fromText, toText, isRange := strings.Cut(span, "-")
	from := f.value(fromText)
	to := from
	switch {
	case fromText == "*" || fromText == "?":
		from, to = f.low, f.high
		if step == 1 {
			values = wildcard
		}
	case isRange:
		to = f.value(toText)
		if f.wraps && to == f.low && from > to { // fri-sun
			to = f.limit()
		}
	case hasStep:
		to = max(from, f.high)
	}
	if from < f.low || to > f.limit() {
		return 0
	}
	for n := from; n <= to; n += min(step, to+1) {
		values |= 1 << (n % (f.high + 1))
	}
	return values
}

// value returns the number that a word stands for, or -1.
func (f field) value(word string) int {
	if n, err := strconv.Atoi(word); err == nil && word[0] != '-' {
		return n
	}
	if i := slices.Index(strings.Fields(f.names), strings.ToLower(word)); i >= 0 {
		return f.low + i
	}
	return -1
}
