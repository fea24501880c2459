package holdfast

import (
	"cmp"
	"context"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"
)

// A Task is a kind of job, with arguments of type A and a result of type R. Both are encoded with encoding/json. For a
// task without a result, let R be any, and return nil.
//
// JSON changes some values: the invalid bytes of a string become U+FFFD, and a struct whose content is all unexported, such
// as most errors, becomes {}. The client warns of that once per task. In arguments, signals and messages it rejects such a
// struct, unless that is an error, a lock, a logger, a context or a database handle. A test client rejects every
// value that JSON changes.
//
// In a value of type any, an integer that a float64 would round arrives as an int64, or beyond that range as a
// [json.Number].
//
// If A has the method Validate() error, an enqueue calls it, and so does a worker before the handler.
type Task[A, R any] struct {
	// template is copied for each new job. It has the default options, and the error of an invalid name or default.
	template Request
	// validate calls the Validate method of the arguments, if they have one.
	validate     func(*A) error
	checkDecodes func([]byte) error
	workflow     bool
	options      workflowOptions
}

// NewTask declares a task. It contacts no server, so it suits a package-level variable. An invalid name fails each use, and
// so does a struct A or R whose fields are all unexported.
//
// The tasks of one queue share its workers and can be parts of one workflow.
func NewTask[A, R any](queue, name string, defaults ...Option) *Task[A, R] {
	job := Request{Queue: queue, Task: name, subject: strings.ToLower(queue) + "." + name}
	for _, option := range defaults {
		if onFailure, ok := option.(*failureOption); ok {
			onFailure.applyToTask(&job)
		} else {
			option.apply(&job)
		}
	}
	switch {
	case !isWord(queue, `.*>/\`):
		job.err = invalidf("the queue name %.100q is empty, or has a space, a dot, a slash or a wildcard", queue)
	case !isWord(name, "*>") || slices.Contains(strings.Split(name, "."), ""):
		job.err = invalidf("the task name %.100q is empty, or has a space, a wildcard or a misplaced dot", name)
	default:
		if err := cmp.Or(checkExported[A](), checkExported[R]()); err != nil {
			job.err = invalidf("task %s: %w", name, err)
		}
	}
	return &Task[A, R]{template: job, validate: validatorOf[A](), checkDecodes: decodeCheckOf[A]()}
}

// checkExported rejects a struct that encoding/json would silently store as {}.
func checkExported[T any]() error {
	t := reflect.TypeFor[T]()
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return checkFields(t)
}

// checkFields returns an error if t is a struct that has only unexported fields and no encoding of its own.
func checkFields(t reflect.Type) error {
	if t.Kind() != reflect.Struct || t.NumField() == 0 {
		return nil
	}
	for field := range t.Fields() {
		if field.IsExported() || field.Anonymous {
			return nil
		}
	}
	switch reflect.New(t).Interface().(type) {
	case json.Marshaler, encoding.TextMarshaler, json.Unmarshaler, encoding.TextUnmarshaler:
		return nil
	}
	return fmt.Errorf("%s has no exported field, so its JSON would be empty; capitalize the names of its fields", t)
}

// A Handler is a task with the function that runs its jobs. [Task.Handle] returns it.
type Handler struct {
	task     *Request
	workflow bool
	options  workflowOptions
	timeout  time.Duration // 0 unless the task has one
	run      func(context.Context, *Job) ([]byte, error)
}

// Handle returns the handler that runs the task's jobs with run, for [Client.Work] or [TestClient.Drain].
//
// If run returns an error or panics, the job is retried; [Permanent], [RetryAfter] and [Snooze] change that. It should
// return soon after its context has ended.
func (t *Task[A, R]) Handle(run func(ctx context.Context, job *Job, args A) (R, error)) Handler {
	h := Handler{task: &t.template, workflow: t.workflow, options: t.options}
	h.timeout = parseDuration(t.template.Header(hdrTimeout))
	h.run = func(ctx context.Context, job *Job) ([]byte, error) {
		args, err := decode[A](job.Args)
		if err == nil {
			err = t.validate(&args)
		}
		if err != nil && t.workflow && job.hasEntries() {
			return nil, unreadablef("the arguments are invalid: %w", err)
		} else if err != nil {
			return nil, permanentf("the arguments are invalid: %w", err)
		}
		result, err := run(ctx, job, args)
		if err != nil || any(result) == nil || any(result) == struct{}{} {
			return nil, err
		}
		return job.encodeWork("the result", &result), nil
	}
	return h
}

// indexHandlers returns handlers by queue and task.
func indexHandlers(handlers []Handler) (map[string]map[string]*Handler, error) {
	queues := map[string]map[string]*Handler{}
	for _, h := range handlers {
		switch {
		case h.task == nil:
			return nil, invalidf("a Handler must come from Task.Handle")
		case h.task.err != nil:
			return nil, h.task.err
		case queues[h.task.Queue][h.task.Task] != nil:
			return nil, invalidf("task %s of queue %s has two handlers", h.task.Task, h.task.Queue)
		case queues[h.task.Queue] == nil:
			queues[h.task.Queue] = map[string]*Handler{}
		}
		queues[h.task.Queue][h.task.Task] = &h
	}
	return queues, nil
}

// isDeclarable reports whether a header is an option that the server can give to the jobs of a task.
func isDeclarable(name string) bool {
	return name == hdrMaxAttempts || name == hdrBackoff || name == hdrTimeout || name == hdrPriority
}

// declaredOptions returns for each task the headers that the server fills in for jobs that do not come from a library.
func declaredOptions(handlers map[string]*Handler) map[string]map[string]string {
	tasks := map[string]map[string]string{}
	for name, h := range handlers {
		tasks[name] = h.task.headers.asMap()
		maps.DeleteFunc(tasks[name], func(name, _ string) bool { return !isDeclarable(name) })
	}
	return tasks
}

// validatorOf returns a function that calls the Validate method of A or *A, if there is one.
func validatorOf[A any]() func(*A) error {
	type validator interface{ Validate() error }
	isPointer := reflect.TypeFor[A]().Kind() == reflect.Pointer
	return func(args *A) error {
		v, ok := any(args).(validator)
		if isPointer {
			v, ok = any(*args).(validator)
			if ok && reflect.ValueOf(v).IsNil() {
				return errors.New("they are null")
			}
		}
		if !ok {
			return nil
		}
		return v.Validate()
	}
}

// templateWith returns a copy of the task's template, with further options applied.
func (t *Task[A, R]) templateWith(options []Option) *Request {
	job := t.template
	job.headers = slices.Clone(job.headers)
	for _, option := range options {
		option.apply(&job)
	}
	return &job
}

// prepareJob fills in a new job from the template, the options and the arguments. If the job is invalid, it sets job.err.
func (t *Task[A, R]) prepareJob(c *Client, job *Request, args *A, options ...[]Option) {
	*job = t.template
	job.headers = slices.Clone(job.headers)
	for _, list := range options {
		for _, option := range list {
			if labels, fits := option.(labelsFor[A]); fits {
				option = labels(*args)
			}
			option.apply(job)
		}
	}
	if len(job.Task) > maxName { // a worker still runs the stored jobs of such a task
		job.err = invalidf("the task name %.100q has %d bytes; the limit is %d", job.Task, len(job.Task), maxName)
	}
	if job.message != nil && job.err == nil {
		job.err = c.encodeMessage(job)
	}
	err := t.validate(args)
	if err == nil {
		job.Args, err = t.encodeArgs(c, job, args)
	}
	if err != nil {
		job.err = fmt.Errorf("%w: the arguments of %s: %w", ErrInvalid, job.Task, err)
	}
}
