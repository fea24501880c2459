package errortext

import (
	"regexp"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

var (
	// stackStart finds a stack of Python, Go, JavaScript or Java. In a dead letter, spaces have replaced the line breaks.
	stackStart = regexp.MustCompile(
		`(\+ Exception Group )?Traceback \(most recent call last\):|\sgoroutine \d+ \[|\s\s+at \S`)
	// typedError begins with the type of an exception, and lastException ends a traceback.
	typedError    = regexp.MustCompile(`^[\w.]+:`)
	lastException = regexp.MustCompile(`(?s:.*)\s([\w.]*(?:Error|Exception): .*)`)
)

// Summary returns the first line of an error, without its stack.
func Summary(text string) string {
	if at := stackStart.FindStringIndex(text); at != nil {
		head := text[:at[0]]
		if !typedError.MatchString(head) { // the output of a Python script names its exception last
			if last := lastException.FindStringSubmatch(text[at[1]:]); last != nil {
				head = strings.TrimSpace(head) + " " + last[1]
			}
		}
		if strings.TrimSpace(head) != "" {
			text = head
		}
	}
	line, _, _ := strings.Cut(strings.TrimSpace(text), "\n")
	return strings.TrimSpace(line)
}

// Lines returns an error as the lists show it: the console after the name of its reason, and the commands after the reason.
func Lines(reason, text string) (console, commands string) {
	summary := strings.Join(strings.Fields(Summary(text)), " ")
	if summary != "" {
		summary = ": " + summary
	}
	return Label(reason) + summary, reason + summary
}

// Label returns the name that the console gives to the reason of an error.
func Label(reason string) string {
	switch reason {
	case jsapi.JobReasonTerm:
		return "Terminated by its worker"
	case jsapi.JobReasonNak:
		return "Failed"
	case jsapi.JobReasonAckWait:
		return "Lease expired"
	case jsapi.JobReasonTimeout:
		return "Timed out"
	case jsapi.JobReasonDependency:
		return "A job that it waited for failed"
	}
	return reason
}
