package holdfast

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/loop"
	"github.com/holdfast-mq/holdfast/clients/go/wire"
)

// NewWorkflow declares a task whose handler behaves as if it ran once, without interruption.
//
// The handler starts from the top in every run, and its durable calls return what they returned before: [Step], [Sleep],
// [WaitFor], [Receive], [ReceiveAll], [WaitForAny], [Ask] and [Map]. Each needs a name that is unique within the job.
// A call's error is a [*StepFailedError], after which the handler may compensate, or it matches [ErrSuspended], and the
// handler must return it. Deferred functions run at each suspension, so acquire resources inside steps.
//
// Calls may run in several goroutines, and one suspension covers all their waits. Which of them ends first may differ
// between runs; only [WaitForAny] saves the winner of a race. If the handler cancels the context of an unfinished call, as
// an errgroup does, the call returns the context's cause. If that is a StepFailedError, it also does in later runs.
// A context's deadline ends no call, so give [StepContext] a [Timeout].
//
// A job whose saved arguments or values this code cannot read is put off until a rollback or a fix. Besides the defaults of
// its jobs, a workflow takes the options [Version], [Children], [OnUnread] and [OnReplace].
//
// Only workflows have steps. If a task of [NewTask] makes a durable call, its job is put off until the task is declared
// with NewWorkflow. The call then unwinds the handler with a panic, or returns [ErrSuspended] in another goroutine.
func NewWorkflow[A, R any](queue, name string, defaults ...Option) *Task[A, R] {
	options, defaults := splitWorkflowOptions(defaults)
	task := NewTask[A, R](queue, name, defaults...)
	task.workflow, task.options = true, options
	task.template.err = cmp.Or(task.template.err, options.validate(name))
	return task
}

// A StepFailedError is the saved, final failure of a workflow's step or map. It is the same in every run, so it does not
// wrap the step's own error. If the handler returns it, also wrapped, the job becomes a dead letter.
type StepFailedError struct {
	Step string
	// Type is the name of the cause's type, such as "url.Error", or "error" for one of the packages errors and fmt.
	Type    string
	Message string
	// Fields is the JSON object of the cause. It is {} if the cause has no exported fields, or over 3 KiB of them.
	// It lacks those that may hold secrets; see [WithErrorFields].
	// For a map, it has those of the child's [JobError], and those of the child's own error.
	Fields json.RawMessage

	child error
}

func (e *StepFailedError) Error() string { return fmt.Sprintf("step %q failed: %s", e.Step, e.Message) }

// Unwrap returns the [*JobError] of a map's failed child, [ErrResultLost] if the step has failed with that, or nil.
func (e *StepFailedError) Unwrap() error { return e.child }

const maxShortError = 512

type savedError struct {
	Type    string          `json:"type"`
	Message string          `json:"message"`
	Fields  json.RawMessage `json:"fields"`
}

func encodeError(err error, fields json.RawMessage, secrets secretPatterns) json.RawMessage {
	name, _ := errorType(err)
	if errors.Is(err, ErrResultLost) {
		name = lostErrorType
	}
	return json.RawMessage(toJSON(savedError{name, cutText(secrets.mask(fmt.Sprint(err)), maxErrorText/2), fields}))
}

// stepError returns the [*StepFailedError] of a saved failure.
func (c *savedCall) stepError() error {
	if len(c.children) > 0 {
		child := c.children[0]
		return &StepFailedError{
			Step: c.Name, Type: "holdfast.JobError", Message: fmt.Sprintf("item %d: %v", child.Position, child.jobError()),
			Fields: mergeFields(child.Fields, json.RawMessage(toJSON(child.jobError()))), child: child.jobError(),
		}
	}
	cause, _ := decode[savedError](c.value)
	failed := &StepFailedError{Step: c.Name, Type: cause.Type, Message: cause.Message, Fields: cause.Fields}
	if cause.Type == lostErrorType {
		failed.child = ErrResultLost
	}
	return failed
}

// StepWith is [Step] with its own [MaxAttempts] or [Backoff] in place of the job's.
func StepWith[T any](ctx context.Context, job *Job, name string, run func() (T, error), options ...Option) (T, error) {
	if job.engine == nil {
		return *new(T), job.refuseCall("StepWith")
	}
	return runStep(ctx, job, name, run, options)
}

// StepContext is [StepWith] for a function that takes a context, and also accepts a [Timeout]. That limits each try: its
// context ends, and the error that run then returns is retried like any other. A value that arrives late is still saved.
func StepContext[T any](
	ctx context.Context, job *Job, name string, run func(context.Context) (T, error), options ...Option,
) (T, error) {
	if job.engine == nil {
		return *new(T), job.refuseCall("StepContext")
	}
	var timeout time.Duration
	options = slices.DeleteFunc(slices.Clone(options), func(option Option) bool {
		h, _ := option.(header)
		isTimeout := h.name == hdrTimeout && parseDuration(h.value) > 0
		if isTimeout {
			timeout = parseDuration(h.value)
		}
		return isTimeout
	})
	return runStep(ctx, job, name, func() (T, error) { return callWithin(ctx, timeout, run) }, options)
}

