package holdfast

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Step returns the saved value of the step with this name. If there is none, it calls run, and saves the value durably
// before it returns. The value is returned as decoded from its JSON, as a later run would get it.
//
// A step runs at least once: a crash just before the save repeats it. Steps may run concurrently, but run must not call
// [Sleep], [WaitFor] or [Map].
//
// In a workflow (see [NewWorkflow]), an error or a panic of run is retried with the job's [MaxAttempts] and [Backoff].
// After the last try, or a [Permanent] error, Step returns a [*StepFailedError]. Each value may have 256 KiB. In a task of
// [NewTask], the error is returned at once and not saved, and all steps share 256 KiB.
//
// The job becomes a dead letter if the name was used before in this run, if the value is too large or not JSON, or if a
// saved value does not decode into T. In a task, the error is then [Permanent].
func Step[T any](ctx context.Context, job *Job, name string, run func() (T, error)) (T, error) {
	if job.engine != nil {
		return StepWith(ctx, job, name, run)
	}
	var none T
	step, saved, err := job.enterStep(ctx, name, kindStep)
	if err == nil && !saved {
		err = job.runStep(ctx, func() error {
			if err := checkExported[T](); err != nil {
				return permanentf("step %q: %w", name, err)
			}
			value, err := callInScope(job, name, run)
			if err != nil {
				job.steps.failed.Store(true)
				return err
			}
			step.Value, err = job.encodeStep(name, &value)
			if err != nil {
				return permanentf("step %q succeeded, but its value is not JSON: %w", name, err)
			}
			return job.saveStep(step)
		})
	}
	if err != nil {
		return none, err
	}
	return stepValue[T](name, step.Value)
}

// Sleep suspends the job for d, and returns [ErrSuspended]. In later runs it returns nil.
func Sleep(ctx context.Context, job *Job, name string, d time.Duration) error {
	if job.engine != nil {
		_, _, err := waitDurably[any](ctx, job.engine, journalEntry{Kind: kindSleep, Name: name}, d)
		return err
	}
	step, saved, err := job.enterStep(ctx, name, kindSleep)
	if err != nil || saved {
		return err
	}
	if d > maxDelay {
		return permanentf("step %q sleeps for %s; the limit is 366 days", name, d)
	}
	_, err = job.suspendAtStep(ctx, step, "+SNOOZE "+formatDelay(d))
	return err
}

// WaitFor returns the value of the signal with this name; see [Ref.Signal]. If there is none yet, it suspends the job and
// returns [ErrSuspended]. The job runs again when the signal arrives, or else after timeout, which may be [Forever].
// After a timeout, received is false, also in all later runs. In a workflow, a value that does not decode into T is
// quarantined in the job's timeline, and the wait continues.
func WaitFor[T any](ctx context.Context, job *Job, name string, timeout time.Duration) (value T, received bool, err error) {
	if job.engine != nil {
		wait := journalEntry{Kind: kindSignal, Name: name, Signals: []string{name}}
		event, received, err := waitDurably[T](ctx, job.engine, wait, timeout)
		return event.Value, received, err
	}
	if err := checkSignalName(name); err != nil {
		return value, false, Permanent(err)
	}
	step, saved, err := job.enterStep(ctx, name, kindSignal)
	if saved {
		timeout = 0 // the wait is over
	}
	if err == nil && (!saved || step.State == stepWaiting) {
		step, err = job.awaitSignal(ctx, step, timeout)
	}
	if err != nil || step.State != stepReceived {
		return value, false, err
	}
	value, err = decode[T](step.Value)
	if err != nil {
		return value, false, permanentf("the value of signal %q does not decode: %w", name, err)
	}
	return value, true, nil
}

// awaitSignal suspends the job, or saves the step with its signal or timeout.
func (j *Job) awaitSignal(ctx context.Context, step savedStep, timeout time.Duration) (savedStep, error) {
	step.State = stepWaiting
	answer, err := j.suspendAtStep(ctx, step, "+SIGNAL "+step.Name+" "+formatWait(timeout))
	if err != nil {
		return step, err
	}
	step.State = stepTimeout
	if value, received := strings.CutPrefix(answer, answerValue); received {
		step.State = stepReceived
		step.Value = json.RawMessage(strings.TrimSpace(value))
	}
	if len(step.Value) > 0 && !json.Valid(step.Value) {
		return step, permanentf("the value of signal %q is not JSON: %.100q", step.Name, step.Value)
	}
	return step, j.saveStep(step)
}

