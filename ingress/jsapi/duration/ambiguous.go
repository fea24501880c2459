package duration

import (
	"fmt"
	"strings"
)

// Warning describes a valid duration that its author may have meant differently. It is empty for any other text.
//
// The one such spelling is a number with a capital M, which is months in systemd, Grafana and Moment.js. Beside another
// unit, as in "1H30M", it can only be minutes.
func Warning(text string) string {
	number, ok := strings.CutSuffix(strings.TrimSpace(text), "M")
	number = strings.TrimSpace(number)
	if !ok || strings.Trim(number, "+-.0123456789") != "" {
		return ""
	}
	if _, err := Parse(text); err != nil {
		return ""
	}
	return fmt.Sprintf("the duration %q is ambiguous: it is read as minutes, not months; write %sm for minutes, or give "+
		"days such as 30d", text, number)
}
