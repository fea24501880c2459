package holdfast

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/holdfast-mq/holdfast/clients/go/loop"
)

// maxPutOffReason is the most bytes that the server keeps of the reason for which a job is put off.
const maxPutOffReason = 1 << 10

// An unreadableError means that this code cannot read the data that a workflow's job has saved. The job is put off, because
// a rollback or a fix lets it continue.
type unreadableError struct{ error }

func unreadablef(format string, args ...any) error {
	return asUnreadable(fmt.Errorf(format, args...))
}

// asUnreadable turns an error that would kill the job into one that puts it off. It keeps nil.
func asUnreadable(err error) error {
	if err == nil {
		return nil
	}
	return unreadableError{errors.New(err.Error())}
}

// hasEntries reports whether an earlier run has saved a journal or a checkpoint.
func (j *Job) hasEntries() bool { return j.Header(hdrJournal) != "" || j.Header(hdrCheckpoint) != "" }

// savedVersion returns the job's version, given that of the code.
func (j *Job) savedVersion(code int) int {
	saved, _ := strconv.Atoi(j.Header(hdrVersion))
	if saved == 0 && !j.hasEntries() {
		return code
	}
	return saved
}

// putOffUnreadable snoozes a job that this code cannot read. That uses no attempt.
func (j *Job) putOffUnreadable(cause error) {
	j.owner.warn(j, fmt.Errorf("jobs of task %s are put off, because this code cannot read them: %w; "+
		"they continue after a rollback or a fix; if a job's data is bad, cancel it, which runs its failure task",
		j.Task, cause))
	j.sendPutOff(unknownSnooze, cause)
}

func (j *Job) sendPutOff(delay time.Duration, cause error) {
	text := j.secrets().mask(cause.Error())
	words := strings.FieldsFunc(text, func(r rune) bool { return unicode.IsControl(r) || unicode.IsSpace(r) })
	reason := strings.TrimSpace(cutText(strings.Join(words, " "), maxPutOffReason))
	marks := headers{{loop.HeaderUnstarted, "true"}, {hdrUnreadable, reason}}
	j.sendReply(j.lease.SnoozeBody(delay), marks, loop.CheckOutcome)
}

// unsavedFailure is the message with which a step replays whose failure a plain task has caught.
const unsavedFailure = "the step failed before the task became a workflow, and its error was not saved"

// replayUnsavedFailure returns the failure of a step that has no entry, although the job's checkpoint has a wait that this
// run has yet to reach. A plain task saved every step that succeeded before a wait, so this one has failed, and the
// handler has continued. It returns nil for any other step.
//
// Nothing is saved, so that other code can still continue the job if the step is merely new.
func (c *durableCall) replayUnsavedFailure() error {
	if c.kind != kindStep || len(c.unreachedWaits) == 0 || c.saved().State != "" || c.journal.forgotten[c.name] {
		return nil
	}
	c.unsavedFailures = append(c.unsavedFailures, c.name)
	return &StepFailedError{Step: c.name, Type: "error", Message: unsavedFailure, Fields: json.RawMessage(noFields)}
}

// explainUnsavedFailure puts the job off if its handler ends with an error of replayUnsavedFailure. The code that saved the
// checkpoint has survived that failure, so this code differs.
func (e *engine) explainUnsavedFailure(err error) error {
	if len(e.unsavedFailures) == 0 {
		return err
	}
	for _, name := range failedCalls(err) {
		if slices.Contains(e.unsavedFailures, name) {
			return unreadablef("step %q is missing before a wait that the job saved as a plain task, so it replays as "+
				"failed; handle its StepFailedError, or remove the step if it is new", name)
		}
	}
	return err
}

// saveEscaped saves which failures have ended the handler, so that a redrive can tell them from those that it has survived.
// If a redrive has asked to retry them all, the job forgets them and runs again. It returns the error that ends the run.
func (e *engine) saveEscaped(err error) error {
	names := failedCalls(err)
	acted := e.journal.acted || e.actedEntry != nil
	if len(names) == 0 || !acted || e.ctx.Err() != nil {
		return err
	}
	if slices.ContainsFunc(names, func(name string) bool { return !e.journal.calls[name].retryIfFatal }) {
		e.queueEntry(&journalEntry{Kind: kindEscaped, Names: names[:min(len(names), maxEscaped)]}, appendOptions{})
		return err
	}
	for _, name := range names {
		if err := e.saveEntry(&journalEntry{Kind: kindForget, Name: name}); err != nil {
			return err
		}
	}
	return Snooze(0)
}

// returnMessages puts the messages back that were taken for calls which have outlasted the handler. The oldest must be last.
func (e *engine) returnMessages() error {
	slices.SortFunc(e.unseen, func(a, b *savedCall) int { return b.order - a.order })
	for _, c := range e.unseen {
		entry := &journalEntry{Kind: kindForget, Name: c.Name, Topic: c.Topic, All: c.All, value: c.value}
		if err := e.saveEntry(entry); err != nil {
			return err
		}
	}
	return nil
}

// maxEscaped bounds the names in an entry of kindEscaped.
const maxEscaped = 256

// failedCalls returns the names in all the StepFailedErrors that an error wraps.
func failedCalls(err error) (names []string) {
	switch err := err.(type) { //nolint:errorlint // errors.As finds only the first
	case *StepFailedError:
		return []string{err.Step}
	case interface{ Unwrap() error }:
		return failedCalls(err.Unwrap())
	case interface{ Unwrap() []error }:
		for _, cause := range err.Unwrap() {
			names = append(names, failedCalls(cause)...)
		}
	}
	return names
}

// roundOptions are the options of +RESTART and +DONE.
type roundOptions struct {
	Signals  []string `json:"signals,omitempty"`
	Version  int      `json:"version,omitempty"`
	OnUnread string   `json:"on_unread,omitempty"`
}

// unreadAnswer is the answer to a +DONE of a job that still has unread messages.
type unreadAnswer struct {
	Outcome string         `json:"outcome"`
	Topics  map[string]int `json:"topics"`
	// DeadJob is the job whose dead letter has the messages.
	DeadJob uint64 `json:"dead_job,omitempty"`
}

func (j *Job) reportUnread(text string) {
	answer, _ := decode[unreadAnswer]([]byte(text))
	var counts []string
	for _, topic := range slices.Sorted(maps.Keys(answer.Topics)) {
		counts = append(counts, fmt.Sprintf("%s: %d", topic, answer.Topics[topic]))
	}
	switch list := strings.Join(counts, ", "); {
	case answer.DeadJob != 0:
		j.owner.warn(j, fmt.Errorf("job %d is done, and the dead letter of job %d has its unread messages (%s)",
			j.Seq, answer.DeadJob, list))
	case answer.Outcome == stateDone:
		j.owner.warn(j, fmt.Errorf("job %d has ended with unread messages (%s), which its record keeps", j.Seq, list))
	case answer.Outcome == stateDead:
		j.owner.report(j, fmt.Errorf("the job is dead, because it restarted for unread messages (%s) "+
			"and received none of them", list))
	}
}

// An adviceError is a warning about a task's code. A client logs each topic once per task.
type adviceError struct {
	error

	topic string
}

func passedStepAdvice(step, saved string) error {
	return adviceError{fmt.Errorf("step %q ran although the saved %q was passed over; "+
		"if a deploy has renamed or added a step, old jobs may repeat work; "+
		"raise the option Version, and branch on job.Version", step, saved), "passed over"}
}