func stepValue[T any](name string, saved []byte) (T, error) {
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

// A checkpoint has the saved steps of a job, in the format that all libraries and the console share.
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

// taskSteps is the state of a run's steps in a plain task, which saves them in its checkpoint. A workflow uses an engine.
type taskSteps struct {
	// mu is held during each write of the checkpoint, so that an older one cannot overtake a newer one.
	mu      sync.Mutex
	saved   []savedStep
	entered map[string]bool // nil until the first step
	running int
	// idle is closed when running returns to 0.
	idle chan struct{}
	// failed is set once the function of a step has returned an error.
	failed atomic.Bool
}

func (s *taskSteps) index(name string) int {
	return slices.IndexFunc(s.saved, func(step savedStep) bool { return step.Name == name })
}

// stopCause returns the reason why no further step may start, if there is one.
func (j *Job) stopCause(ctx context.Context) error {
	if j.owner == nil {
		return invalidf("steps need a job from Client.Work or from a TestClient")
	}
	if err := context.Cause(&j.ctx); err != nil {
		return err
	}
	return context.Cause(ctx)
}

// enterStep claims the name of a step for this run. It returns the saved step, or else a new one.
func (j *Job) enterStep(ctx context.Context, name, kind string) (step savedStep, saved bool, err error) {
	s := &j.steps
	jobHost{j}.warnIfDebounced(`to let it finish, declare it with NewWorkflow and OnReplace("finish")`)
	if s.failed.Load() {
		j.recommendWorkflow("continues after a failed step, which a later run repeats")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := j.stopCause(ctx); err != nil {
		j.noteRejectedCall(kind, err)
		return step, false, err
	}
	if s.entered == nil {
		data, err := base64.StdEncoding.DecodeString(j.Header(hdrCheckpoint))
		earlier, invalid := decode[checkpoint](data)
		if err != nil || invalid != nil {
			return step, false, permanentf("the job's checkpoint does not hold steps: %.100q", data)
		}
		s.saved, s.entered = earlier.Steps, map[string]bool{}
	}
	step = savedStep{Name: name, Kind: kind}
	if i := s.index(name); i >= 0 {
		step, saved = s.saved[i], true
	}
	return step, saved, claimName(s.entered, name, kind, step.Kind)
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

// noteRejectedCall recommends a workflow if a wait was rejected because another wait has already suspended the job.
func (j *Job) noteRejectedCall(kind string, cause error) {
	if kind != kindStep && errors.Is(cause, ErrSuspended) {
		j.recommendWorkflow("opens two waits at once, which then run one after the other")
	}
}

func (j *Job) recommendWorkflow(pattern string) {
	if _, repeated := j.client.warnedOnce.LoadOrStore(j.handler.task, true); !repeated {
		j.client.log().Warn("holdfast: the handler "+pattern+"; declare it as a workflow, with NewWorkflow",
			"queue", j.Queue, "task", j.Task)
	}
}

// runStep calls work, and keeps the job from being suspended meanwhile. findCaller looks for its name on the stack.
func (j *Job) runStep(ctx context.Context, work func() error) error {
	s := &j.steps
	s.mu.Lock()
	if err := j.stopCause(ctx); err != nil {
		s.mu.Unlock()
		return err
	}
	s.running++
	if s.running == 1 {
		s.idle = make(chan struct{})
	}
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.running--
		if s.running == 0 {
			close(s.idle)
		}
	}()
	return work()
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
		case name == "(*Job).runStep", name == "callStepFunction":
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

// saveStep stores a step. It does so even if the handler's context has ended, because the step's work is done.
func (j *Job) saveStep(step savedStep) error {
	j.steps.mu.Lock()
	defer j.steps.mu.Unlock()
	r, err := j.writeCheckpoint(step, "+WPI")
	if err != nil {
		return err
	}
	return j.stepError(step, r.answer)
}

// suspendAtStep stores a step with a reply that may suspend the job, once no other step is running. If the job keeps
// running, it returns the server's answer.
func (j *Job) suspendAtStep(ctx context.Context, step savedStep, body string) (string, error) {
	if findCaller() == fromStep {
		return "", errWaitInStep(step.Name)
	}
	s := &j.steps
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.running > 0 && j.stopCause(ctx) == nil {
		idle := s.idle
		s.mu.Unlock()
		select {
		case <-idle:
		case <-ctx.Done():
		case <-j.ctx.Done():
		}
		s.mu.Lock()
	}
	if err := j.stopCause(ctx); err != nil {
		j.noteRejectedCall(step.Kind, err)
		return "", err
	}
	j.lease.suspending.Store(true)
	defer j.lease.suspending.Store(false)
	r, err := j.writeCheckpoint(step, body)
	switch {
	case err != nil:
		return "", err
	case j.endIfSuspended(r):
		return "", ErrSuspended
	}
	return r.answer, j.stepError(step, r.answer)
}

// writeCheckpoint sends a reply with the checkpoint that includes step, and waits for the answer. The caller holds steps.mu.
func (j *Job) writeCheckpoint(step savedStep, body string) (*reply, error) {
	if j.ended.Load() {
		return nil, cmp.Or(context.Cause(&j.ctx), errReturned)
	}
	next := slices.Clone(j.steps.saved)
	if i := j.steps.index(step.Name); i >= 0 {
		next[i] = step
	} else {
		next = append(next, step)
	}
	data, err := json.Marshal(checkpoint{next})
	if err != nil {
		return nil, permanentf("step %q: %w", step.Name, err)
	}
	r := j.awaitAnswer(body, headers{{hdrCheckpoint, base64.StdEncoding.EncodeToString(data)}}, step.Name)
	if checkpointAccepted(r.answer) {
		j.steps.saved = next
	}
	return r, nil
}

func checkpointAccepted(answer string) bool {
	return answer == "" || answer == answerNoSignal || strings.HasPrefix(answer, answerValue)
}

// stepError returns the error for the answer to a write of the checkpoint.
func (j *Job) stepError(step savedStep, answer string) error {
	switch {
	case checkpointAccepted(answer):
		return nil
	case j.stopIfRunOver(answer):
		return context.Cause(&j.ctx)
	case strings.HasPrefix(answer, answerTooLarge):
		return permanentf("step %q makes the job's checkpoint too large%s; store large values elsewhere",
			step.Name, strings.TrimPrefix(answer, answerTooLarge))
	}
	return errForAnswer(fmt.Sprintf("step %q", step.Name), answer)
}

// stopIfRunOver ends the handler's context if an answer shows that the run is over, and reports whether it does.
func (j *Job) stopIfRunOver(answer string) bool {
	switch {
	case answer == answerCancelled:
		j.stop(ErrCancelled)
	case answer != answerLeaseLost && answer != answerAbandoned:
		return false
	case time.Until(j.ctx.deadline) < tick: // the server's timeout starts a little earlier
		j.stop(errTimeout)
	default:
		j.stop(ErrLeaseLost)
	}
	j.lease.revoked.Store(true)
	return true
}
