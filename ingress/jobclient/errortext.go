package jobclient

import (
	"net/http"
	"regexp"
	"strconv"
	"strings"
)

var (
	// stackStart finds a stack of Python, Go, JavaScript or Java. In a dead letter, spaces have replaced the line breaks.
	stackStart = regexp.MustCompile(
		`(\+ Exception Group )?Traceback \(most recent call last\):|\sgoroutine \d+ \[|\s\s+at \S`)
	// typedError begins with the type of an exception, and lastException ends a traceback.
	typedError    = regexp.MustCompile(`^[\w.]+:`)
	lastException = regexp.MustCompile(`(?s:.*)\s([\w.]*(?:Error|Exception): .*)`)
	// beforeStatus ends the text that precedes an HTTP status.
	beforeStatus = regexp.MustCompile(
		`(?i)(^|http(/[\d.]+)?|://\S+|status|code|error|exception|response|returned|responded|replied|answered|failed|got)` +
			`( with)?[\W_]*$`)
)

// ErrorSummary returns the first line of an error, without its stack.
func ErrorSummary(text string) string {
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

// isHTTPStatus reports whether the word text[start:end] ends in the status of a failed HTTP request. Unlike other numbers,
// that describes the failure.
func isHTTPStatus(text string, start, end int) bool {
	const digits, firstOfProxies, lastOfProxies = 3, 520, 530
	if end-start < digits || strings.ContainsAny(text[start:end-digits], "0123456789/@") {
		return false
	}
	code, _ := strconv.Atoi(text[end-digits : end])
	phrase := http.StatusText(code)
	unknownStatus := phrase == "" && (code < firstOfProxies || code > lastOfProxies)
	if code < http.StatusMultipleChoices || unknownStatus {
		return false
	}
	precedesPhrase := phrase != "" && strings.HasPrefix(strings.TrimLeft(text[end:], " :(-"), phrase)
	return beforeStatus.MatchString(text[:end-digits]) ||
		precedesPhrase
}
