package duration

import (
	"fmt"
	"strings"
)

// Check rejects a valid duration that its author may have meant differently. It is for new input: Parse still reads such a
// duration, so that stored text keeps its meaning.
//
// The one such spelling is a number with a capital M, which is months in systemd, Grafana and Moment.js. Beside another
// unit, as in "1H30M", it can only be minutes.
func Check(text string) error {
	number, ok := strings.CutSuffix(strings.TrimSpace(text), "M")
	number = strings.TrimSpace(number)
	if !ok || strings.Trim(number, "+-.0123456789") != "" {
		return nil
	}
	if _, err := Parse(number + "m"); err == nil {
		return fmt.Errorf("the duration %.64q is ambiguous, because M could mean minutes or months; write %.64sm for "+
			"minutes, or give days such as 30d", text, number)
	}
	return nil
}

// CheckRetention is Check for how long data is kept. That needs a unit, because a bare number is usually meant as days.
func CheckRetention(text string) error {
	text = strings.TrimSpace(text)
	if strings.Trim(text, "+-.0123456789") == "" && strings.ContainsAny(text, "123456789") {
		return fmt.Errorf("%.64q has no unit; write %.64[1]sd for days, %.64[1]sh for hours, or %.64[1]ss for seconds", text)
	}
	return Check(text)
}

// CheckRate is Check for the period of a rate, such as "100/M". It accepts any text that is no rate.
func CheckRate(text string) error {
	_, period, _ := strings.Cut(text, "/")
	if strings.TrimSpace(period) == "M" {
		period = "1M"
	}
	return Check(period)
}
