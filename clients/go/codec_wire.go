package holdfast

import (
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/clients/go/duration"
	"github.com/holdfast-mq/holdfast/clients/go/wire"
)

const (
	hdrAfter       = "Holdfast-After"
	hdrBackoff     = "Holdfast-Backoff"
	hdrBatch       = "Holdfast-Batch"
	hdrCheckpoint  = "Holdfast-Checkpoint"
	hdrDelay       = "Holdfast-Delay"
	hdrDeliverAt   = "Holdfast-Deliver-At"
	hdrEmpty       = "Holdfast-Empty"
	hdrFailure     = "Holdfast-Failure"
	hdrAlias       = "X-Holdfast-Alias"
	hdrID          = "Holdfast-Id"
	hdrJournal     = "Holdfast-Journal"
	hdrKey         = "Holdfast-Key"
	hdrMaxAttempts = "Holdfast-Max-Attempts"
	hdrMaxDelay    = "Holdfast-Max-Delay"
	hdrMessage     = "Holdfast-Message"
	hdrOnFailure   = "Holdfast-On-Failure"
	hdrParent      = "Holdfast-Parent"
	hdrPosition    = "Holdfast-Position"
	hdrPriority    = "Holdfast-Priority"
	hdrReplace     = "Holdfast-Replace"
	hdrRetryAfter  = "Holdfast-Retry-After"
	hdrReuseID     = "Holdfast-Reuse-Id"
	hdrTenant      = "Holdfast-Tenant"
	hdrTimeout     = "Holdfast-Timeout"
	hdrUnique      = "Holdfast-Unique"
	hdrFailureTask = "X-Holdfast-Failure-Task"
	hdrErrorFields = "X-Holdfast-Error-Fields"
	hdrUnreadable  = "X-Holdfast-Unreadable"
	hdrVersion     = "Holdfast-Journal-Version"
	hdrNoTenant    = "X-Holdfast-No-Tenant"
	hdrRequestID   = "X-Holdfast-Request-Id"
	hdrFromHandler = "X-Holdfast-From-Handler"
	hdrScheduledAt = "X-Holdfast-Scheduled-At"
	hdrTTL         = "Nats-TTL"
)

// The server's answers to the replies of a worker, besides those that package loop knows.
const (
	answerNoHistory    = "-ERR no history"
	answerBadJournal   = "-ERR bad journal"
	answerBatchChanged = "-ERR batch changed"
	answerQuota        = "-ERR quota"
	answerEvents       = "+EVENTS"
	answerLines        = "+LINES\n"
	answerBadBatch     = "-ERR bad batch"
	answerResults      = "+RESULTS "
	answerUnread       = "+UNREAD "
	answerSaved        = "+SAVED"
)

const (
	stateDone      = "done"
	stateDead      = "dead"
	stateCancelled = "cancelled"
)

const (
	// maxName is the most bytes in the name of a task or a worker.
	maxName = 255
)

type header struct{ name, value string }

// headers are the headers of an outgoing job or reply.
type headers []header

func (h headers) get(name string) string {
	for _, entry := range h {
		if entry.name == name {
			return entry.value
		}
	}
	return ""
}

func (h headers) without(name string) headers {
	return slices.DeleteFunc(h, func(entry header) bool { return entry.name == name })
}

func (h headers) with(name, value string) headers {
	return append(h.without(name), header{name, value})
}

func (h headers) size() int {
	size := 0
	for _, entry := range h {
		size += len(entry.name) + len(": \r\n") + len(entry.value)
	}
	return size
}

func (h headers) appendLines(body []byte) []byte {
	for _, entry := range h {
		body = append(body, entry.name...)
		body = append(body, ": "...)
		body = append(body, entry.value...)
		body = append(body, "\r\n"...)
	}
	return body
}

func (h headers) asMap() map[string]string {
	values := make(map[string]string, len(h))
	for _, entry := range h {
		values[entry.name] = entry.value
	}
	return values
}

// validate rejects headers that would not arrive as they are.
func (h headers) validate() error {
	for _, entry := range h {
		switch {
		case entry.name == "" || strings.ContainsFunc(entry.name, notInName):
			return invalidf("%.100q is not a header name", entry.name)
		case !isPrintable(entry.value):
			return invalidf("%s %.100q has a control character or is not UTF-8", entry.name, entry.value)
		case strings.TrimSpace(entry.value) != entry.value:
			return invalidf("%s %.100q starts or ends with a space", entry.name, entry.value)
		case entry.value == "" && strings.HasPrefix(entry.name, "Holdfast-"):
			return invalidf("%s is empty", entry.name)
		}
	}
	return nil
}

func notInName(r rune) bool { return r <= ' ' || r > '~' || r == ':' }

func isPrintable(text string) bool {
	return utf8.ValidString(text) && !strings.ContainsFunc(text, unicode.IsControl)
}

// isWord reports whether text is printable, not empty, and free of spaces and the forbidden characters.
func isWord(text, forbidden string) bool {
	return text != "" && isPrintable(text) && !strings.ContainsFunc(text, unicode.IsSpace) &&
		!strings.ContainsAny(text, forbidden)
}

// formatDelay limits a delay of a worker's reply to the range that the server accepts.
func formatDelay(d time.Duration) string { return min(max(d, 0), wire.MaxDelay).String() }

// parseDuration reads the server's spellings, such as "90s", "1d12h", "2 hours" and "30". It returns 0 for invalid text.
func parseDuration(text string) time.Duration {
	if text == "" {
		return 0 // without allocating an error
	}
	d, _ := duration.Parse(text)
	return d
}
