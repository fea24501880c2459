package declare

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// maxTasks bounds the tasks of one service, because the validation of a consumer compares all pairs of its filters.
const maxTasks = 1000

func badRequest(format string, args ...any) *jsapi.Error {
	return jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf(format, args...))
}

func checkService(req *Request) *jsapi.Error {
	switch {
	case req.Service == "" && len(req.Tasks) == 0 && !req.Assign:
		return nil
	case !jsapi.ValidName(req.Service) || len(req.Service) > jsapi.MaxNameLen:
		return badRequest(`invalid "service" %.64q: use 1 to %d bytes without spaces or any of . * > / \`,
			req.Service, jsapi.MaxNameLen)
	case len(req.Tasks) == 0 || len(req.Tasks) > maxTasks:
		return badRequest(`service %q has %d "tasks": name 1 to %d`, req.Service, len(req.Tasks), maxTasks)
	}
	for _, task := range req.Tasks {
		if bad := CheckTask(task); bad != nil {
			return bad
		}
	}
	return nil
}

// CheckTask rejects an invalid name of a task.
func CheckTask(task string) *jsapi.Error {
	if !jsapi.ValidLiteral(task) || len(task) > jsapi.MaxNameLen {
		return badRequest("invalid task %.64q: use up to %d bytes without spaces, wildcards or empty tokens",
			task, jsapi.MaxNameLen)
	}
	return nil
}

// FilterOf returns the subject of a task's jobs, with a wildcard for the tenant.
func FilterOf(queue *jsapi.StreamConfig, task string) (string, *jsapi.Error) {
	if bad := CheckTask(task); bad != nil {
		return "", bad
	}
	tokens := strings.Split(strings.ToLower(queue.Name)+"."+task, ".")
	if n := queue.JobQueue().TenantToken; n > len(tokens)+1 {
		return "", badRequest("task %q has too few tokens for queue %s, whose tenant is token %d of the subject",
			task, queue.Name, n)
	} else if n > 0 {
		tokens = slices.Insert(tokens, n-1, "*")
	}
	filter := strings.Join(tokens, ".")
	if queue.SubjectTransform == nil && !jsapi.SubjectListsOverlap([]string{filter}, queue.Subjects) {
		return "", badRequest(`queue %s does not take %s, the subject of task %q; `+
			`add it with "holdfast queue edit --subjects"`, queue.Name, filter, task)
	}
	return filter, nil
}

// TaskOf reverses FilterOf, also for the subject of a job.
func TaskOf(queue *jsapi.StreamConfig, subject string) string {
	tokens := strings.Split(subject, ".")
	if n := queue.JobQueue().TenantToken; n > 0 && n <= len(tokens) {
		tokens = slices.Delete(tokens, n-1, n)
	}
	_, task, _ := strings.Cut(strings.Join(tokens, "."), ".")
	return task
}

// WithFilters returns the configuration of a service that has claimed more subjects. from is its present one or, for a new
// service, that of the default consumer.
func WithFilters(service string, from *jsapi.ConsumerConfig, filters []string) (*jsapi.ConsumerConfig, *jsapi.Error) {
	cfg := from.Clone()
	cfg.Name, cfg.Durable = service, service
	filters = slices.Concat(from.Filters(), filters)
	slices.Sort(filters)
	cfg.FilterSubject, cfg.FilterSubjects = "", slices.Compact(filters)
	if len(cfg.FilterSubjects) > maxTasks {
		return nil, badRequest("service %q would have more than %d tasks: split it", service, maxTasks)
	}
	if cfg.Metadata == nil {
		cfg.Metadata = make(map[string]string)
	}
	cfg.Metadata[jsapi.MetaService] = "true"
	return cfg, nil
}

// ErrClaimed returns the error for a task whose jobs another consumer takes.
func ErrClaimed(queue, task, other string) *jsapi.Error {
	return badRequest(`task %[2]q of queue %[1]s belongs to %[3]q: remove the task here, or deploy %[3]q without it `+
		`and run "holdfast queue service rm %[1]s %[3]s %[2]s"`, queue, task, other)
}

// ErrNoDefault returns the error for a queue whose consumers leave no room for a default one.
func ErrNoDefault(queue string) *jsapi.Error {
	return badRequest(`queue %s has consumers with filters of their own, and none for all other tasks: `+
		`name a "service" and its "tasks"`, queue)
}

// ErrFixedFilters returns the error for a consumer that is no service, and so cannot claim a task.
func ErrFixedFilters(queue, name, task string) *jsapi.Error {
	return badRequest("consumer %q of queue %s has filters of its own, which cannot change and lack the task %q: "+
		"choose another name for the service", name, queue, task)
}
