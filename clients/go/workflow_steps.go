package holdfast

import (
	"context"
	"encoding/json"
	"runtime"
	"strconv"
	"strings"
	"time"
	"uuid"
)

// Step returns the saved value of the step with this name. If there is none, it calls run, and saves the value durably
// before it returns. The value is returned as decoded from its JSON, as a later run would get it.
//
// A step runs at least once: a crash just before the save repeats it. Steps may run concurrently, but run must not call
// [Sleep], [WaitFor] or [Map].
//
// An error or a panic of run is retried with the job's [MaxAttempts] and [Backoff]. After the last try, or a [Permanent]
// error, Step returns a [*StepFailedError]. Each value may have 4 MiB.
//
// The job becomes a dead letter if the name was used before in this run. If the value is too large or not JSON, the step
// is saved as having run, and the job dies with [ErrResultLost].
// Like all durable calls, Step needs a workflow; see [NewWorkflow].
func Step[T any](ctx context.Context, job *Job, name string, run func() (T, error)) (T, error) {
	if job.engine == nil {
		return *new(T), job.refuseCall("Step")
	}
	return StepWith(ctx, job, name, run)
}

// StepKey returns the idempotency key of the step whose function calls it, for example for a payment provider. Call it in
// that function's own goroutine, and return its error.
//
// The key is equal in every try of the step, also after a redrive. It differs between steps, jobs and restarts. It is saved
// as the step "<name>:key" before it is returned, so a failure task finds it too.
func StepKey(ctx context.Context, job *Job) (key string, err error) {
	if job.engine == nil {
		return "", job.refuseCall("StepKey")
	}
	try, _ := job.tries.current()
	if try == nil {
		return "", permanentf("StepKey needs a step; call it inside the step's function, and not in a further goroutine")
	}
	name := try.name + ":key"
	defer job.engine.releaseName(name)
	err = job.engine.runCall(ctx, name, kindStep, func(c *durableCall) (err error) {
		if !c.saved().isOutcome() {
			value := json.RawMessage(toJSON(uuid.New()))
			err = c.saveEntry(&journalEntry{Kind: kindStep, Name: name, State: stepDone, value: value})
		}
		if err == nil {
			key, err = stepValue[string](name, c.saved().value)
		}
		return err
	})
	return key, err
}

// Sleep suspends the job for d, and returns [ErrSuspended]. In later runs it returns nil.
func Sleep(ctx context.Context, job *Job, name string, d time.Duration) error {
	if job.engine == nil {
		return job.refuseCall("Sleep")
	}
	_, _, err := waitDurably[any](ctx, job.engine, journalEntry{Kind: kindSleep, Name: name}, d)
	return err
}

// WaitFor returns the value of the signal with this name; see [Ref.Signal]. If there is none yet, it suspends the job and
// returns [ErrSuspended]. The job runs again when the signal arrives, or else after timeout, which may be [Forever].
// After a timeout, received is false, also in all later runs. A value that does not decode into T is quarantined in the
// job's timeline, and the wait continues.
func WaitFor[T any](ctx context.Context, job *Job, name string, timeout time.Duration) (value T, received bool, err error) {
	if job.engine == nil {
		return value, false, job.refuseCall("WaitFor")
	}
	wait := journalEntry{Kind: kindSignal, Name: name, Signals: []string{name}}
	event, received, err := waitDurably[T](ctx, job.engine, wait, timeout)
	return event.Value, received, err
}

// plainTaskSnooze puts off a job whose plain task makes a durable call. Each try repeats the code before that call, so the
// server lets the delay grow up to this duration.
const plainTaskSnooze = time.Hour

// A needsWorkflowError ends the run of a plain task that has made a durable call. It matches [ErrSuspended].
type needsWorkflowError struct{ task, call string }

func (e needsWorkflowError) Error() string {
	return "task " + strconv.Quote(e.task) + " calls " + e.call +
		", which only a workflow can do; declare the task with NewWorkflow"
}

func (needsWorkflowError) Unwrap() error { return ErrSuspended }

// refuseCall puts off the job of a plain task that makes a durable call. On the handler's own goroutine it panics, so that
// the handler cannot mistake the refusal for a failed step. No other goroutine has a caller that would recover, so there
// it returns the error.
func (j *Job) refuseCall(call string) error {
	if j.owner == nil {
		return invalidf("steps need a job from Client.Work or from a TestClient")
	}
	refusal := needsWorkflowError{j.Task, call}
	if !j.lease.Ended.Swap(true) {
		j.refusal.Store(&refusal)
		j.lease.Stop(refusal)
		j.owner.warn(j, refusal)
		j.sendPutOff(plainTaskSnooze, refusal)
	}
	if findCaller() == fromHandler {
		panic(refusal)
	}
	return refusal
}

func stepValue[T any](name string, saved []byte) (T, error) {
	if isLost(saved) {
		return *new(T), permanentf("%w: step %q ran, but its value was not stored: %s; after a fix, run the step again "+
			"with `holdfast queue redrive QUEUE --forget %q`", ErrResultLost, name, causeOfLoss(saved), name)
	}
	value, err := decode[T](saved)
	if err != nil {
		return value, permanentf("the saved value of step %q does not decode: %w", name, err)
	}
	return value, nil
}

const (
	kindStep   = "step"
	kindSleep  = "sleep"
	kindSignal = "signal"
	kindMap    = "map"

	stepStarting = "starting"
	stepWaiting  = "waiting"
	stepReceived = "received"
	stepTimeout  = "timeout"
)

// A checkpoint has the steps that a job has saved as a plain task, under a library before 0.9.0.
type checkpoint struct {
	Steps []savedStep `json:"steps"`
}

type savedStep struct {
	Name  string          `json:"name"`
	Kind  string          `json:"kind"`
	State string          `json:"state,omitempty"`
	Value json.RawMessage `json:"value,omitempty"`
	Batch string          `json:"batch,omitempty"`
	Count int             `json:"count,omitempty"`
}

// claimName adds the name of a durable call to those that a run has entered.
func claimName(entered map[string]bool, name, kind, savedKind string) error {
	switch {
	case name == "" || !isPrintable(name):
		return permanentf("the step name %.100q is empty or has a control character", name)
	case entered[name]:
		return permanentf("the step name %q is used twice in one run; in a loop, add the index to it", name)
	case savedKind != "" && savedKind != kind:
		return permanentf("step %q was saved as a %s, and is now a %s; give it a new name", name, savedKind, kind)
	}
	entered[name] = true
	return nil
}

// A callOrigin is the place from which a durable call is made.
type callOrigin int

const (
	fromHandler   callOrigin = iota // the handler's own goroutine
	fromGoroutine                   // another one
	fromStep                        // the function of a step, where a suspension would wait for itself
)

// findCaller returns the origin of the current durable call. It reads the stack, because the function of a step has no
// context of its own. The function names below must match those in the code.
func findCaller() callOrigin {
	callers := make([]uintptr, 128)
	frames := runtime.CallersFrames(callers[:runtime.Callers(2, callers)])
	for {
		frame, more := frames.Next()
		switch _, name, _ := strings.Cut(frame.Function, "/clients/go."); {
		case name == "callStepFunction":
			return fromStep
		case name == "(*Job).callHandler":
			return fromHandler
		case !more:
			return fromGoroutine
		}
	}
}

func errWaitInStep(name string) error {
	return permanentf("step %q suspends the job, so it cannot be inside the function of another step", name)
}
