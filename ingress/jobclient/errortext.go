package jobclient

import (
	"net/http"
	"regexp"
	"strconv"
	"strings"
)

// beforeStatus ends the text that precedes an HTTP status.
var beforeStatus = regexp.MustCompile(
	`(?i)(^|http(/[\d.]+)?|://\S+|status|code|error|exception|response|returned|responded|replied|answered|failed|got)` +
		`( with)?[\W_]*$`)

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