// callWithin calls a function with a context that ends after timeout, unless that is 0.
func callWithin[T any](ctx context.Context, timeout time.Duration, run func(context.Context) (T, error)) (T, error) {
	if timeout == 0 {
		return run(ctx)
	}
	expired := fmt.Errorf("the try has timed out after %v: %w", timeout, context.DeadlineExceeded)
	bounded, cancel := context.WithTimeoutCause(ctx, timeout, expired)
	defer cancel()
	value, err := run(bounded)
	if err != nil && errors.Is(context.Cause(bounded), expired) && !errors.Is(err, expired) {
		err = fmt.Errorf("the try has timed out after %v: %w", timeout, err)
	}
	return value, err
}

func runStep[T any](ctx context.Context, job *Job, name string, run func() (T, error), options []Option) (T, error) {
	var result T
	err := job.engine.runCall(ctx, name, kindStep, func(c *durableCall) error {
		policy, err := parseStepOptions(options)
		if len(options) > 0 && c.origin == fromStep {
			err = errors.New("it is retried with the step around it, so give the options to that one")
		}
		err = cmp.Or(err, checkExported[T]())
		if err != nil {
			return permanentf("step %q: %w", name, err)
		}
		replayed := c.saved().isOutcome()
		for err == nil && !c.saved().isOutcome() {
			err = c.tryStep(policy, job.encodeWork, func() (any, error) {
				value, err := callInScope(job, name, run)
				return &value, err
			})
		}
		// A saved failure leaves err nil here. runCall returns that failure.
		if err == nil && c.saved().State == stepDone {
			result, err = stepValue[T](name, c.saved().value)
			if err == nil && replayed {
				if err := checkRenames[T](c.saved().value); err != nil {
					return unreadablef("the saved value of step %q does not fit its type: %w", name, err)
				}
			}
		}
		if replayed && !errors.Is(err, ErrResultLost) {
			return asUnreadable(err)
		}
		return err
	})
	return result, err
}

// A retryPolicy has the attempts of a step, and its pauses in milliseconds.
type retryPolicy struct {
	Attempts  int
	Base, Max int64
}

// parseStepOptions returns a step's own retry settings. Those that it leaves at 0 come from the job.
func parseStepOptions(options []Option) (p retryPolicy, err error) {
	for _, option := range options {
		switch h, _ := option.(header); h.name {
		case hdrMaxAttempts:
			p.Attempts, _ = strconv.Atoi(h.value)
			if p.Attempts < 1 {
				return p, errors.New("its MaxAttempts must be 1 or more")
			}
		case hdrBackoff:
			base, longest, _ := strings.Cut(h.value, ",")
			p.Base = parseDuration(base).Milliseconds()
			p.Max = parseDuration(longest).Milliseconds()
			maxBelowBase := longest != "" && p.Max < p.Base
			if p.Base < 1 || maxBelowBase {
				return p, errors.New("its Backoff must start at a millisecond or more, and not above its longest pause")
			}
		case hdrTimeout:
			return p, errors.New("its Timeout must be above 0, and needs StepContext, whose function gets a context")
		default:
			return p, errors.New("a step takes no options but MaxAttempts and Backoff, and Timeout in StepContext")
		}
	}
	return p, nil
}

// pauseAfter returns the pause after a failed try, which counts from 1.
func (p retryPolicy) pauseAfter(try int, err error) time.Duration {
	if retry := (loop.RetryError{}); errors.As(err, &retry) {
		return retry.Delay
	}
	limit := p.Base
	for ; try > 1 && limit < p.Max; try-- {
		limit = min(2*limit, p.Max)
	}
	return fromMillis(limit - rand.N(limit/2+1)) //nolint:gosec // jitter
}

// completePolicy fills the unset settings of a step with the job's, which it requests from the server once per run.
func (e *engine) completePolicy(own retryPolicy) (retryPolicy, error) {
	if e.policy == nil {
		answer, err := e.sendWithinQuota(e.host.request, "+POLICY")
		policy, invalid := decode[retryPolicy]([]byte(strings.TrimPrefix(answer, "+POLICY ")))
		if invalid != nil {
			return own, cmp.Or(err, errForAnswer("a failed try", answer))
		}
		e.policy = &policy
	}
	job := e.policy
	return retryPolicy{cmp.Or(own.Attempts, job.Attempts), cmp.Or(own.Base, job.Base), cmp.Or(own.Max, job.Max)}, nil
}

