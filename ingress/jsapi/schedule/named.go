package schedule

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// namedPrefix begins the subject of a named schedule's message, and its escaped name follows.
	namedPrefix = "$JS.SCHEDULE."
	maxName     = 255
	// HdrPaused marks the message of a paused named schedule. Firings drop it, like every header with its prefix.
	HdrPaused = jsapi.HdrSchedule + "-Paused"
)

// IsNamed reports whether a subject is reserved for named schedules.
func IsNamed(subject string) bool { return strings.HasPrefix(subject, namedPrefix) }

// SubjectOf returns the subject of the message that stores the first schedule of a name.
func SubjectOf(name string) string { return namedPrefix + escape(name) }

// SubjectFor is SubjectOf for the schedule of a further tenant, which may be empty.
func SubjectFor(name, tenant string) string { return SubjectOf(name) + ".t" + escape(tenant) }

func escape(text string) string { return strings.ReplaceAll(url.QueryEscape(text), ".", "%2E") }

// NameOf reverses SubjectOf and SubjectFor. It returns "" for any other subject.
func NameOf(subject string) string {
	escaped, ok := strings.CutPrefix(subject, namedPrefix)
	if !ok {
		return ""
	}
	escaped, _, _ = strings.Cut(escaped, ".")
	name, _ := url.QueryUnescape(escaped)
	return name
}

// IsPaused reports whether a message is a paused named schedule.
func IsPaused(subject string, header []byte) bool {
	if !IsNamed(subject) {
		return false
	}
	_, paused := jsapi.HeaderGet(header, HdrPaused)
	return paused
}

func badRequest(format string, args ...any) *jsapi.Error {
	return jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf(format, args...))
}

func hasControl(text string) bool { return strings.ContainsFunc(text, unicode.IsControl) }

// CheckRequest validates the form of a JOB.SCHEDULE.
func CheckRequest(req *jsapi.ScheduleRequest) *jsapi.Error {
	if req.Name == "" || len(req.Name) > maxName || !utf8.ValidString(req.Name) || hasControl(req.Name) {
		return badRequest(`invalid "name" %.64q: use 1 to %d bytes without control characters`, req.Name, maxName)
	}
	switch req.Action {
	case "", jsapi.SchedulePut:
		return checkDefinition(req)
	case jsapi.ScheduleDelete, jsapi.SchedulePause, jsapi.ScheduleResume, jsapi.ScheduleRun:
		if req.Pattern+req.TimeZone+req.Subject != "" || len(req.Headers)+len(req.Data) > 0 || req.Overlap {
			return badRequest(`the action %s takes only "name" and "tenant": remove the other fields`, req.Action)
		}
		return nil
	}
	return badRequest(`invalid "action" %.64q: use put, delete, pause, resume or run`, req.Action)
}

func checkDefinition(req *jsapi.ScheduleRequest) *jsapi.Error {
	switch {
	case req.Tenant != nil:
		return badRequest(`a schedule has the tenant of its jobs: remove "tenant", and set it in "subject" or "headers"`)
	case strings.TrimSpace(req.Pattern) == "" || hasControl(req.Pattern):
		return badRequest(`invalid "pattern" %.64q: use a cron expression such as "0 8 * * *", or "@every 5m"`, req.Pattern)
	case hasControl(req.TimeZone):
		return badRequest(`invalid "time_zone" %.64q: use an IANA name such as Europe/Berlin`, req.TimeZone)
	case !jsapi.ValidLiteral(req.Subject) || hasControl(req.Subject):
		return badRequest(`invalid "subject" %.64q: use a subject of the queue, without wildcards`, req.Subject)
	}
	for name, value := range req.Headers {
		switch {
		case name == "" || strings.ContainsFunc(name, func(r rune) bool { return r <= ' ' || r == ':' || r > '~' }):
			return badRequest("invalid header name %.64q: use printable ASCII without spaces or colons", name)
		case hasControl(value):
			return badRequest("header %.64q contains a control character: remove it", name)
		case name != jsapi.HdrTTL && strings.HasPrefix(strings.ToLower(name), "nats-"):
			return badRequest("header %.64q: of the Nats- headers, the job of a schedule accepts only %s",
				name, jsapi.HdrTTL)
		}
	}
	return nil
}

// Header returns the header block of the message that stores a schedule. req has passed CheckRequest. A schedule that must
// not overlap gives its jobs a unique name, unless they have one.
func Header(req *jsapi.ScheduleRequest) []byte {
	block := jsapi.AppendHeader(jsapi.BeginHeader(nil, nil), jsapi.HdrSchedule, strings.TrimSpace(req.Pattern))
	block = jsapi.AppendHeader(block, jsapi.HdrScheduleTarget, req.Subject)
	if req.TimeZone != "" {
		block = jsapi.AppendHeader(block, jsapi.HdrScheduleTimeZone, req.TimeZone)
	}
	needsUnique := !req.Overlap
	for _, name := range slices.Sorted(maps.Keys(req.Headers)) {
		needsUnique = needsUnique && !strings.EqualFold(name, jsapi.HdrJobUnique)
		if name == jsapi.HdrTTL {
			block = jsapi.AppendHeader(block, jsapi.HdrScheduleTTL, req.Headers[name])
		} else {
			block = jsapi.AppendHeader(block, name, req.Headers[name])
		}
	}
	if needsUnique {
		sum := sha256.Sum256([]byte(req.Name))
		block = jsapi.AppendHeader(block, jsapi.HdrJobUnique, fmt.Sprintf("schedule-%x", sum[:16]))
	}
	return jsapi.EndHeader(block)
}
