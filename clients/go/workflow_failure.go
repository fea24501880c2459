package holdfast

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"strconv"
	"strings"
)

// OnFailure is an option of [NewTask] and [NewWorkflow]. When a job dies, is cancelled or expires, the server enqueues one
// job of task with the same arguments, whose handler finds the cause and the saved steps in [Job.Failure].
//
// The task must be another one of the same queue, and a worker needs its handler. Its defaults may be [MaxAttempts],
// [Backoff], [Timeout] and a [Priority].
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
		if !isDeclarable(h.name) {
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
	// Steps has the JSON of the saved values, by the names of their steps and waits. A map whose children are all done has
	// the list of their results.
	Steps map[string]json.RawMessage
	// Children has the other maps, each with the results of its finished children by position.
	Children map[string]map[int]json.RawMessage
}

// readFailure sets [Job.Failure] if the job is a failure job.
func (j *Job) readFailure() {
	data, _ := base64.StdEncoding.DecodeString(j.Header(hdrFailure)) // only the server sets it
	if len(data) == 0 {
		return
	}
	j.Failure, _ = decode[*Failure](data)
}

// readSteps fills in Steps and Children from the failed job's journal.
func (f *Failure) readSteps(host jobHost) (err error) {
	saved := newJournal()
	for more := true; more; {
		more, err = host.readPage(saved, " failure")
	}
	f.Steps, f.Children = map[string]json.RawMessage{}, map[string]map[int]json.RawMessage{}
	for name, call := range saved.calls {
		switch {
		case err != nil:
		case call.Kind == kindMap:
			err = f.readMap(host, saved, &call)
		case call.State == stepDone && call.Kind != kindSleep:
			f.Steps[name] = orNull(call.value)
		}
	}
	return err
}

// orNull replaces a value that is missing or not JSON, which must not keep a failure task from undoing the rest.
func orNull(value []byte) json.RawMessage {
	if !json.Valid(value) {
		return json.RawMessage("null")
	}
	return value
}

// readMap adds a map of the failed job to Steps if all its children are done, and otherwise to Children.
func (f *Failure) readMap(host jobHost, saved *journal, call *savedCall) (err error) {
	page := resultsPage{Results: saved.savedResults(call.Batch)}
	if page.Results == nil && call.Count > 0 {
		page, err = host.readFailedBatch(call.Batch)
	}
	finished, list := map[int]json.RawMessage{}, []json.RawMessage{}
	for _, member := range page.Results {
		if member.State == stateDone {
			finished[member.Position] = orNull(member.Result)
			list = append(list, finished[member.Position])
		}
	}
	if len(list) == call.Count {
		f.Steps[call.Name] = json.RawMessage(toJSON(list))
	} else {
		f.Children[call.Name] = finished
	}
	return err
}

// readFailedBatch returns the children of the failed job. It uses the ack subject, so it needs no further permission.
func (h jobHost) readFailedBatch(batch string) (resultsPage, error) {
	return readPages(func(from int) (resultsPage, error) {
		answer, err := h.request(answerResults + strconv.Itoa(from) + " " + batch)
		if text, ok := strings.CutPrefix(answer, answerResults); ok {
			return decode[resultsPage]([]byte(text))
		}
		if err == nil && !strings.HasPrefix(answer, answerBadBatch) { // otherwise no results are kept
			err = fmt.Errorf("%w: reading the failed job's children: %.200s", ErrRejected, answer)
		}
		return resultsPage{}, err
	})
}

// A failureTask declares to the server which task it enqueues after a job has failed.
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