// awaitNextTry waits for the step's backoff, and returns an error if its function must not start.
func (c *durableCall) awaitNextTry() error {
	err := c.stopCause()
	if err == nil && c.saved().State == stepRetrying {
		err = c.awaitEvent(&openWait{waitSpec: waitSpec{Retry: true}, ask: c.ask}, nil)
	}
	if err == nil {
		err = c.pollAsk(c.saved().State)
	}
	if err == nil && c.origin != fromStep && c.host.draining() {
		return errDraining
	}
	return err
}

// tryStep waits for the step's backoff, calls its function once, and saves the result.
func (c *durableCall) tryStep(
	policy retryPolicy, encode func(what string, value any) []byte, run func() (any, error),
) error {
	err := c.awaitNextTry()
	if err != nil {
		return err
	}
	entry := &journalEntry{Kind: kindStep, Name: c.name, State: stepDone, Tries: c.saved().Tries + 1}
	started := time.Now()
	inner := len(c.steps)
	c.withoutLock(func() {
		err = callStepFunction(func() error {
			value, err := run()
			if err == nil {
				entry.value = encode("the value of step "+c.name, value)
			}
			return err
		})
	})
	entry.Took = time.Since(started).Milliseconds()
	skippedSavedStep := c.origin == fromHandler && c.unreachedOutcome != "" && !c.journal.edited
	if entry.Tries == 1 && skippedSavedStep {
		passed := passedStepAdvice(c.name, c.unreachedOutcome)
		c.withoutLock(func() { c.host.warn(passed) })
	}
	switch {
	case err != nil && c.origin == fromStep:
		c.innerFailed = true
		return err
	case err != nil:
		for _, name := range c.steps[inner:] { // the next try calls its inner steps again
			delete(c.entered, name)
		}
		return c.saveFailedTry(entry, policy, err)
	case entry.Tries == 1:
		entry.Tries = 0 // omits the field from the JSON in the usual case, a success at the first try
	}
	return c.saveEntry(entry)
}

// callStepFunction marks the stack for findCaller.
func callStepFunction(run func() error) error { return catchPanic(run) }

// saveFailedTry saves a failed try as "retrying", with its pause, or as "failed" if the error is permanent or no try is
// left. It saves nothing if the run or the call was cancelled.
func (c *durableCall) saveFailedTry(entry *journalEntry, policy retryPolicy, cause error) error {
	if c.ctx.Err() != nil || errors.Is(c.callCtx.Err(), context.Canceled) {
		return c.stopCause()
	} else if errors.Is(cause, ErrSuspended) { // a Snooze, or the halt of an inner step
		return cause
	}
	failure := failedTryError{fmt.Errorf("step %q, try %d: %w", c.name, entry.Tries, cause)}
	text := errorText(failure, c.host.secrets())
	entry.State = stepFailed
	c.withoutLock(func() { entry.value = encodeError(cause, c.host.causeFields(cause), c.host.secrets()) })
	if !errors.As(cause, new(loop.PermanentError)) && !errors.As(cause, new(*StepFailedError)) {
		policy, err := c.completePolicy(policy)
		if err != nil {
			return err
		}
		entry.planRetry(c.saved(), policy, cause)
		if entry.State == stepFailed && isHeld(cause) {
			const note = "\nThe step has been held for 3 days."
			text = cutText(text, maxErrorText-len(note)) + note
		}
	}
	if entry.State == stepFailed {
		if err := c.pollAsk(stepFailed); err != nil {
			c.withoutLock(func() { c.host.warn(failure) })
			return err
		}
	}
	pending := c.queueEntry(entry, appendOptions{Errors: []string{text}})
	c.withoutLock(func() { c.host.warn(failure) })
	return c.awaitSave(pending)
}

// planRetry turns the entry of a failed try into "retrying", with its pause, unless that try was the last.
func (e *journalEntry) planRetry(previous *savedCall, policy retryPolicy, cause error) {
	e.Held, e.HeldSince = previous.Held, previous.firstHold()
	var isLast bool
	var shortest time.Duration
	if isHeld(cause) {
		isLast = e.countHold(previous, policy.Attempts)
		shortest = time.Duration(e.Held-quickHolds) * time.Second
		if retry, delayed := errors.AsType[loop.RetryError](cause); delayed {
			shortest = heldWait(retry.Delay, e.Held)
		}
	} else {
		isLast = policy.Attempts > 0 && e.Tries >= policy.Attempts
	}
	if !isLast {
		e.State = stepRetrying
		e.MS = toMillis(max(policy.pauseAfter(e.Tries+e.Held, cause), shortest))
	}
}

// A failedTryError is logged each time, unlike other warnings.
type failedTryError struct{ error }

