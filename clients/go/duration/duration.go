package duration

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// maxSpelledOut is the longest text that Compact rewrites, in bytes. The text of a nak may be a whole stack trace.
const maxSpelledOut = 64

var (
	// longUnit matches a space, or a unit that is spelled out. Its groups are the first letters.
	longUnit = regexp.MustCompile(` |(s)ec(?:ond)?s?|(m)in(?:ute)?s?|(h)ours?|(d)ays?`)
	// twoNumbers matches numbers that would become one without their spaces.
	twoNumbers = regexp.MustCompile(`[\d.] +[\d.]`)
)

// Compact returns a valid duration without spaces or long units, which is text itself if it has none.
func Compact(text string) string {
	if len(text) > maxSpelledOut {
		return text
	}
	if _, err := time.ParseDuration(text); err == nil || twoNumbers.MatchString(text) {
		return text
	}
	text = longUnit.ReplaceAllString(strings.ToLower(text), "$1$2$3$4")
	if _, err := strconv.ParseFloat(text, 64); err == nil {
		return text + "s"
	}
	return text
}

// Parse reads a duration. It does not allocate for one that time.ParseDuration reads.
func Parse(text string) (time.Duration, error) {
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	days, rest, hasDays := strings.Cut(Compact(text), "d")
	if !hasDays {
		days, rest = "0", days
	}
	hours, err := time.ParseDuration(days + "h")
	var more time.Duration
	if err == nil && (rest != "" || !hasDays) {
		more, err = time.ParseDuration(rest)
	}
	signAfterDays := hasDays && strings.ContainsAny(rest, "+-")
	if err != nil || strings.Trim(days, "+-.0123456789") != "" || signAfterDays ||
		hours.Abs() > (math.MaxInt64-more.Abs())/24 {
		return 0, fmt.Errorf("invalid duration %q", text)
	}
	if days[0] == '-' {
		more = -more
	}
	return 24*hours + more, nil
}
