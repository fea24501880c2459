package jobclient

import (
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// TaskSubject returns the subject that the client libraries build for a task. ok is false if the queue has the tenant in its
// subjects, and tenant is not one token.
func TaskSubject(queue *jsapi.StreamConfig, task, tenant string) (subject string, ok bool) {
	subject = strings.ToLower(queue.Name) + "." + task
	position := queue.JobQueue().TenantToken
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