func (e failedTryError) Unwrap() error { return e.error }

// Receive takes the oldest message of a topic from a workflow's mailbox; see [Ref.Send]. It waits like [WaitFor].
func Receive[T any](
	ctx context.Context, job *Job, name, topic string, timeout time.Duration,
) (value T, received bool, err error) {
	if job.engine == nil {
		return value, false, job.refuseCall("Receive")
	}
	wait := journalEntry{Kind: kindReceive, Name: name, Topics: []string{topic}}
	event, received, err := waitDurably[T](ctx, job.engine, wait, timeout)
	return event.Value, received, err
}

// Sources has the names of the signals and topics that [WaitForAny] waits for.
type Sources struct{ Signals, Topics []string }

// An Event is a signal or a message.
type Event[T any] struct {
	// Name is that of the signal or the topic.
	Name  string
	Value T
}

// WaitForAny returns the earliest of several signals and messages of a workflow, and leaves the others. It waits like
// [WaitFor]. If the values differ in type, let T be [json.RawMessage].
func WaitForAny[T any](
	ctx context.Context, job *Job, name string, from Sources, timeout time.Duration,
) (event Event[T], received bool, err error) {
	if job.engine == nil {
		return event, false, job.refuseCall("WaitForAny")
	}
	wait := journalEntry{Kind: kindAny, Name: name, Signals: from.Signals, Topics: from.Topics}
	return waitDurably[T](ctx, job.engine, wait, timeout)
}

// waitDurably implements Sleep, WaitFor, Receive and WaitForAny. wait is the entry that describes the wait.
func waitDurably[T any](
	ctx context.Context, e *engine, wait journalEntry, timeout time.Duration,
) (event Event[T], received bool, err error) {
	err = e.runCall(ctx, wait.Name, wait.Kind, func(c *durableCall) (err error) {
		if !c.saved().isOutcome() {
			err = c.awaitOutcome(&wait, timeout, checkDecodes[T])
		}
		if saved := c.saved(); err == nil && saved.State == stepDone {
			event.Value, err = stepValue[T](c.name, saved.value)
			event.Name = cmp.Or(saved.Signal, saved.Topic)
			received = err == nil
			return asUnreadable(err)
		}
		return err
	})
	return event, received, err
}

func checkDecodes[T any](value []byte) error {
	_, err := decode[T](value)
	return err
}

func errLongWait(name string, timeout time.Duration) error {
	return permanentf("step %q waits for %s; the limit is 366 days", name, timeout)
}

// awaitOutcome validates a wait, saves it if it is new, and blocks until its outcome is saved. check validates a value.
func (c *durableCall) awaitOutcome(wait *journalEntry, timeout time.Duration, check func([]byte) error) error {
	sources := slices.Concat(wait.Signals, wait.Topics)
	switch {
	case timeout > wire.MaxDelay && (timeout != Forever || c.kind == kindSleep):
		return errLongWait(c.name, timeout)
	case len(sources) == 0 && c.kind != kindSleep:
		return permanentf("step %q waits for no signal and no topic; name one, or use Sleep", c.name)
	case slices.ContainsFunc(sources, func(name string) bool { return !isWord(name, "") }):
		return permanentf("step %q: one of the names %.100q is empty, or has a space or a control character",
			c.name, sources)
	}
	saved := c.saved()
	wait.State = stepWaiting
	wait.MS = cmp.Or(saved.MS, toMillis(timeout))
	var begun *pendingEntry
	lacksDeadline := saved.MS != nil && saved.Until == 0
	if saved.State == "" || lacksDeadline { // a checkpoint's wait has no time
		begun = c.queueEntry(wait, appendOptions{})
	}
	spec := waitSpec{Signals: wait.Signals, Topics: wait.Topics, All: wait.All}
	return c.awaitEvent(&openWait{waitSpec: spec, check: check}, begun)
}

// Restart starts a running job of the workflow again, with new arguments and without its saved steps and received signals.
// The job keeps its ID, key, TTL and unread messages. Use it in each round of an endless loop. The handler must return the
// error, which matches [ErrSuspended].
func (t *Task[A, R]) Restart(ctx context.Context, job *Job, args A) error {
	if job.engine == nil {
		return job.refuseCall("Restart")
	}
	var next Request
	t.prepareJob(job.client, &next, &args)
	switch {
	case next.Queue != job.Queue || next.Task != job.Task:
		next.err = fmt.Errorf("a job of %s cannot restart as %s; enqueue that task in a step", job.Task, next.Task)
	case findCaller() == fromStep:
		next.err = errors.New("a workflow cannot restart inside the function of a step")
	}
	return job.engine.requestRestart(next.Args, cmp.Or(Permanent(next.err), context.Cause(ctx)))
}
