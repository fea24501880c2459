package declare

import (
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// SplitSubject returns the task and the tenant's token in the subject of a job. Unless the subject begins with the name of
// the queue, as the libraries' subjects do, isTask is false and task has all other tokens.
func SplitSubject(queue *jsapi.StreamConfig, subject string) (task, tenant string, isTask bool) {
	tokens := strings.Split(subject, ".")
	if at := queue.JobQueue().TenantToken - 1; at >= 0 && at < len(tokens) {
		tenant = tokens[at]
		tokens = slices.Delete(tokens, at, at+1)
	}
	task, isTask = strings.CutPrefix(strings.Join(tokens, "."), strings.ToLower(queue.Name)+".")
	return task, tenant, isTask
}

// JoinSubject reverses SplitSubject for a task.
func JoinSubject(queue *jsapi.StreamConfig, task, tenant string) string {
	tokens := strings.Split(strings.ToLower(queue.Name)+"."+task, ".")
	if tenant != "" {
		tokens = slices.Insert(tokens, min(queue.JobQueue().TenantToken-1, len(tokens)), tenant)
	}
	return strings.Join(tokens, ".")
}
