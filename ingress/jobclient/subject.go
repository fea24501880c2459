package jobclient

import (
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// TaskSubject returns the subject that the client libraries build for a task. position is the queue's tenant token.
// ok is false if the queue has one, and tenant is not one token.
func TaskSubject(queue, task, tenant string, position int) (subject string, ok bool) {
	subject = strings.ToLower(queue) + "." + task
	if position == 0 {
		return subject, true
	}
	tokens := strings.Split(subject, ".")
	tokens = slices.Insert(tokens, min(position-1, len(tokens)), tenant)
	return strings.Join(tokens, "."), jsapi.ValidLiteral(tenant) && !strings.Contains(tenant, ".")
}

// TakesSubject reports whether a stream stores the messages of a subject.
func TakesSubject(stream *jsapi.StreamConfig, subject string) bool {
	return slices.ContainsFunc(stream.Subjects, func(filter string) bool { return jsapi.SubjectMatches(filter, subject) })
}
