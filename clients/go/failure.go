package holdfast

import (
	"encoding/base64"
	"encoding/json"
	"maps"
)

// OnFailure is an option of [NewTask] and [NewWorkflow]. When a job dies, is cancelled or expires, the server enqueues one
// job of task with the same arguments, whose handler finds the cause and the saved steps in [Job.Failure].
//
// The task must be another one of the same queue, and a worker needs its handler. Its defaults may be [MaxAttempts],
// [Backoff], [Timeout] and a [Priority]. It needs Holdfast 0.5.0.
func OnFailure[A, R any](task *Task[A, R]) Option { return &failureOption{&task.template} }

type failureOption struct{ task *Request }

func (*failureOption) apply(job *Request) {
	job.err = invalidf("OnFailure is an option of NewTask and NewWorkflow, not of a single job")
}

// applyToTask sets the failure task in a task's template.
func (o *failureOption) applyToTask(template *Request) {
	template.onFailure = o.task
	template.SetHeader(hdrFailureTask, "true")
	for _, h := range o.task.headers {
		if h.name != hdrMaxAttempts && h.name != hdrBackoff && h.name != hdrTimeout && h.name != hdrPriority {
			template.err = invalidf("the failure task %s takes no options but MaxAttempts, Backoff, Timeout and Priority",
				o.task.Task)
		}
	}
	if o.task.err != nil {
		template.err = o.task.err
	} else if o.task.Queue != template.Queue || o.task.Task == template.Task {
		template.err = invalidf("the failure task of %s must be another task of queue %s", template.Task, template.Queue)
	}
}

// A Failure describes the job for which a failure task runs; see [OnFailure].
type Failure struct {
	Task string
	Seq  uint64
	ID   string
	// State is "dead" or "cancelled".
	State string
	// Reason is the server's name for the cause, such as "term" or "expired". It may be empty.
	Reason string
	// Error is the job's last error, if it had one.
	Error string
	// Steps has the JSON of the saved values, by the names of their steps and waits.
	Steps map[string]json.RawMessage
}

// parseFailure returns nil unless a job is a failure job.
func parseFailure(header string) *Failure {
	if header == "" {
		return nil
	}
	data, _ := base64.StdEncoding.DecodeString(header) // only the server sets it
	failure, _ := decode[*Failure](data)
	return failure
}

func (f *Failure) readSteps(host jobHost) (err error) {
	saved := newJournal()
	for more := true; more; {
		more, err = host.readPage(saved, " failure")
	}
	f.Steps = map[string]json.RawMessage{}
	for _, step := range saved.listSteps() {
		if step.State == stepDone && step.Kind != kindSleep && step.Kind != kindMap {
			if f.Steps[step.Name] = step.Value; step.Value == nil {
				f.Steps[step.Name] = json.RawMessage("null")
			}
		}
	}
	return err
}

// A failureTask is a worker's declaration of the task that follows another's failure.
type failureTask struct {
	Task    string            `json:"task"`
	Headers map[string]string `json:"headers,omitempty"`
}

// changedFailureTasks returns the failure tasks in which handlers differ from their queue. A nil value removes one.
func changedFailureTasks(handlers map[string]*Handler, declared map[string]failureTask) map[string]*failureTask {
	changed := map[string]*failureTask{}
	for name, h := range handlers {
		switch old, next := declared[name], h.task.onFailure; {
		case next == nil && old.Task != "":
			changed[name] = nil
		case next != nil && (next.Task != old.Task || !maps.Equal(next.headers.asMap(), old.Headers)):
			changed[name] = &failureTask{next.Task, next.headers.asMap()}
		}
	}
	return changed
}
