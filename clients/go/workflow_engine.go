package holdfast

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/loop"
)

const (
	// lingerTime is how long a handler with several goroutines must make no durable call before its job is suspended.
	lingerTime = 20 * time.Millisecond
	// maxWakes is how often in a row a job is woken for a late call without saving an entry. The limit prevents an endless
	// loop, because the suspension itself may cause such calls.
	maxWakes = 3
	// strayStepWait is how long a handler's success waits for the steps that it has left running.
	strayStepWait = 5 * time.Second
)

var (
	errWithdrawnCall = errors.New("the context of the durable call was cancelled")
	errDraining      = fmt.Errorf("%w: %w", ErrShutdown, Snooze(0))
	errRestarting    = fmt.Errorf("%w, and restarts", ErrSuspended)
)

// An engineHost connects an engine to its job, on a server or in a test client.
type engineHost interface {
	// request sends a reply that keeps the lease. If the answer shows that the run is over, the error is the cause.
	// keep names the steps that the reply saves as done.
	request(body string, keep ...string) (answer string, err error)
	// release is like request, for a reply that may end the run. The answer is empty if the run has ended.
	release(body string, keep ...string) (answer string, err error)
	// wake makes the job ready again after a suspension.
	wake(body string)
	// appendLimit returns the maximum size of an append with several entries.
	appendLimit() int
	draining() bool
	warn(err error)
	// causeFields returns the fields that are saved with a failed try.
	causeFields(err error) json.RawMessage
	secrets() secretPatterns
}

// An engine decides the outcomes of the durable calls of one run of a workflow. It does no I/O.
//
// Each run calls the handler from its start. A call whose outcome is in the journal returns that outcome at once, which is
// a replay. A new call queues an entry for the journal, and blocks until writeLoop has saved it. When all active calls are
// waits, such as sleeps, writeLoop suspends the job. The calls then return ErrSuspended, and a later run continues.
//
// Go does not show whether the handler's other goroutines are blocked too. For example, one branch may sleep for a day
// while another is about to begin a step. The engine therefore lingers for a short time before it suspends the job. If a
// call arrives even later, the engine wakes the job, and the next run lingers longer.
type engine struct {
	host    engineHost
	ctx     context.Context //nolint:containedctx // the run's
	options workflowOptions
	// finishesByDefault is set if a debounce must not cancel the job once it has saved a step or a map, because the job
	// would leave its work half done. Its entries then tell the server so.
	finishesByDefault bool

	mu sync.Mutex
	// changed is broadcast after each change of the fields below, and when a context or a timer ends.
	changed sync.Cond
	journal *journal
	policy  *retryPolicy    // the job's own, which steps inherit; nil until a step needs it
	entered map[string]bool // the names of this run's calls, none of which may be used twice
	// steps has the names of the entered steps, in order.
	steps []string
	// unreachedOutcome names the call with the newest outcome of earlier runs, until this run reaches it. Progress resets
	// the job's attempts, and only the outcomes after that call count as progress. Otherwise a handler that takes a new path
	// in each run and then fails would never run out of attempts.
	unreachedOutcome string
	progressed       bool // the next append reports progress
	// unreachedCall names the call with the newest entry of earlier runs, until this run reaches it. A mistake before that
	// call shows that a deploy has changed the code, so the job is put off instead of failed.
	unreachedCall string
	// unreachedWaits has the sleeps, signal waits and maps that the job saved as a plain task, until this run reaches them.
	// A plain task saved no failures, so a step without an entry before those has failed. unsavedFailures names such steps.
	unreachedWaits  map[string]bool
	unsavedFailures []string
	// unacted names the failures that the handler has seen since its last new call. If it makes another, it has acted on
	// them: it may have refunded a payment because a booking has failed. A redrive must not retry that booking, so an entry
	// records the fact. actedEntry is the latest such entry.
	unacted    []string
	actedEntry *pendingEntry
	// unseen has the calls that received a message after the handler's end. Their messages go back to the mailbox.
	unseen []*savedCall

	activeCalls int             // the calls that have not returned, including those in waits
	waits       []*openWait     // the calls that wait for an event, which writeLoop polls for at nextPoll
	pending     []*pendingEntry // the entries that are not saved yet
	closing     []askChange     // the asks that the next append closes
	// sendsSingly is set once an append of several entries was too large, to find the entry that is.
	sendsSingly bool
	linger      time.Duration // how long after lastCall the job may be suspended
	lastCall    time.Time
	nextPoll    time.Time
	suspending  bool // the server has yet to answer a request to suspend the job, so new calls wait

	// haltCause is the reason why no further call may start, or nil.
	haltCause error
	suspended bool
	// unwinding is set once the handler's own goroutine has got ErrSuspended. Its further calls, such as deferred ones, are
	// no reason to wake the job.
	unwinding   bool
	woken       bool // the suspension was undone
	closed      bool // the run has ended, and writeLoop exits
	restartArgs []byte
}

func newEngine(ctx context.Context, host engineHost, saved *journal, linger time.Duration) *engine {
	e := &engine{host: host, ctx: ctx, journal: saved, entered: map[string]bool{}}
	e.unreachedOutcome = saved.newestCall((*journalEntry).isOutcome)
	e.unreachedCall = saved.newestCall(func(*journalEntry) bool { return true })
	e.unreachedWaits = maps.Clone(saved.checkpointWaits)
	e.changed.L, e.linger = &e.mu, linger
	for _, busy := range saved.busy {
		e.linger = 2 * max(e.linger, busy, lingerTime)
	}
	return e
}

func (e *engine) broadcast() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.changed.Broadcast()
}

// waitUntil releases the lock until a condition holds.
func (e *engine) waitUntil(done func() bool) {
	for !done() {
		e.changed.Wait()
	}
}

func (e *engine) withoutLock(work func()) {
	e.mu.Unlock()
	defer e.mu.Lock()
	work()
}

// halt rejects all further calls, and returns the cause of the first halt. It changes nothing if cause is nil.
func (e *engine) halt(cause error) error {
	if e.haltCause == nil && cause != nil {
		e.haltCause = cause
		e.changed.Broadcast()
	}
	return e.haltCause
}

// runHandler calls the handler, and returns the error with which the run ends.
func (e *engine) runHandler(handler func() error) error {
	unwatch := context.AfterFunc(e.ctx, e.broadcast)
	defer unwatch()
	go e.writeLoop()
	e.mu.Lock()
	defer e.mu.Unlock()
	defer func() { // also after runtime.Goexit
		e.closed = true
		e.haltCause = cmp.Or(e.haltCause, loop.ErrReturned)
		e.changed.Broadcast()
	}()
	var err error
	e.withoutLock(func() { err = catchPanic(handler) })
	e.waitUntil(func() bool { return !e.suspending })
	if !e.suspended {
		return e.endRun(cmp.Or(e.haltCause, e.explainTimeout(e.explainUnsavedFailure(err))))
	}
	if !e.unwinding && !errors.Is(err, ErrSuspended) {
		e.wakeJob()
	}
	return cmp.Or(err, ErrSuspended)
}

// explainTimeout adds to a handler's error that its run has timed out while it was in no durable call.
func (e *engine) explainTimeout(err error) error {
	deadline, _ := e.ctx.Deadline()
	if err == nil || !errors.Is(context.Cause(e.ctx), loop.ErrTimeout) || e.activeCalls > 0 || e.lastCall.After(deadline) {
		return err
	}
	return fmt.Errorf("%w; the run timed out outside any durable call, so move slow work and locks into steps", err)
}

// endRun waits until the running steps are saved, and restarts the job if the handler has asked for that.
func (e *engine) endRun(err error) error {
	succeeded := err == nil || errors.Is(err, errRestarting)
	_ = e.halt(loop.ErrReturned)
	if succeeded {
		e.actOnFailures()
	} else {
		err = e.saveEscaped(err)
	}
	deadline := time.Now().Add(strayStepWait)
	timer := time.AfterFunc(strayStepWait, e.broadcast)
	defer timer.Stop()
	e.waitUntil(func() bool {
		graceIsOver := succeeded && !time.Now().Before(deadline)
		return len(e.pending)+len(e.closing) == 0 && (e.activeCalls == 0 || graceIsOver)
	})
	if succeeded {
		err = cmp.Or(e.returnMessages(), err)
	}
	e.closed = true
	if e.activeCalls > 0 {
		e.warnf("the handler has returned while a step runs, whose value is not saved; wait for its goroutine")
	}
	if errors.As(err, new(*StepFailedError)) {
		err = Permanent(err)
	}
	switch {
	case succeeded && e.actedEntry != nil && e.actedEntry.err != nil:
		return e.actedEntry.err
	case errors.Is(err, errRestarting):
		return e.sendRestart()
	}
	return err
}

func (e *engine) warnf(format string, args ...any) {
	e.withoutLock(func() { e.host.warn(fmt.Errorf(format, args...)) })
}

// requestRestart halts the run, which then ends with new arguments. If invalid is not nil, it ends with that error.
func (e *engine) requestRestart(args []byte, invalid error) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.admitCall(findCaller()) == nil {
		e.restartArgs = args
	}
	return asSuspension(e.halt(cmp.Or(invalid, errRestarting)))
}

// nextRound returns the options of a restart.
func (e *engine) nextRound() roundOptions {
	round := roundOptions{Version: e.options.version}
	for _, c := range e.journal.calls {
		if c.Signal != "" && !slices.Contains(round.Signals, c.Signal) {
			round.Signals = append(round.Signals, c.Signal)
		}
	}
	return round
}

// doneOptions returns the options of the +DONE that follows the handler's success. The server may restart a digest unasked.
func (e *engine) doneOptions() roundOptions {
	e.mu.Lock()
	defer e.mu.Unlock()
	round := e.nextRound()
	round.OnUnread = e.options.onUnread
	return round
}

func (e *engine) sendRestart() (err error) {
	answer, err := e.sendWithinQuota(e.host.release, "+RESTART "+toJSON(e.nextRound())+"\n"+string(e.restartArgs))
	if err == nil && answer != "" {
		err = errForAnswer("the restart", answer)
	}
	return cmp.Or(err, ErrSuspended)
}

// wakeJob undoes a suspension that happened while a goroutine of the handler was still busy.
func (e *engine) wakeJob() {
	if e.woken || len(e.journal.busy) >= maxWakes {
		return
	}
	e.woken = true
	busy := time.Since(e.lastCall)
	if busy > e.linger+5*lingerTime {
		e.warnf("the handler was busy outside a step when its job was suspended; move slow work into steps")
	}
	e.withoutLock(func() { e.host.wake("+WAKE " + strconv.FormatInt(busy.Milliseconds()+1, 10)) })
}

// admitCall returns an error if no call may start. A call that arrives after the suspension wakes the job, unless it comes
// from the handler's own goroutine while that returns ErrSuspended.
func (e *engine) admitCall(from callOrigin) error {
	e.waitUntil(func() bool { return !e.suspending })
	if e.suspended && (from != fromHandler || !e.unwinding) {
		e.wakeJob()
	}
	e.lastCall = time.Now()
	if from == fromGoroutine {
		e.linger = max(e.linger, lingerTime)
	}
	return e.halt(context.Cause(e.ctx))
}

// actOnFailures queues an entry which records that the handler has continued after the failures that it has seen.
func (e *engine) actOnFailures() {
	if len(e.unacted) == 0 {
		return
	}
	var effects appendOptions
	for _, name := range e.unacted {
		if c := e.journal.calls[name]; c.Kind == kindMap {
			effects.Acted = append(effects.Acted, actedBatch{c.Batch, c.Failed})
		}
	}
	e.actedEntry = e.queueEntry(&journalEntry{Kind: kindActed, Names: e.unacted}, effects)
	e.unacted = nil
}

func (e *engine) noteFailure(name string) {
	if c := e.journal.calls[name]; c.isFailure() && !c.acted && !slices.Contains(e.unacted, name) {
		e.unacted = append(e.unacted, name)
	}
}

// asSuspension makes the cause of a halt match [ErrSuspended], so that the handler returns it.
func asSuspension(cause error) error {
	if errors.Is(cause, ErrSuspended) {
		return cause
	}
	return fmt.Errorf("%w, because its run has ended: %w", ErrSuspended, cause)
}

// A durableCall is a step, a wait or a map in progress. Its methods need the engine's lock.
type durableCall struct {
	*engine

	callCtx    context.Context //nolint:containedctx // it lasts for one call
	name, kind string
	origin     callOrigin
	// innerFailed is true if this step runs inside another and has failed. The outer step gets the error, and is retried.
	innerFailed bool
	// ask is the wait of the ask that this step announces, or nil.
	ask *openWait
}

// runCall runs a durable call, and returns its saved failure, if any. perform is called with the lock held, and returns nil
// once the call has a saved outcome. An error of perform halts the run.
func (e *engine) runCall(ctx context.Context, name, kind string, perform func(*durableCall) error) error {
	c := &durableCall{engine: e, callCtx: ctx, name: name, kind: kind, origin: findCaller()}
	e.mu.Lock()
	defer e.mu.Unlock()
	if err := c.claimName(); err != nil {
		return c.haltRun(err)
	}
	// If another step's failure cancelled this call in an earlier run, as an errgroup does, the call replays that failure.
	if cause := e.journal.calls[e.journal.droppedBy[name]]; slices.Contains(cause.dropped, name) {
		e.noteFailure(cause.Name)
		return cause.stepError()
	}
	if err := c.replayUnsavedFailure(); err != nil {
		return err
	}
	switch err := c.whileActive(perform); {
	case errors.Is(err, errWithdrawnCall):
		return context.Cause(ctx)
	case err != nil && c.innerFailed:
		return err
	case err != nil:
		return c.haltRun(err)
	}
	handlerHasEnded := errors.Is(e.haltCause, loop.ErrReturned) || errors.Is(e.haltCause, errRestarting)
	if saved := c.saved(); saved.Topic != "" && handlerHasEnded {
		e.unseen = append(e.unseen, saved)
		return c.haltRun(e.haltCause)
	}
	e.noteFailure(name)
	if saved := c.saved(); saved.State == stepFailed {
		return saved.stepError()
	}
	return nil
}

func (c *durableCall) saved() *savedCall {
	saved := c.journal.calls[c.name]
	return &saved
}

// claimName admits the call, and checks that its name is unused in this run and was not saved for another kind of call.
func (c *durableCall) claimName() error {
	if err := c.admitCall(c.origin); err != nil {
		return err
	}
	if c.kind == kindStep {
		c.steps = append(c.steps, c.name)
	} else if c.origin == fromStep {
		return errWaitInStep(c.name)
	}
	if c.name == c.unreachedOutcome {
		c.unreachedOutcome = ""
	}
	if c.name == c.unreachedCall {
		c.unreachedCall = ""
	}
	delete(c.unreachedWaits, c.name)
	repeated, savedKind := c.entered[c.name], c.saved().Kind
	err := claimName(c.entered, c.name, c.kind, savedKind)
	if repeated && c.kind == kindSignal {
		err = permanentf("the step name %q is used twice in one run; use WaitForAny with a new name", c.name)
	}
	// An earlier run got past this place, or saved another kind of call, so the code has changed.
	passedBefore := repeated && c.unreachedCall != ""
	savedOtherKind := !repeated && savedKind != ""
	if passedBefore || savedOtherKind {
		return asUnreadable(err)
	}
	return err
}

// whileActive calls perform, and counts the call as active meanwhile.
func (c *durableCall) whileActive(perform func(*durableCall) error) error {
	c.activeCalls++
	defer func() {
		c.activeCalls--
		c.lastCall = time.Now()
		c.changed.Broadcast()
	}()
	err := c.beginIfNew()
	if err == nil {
		err = perform(c)
	}
	// If another step's failure has cancelled the call, a later run must not start it before that failure is replayed.
	if failed, ok := errors.AsType[*StepFailedError](context.Cause(c.callCtx)); ok && errors.Is(err, errWithdrawnCall) {
		dropped := &journalEntry{Kind: kindDropped, Name: c.name, Names: []string{failed.Step}}
		return cmp.Or(c.saveEntry(dropped), err)
	}
	return err
}

// beginIfNew returns once a new call may take effect, which is when the failures before it are saved as acted on.
func (c *durableCall) beginIfNew() error {
	if c.saved().State != "" {
		return nil
	} else if err := c.stopCause(); err != nil {
		return err
	}
	c.actOnFailures()
	if c.actedEntry == nil {
		return nil
	}
	return c.awaitSave(c.actedEntry)
}

// stopCause returns the reason why the call cannot continue, or nil. A deadline of the call's context does not stop it,
// because a later run would have a different deadline.
func (c *durableCall) stopCause() error {
	cancelled := errors.Is(c.callCtx.Err(), context.Canceled) // first, because the run's context may be the cause
	if err := c.halt(context.Cause(c.ctx)); err != nil || !cancelled {
		return err
	}
	return errWithdrawnCall
}

// haltRun halts the run, and returns the error for the handler.
func (c *durableCall) haltRun(cause error) error {
	cause = c.halt(cause)
	if (errors.Is(cause, errDraining) || errors.As(cause, new(unreadableError))) && c.origin != fromStep {
		// Let the other steps finish first, because an errgroup would cancel them when this call returns.
		c.waitUntil(func() bool { return c.activeCalls == 0 || c.ctx.Err() != nil })
	}
	c.unwinding = c.unwinding || c.origin == fromHandler
	return asSuspension(cause)
}

// awaitEvent blocks until the wait has an event. If that event is the call's outcome, it also waits until it is saved. If
// the wait is new, begun is its queued entry.
func (c *durableCall) awaitEvent(w *openWait, begun *pendingEntry) error {
	unwatch := context.AfterFunc(c.callCtx, c.broadcast)
	defer unwatch()
	w.Name = c.name
	w.kind = c.kind
	w.begun = begun
	c.waits = append(c.waits, w)
	c.lastCall = time.Now()
	c.nextPoll = time.Time{}
	c.changed.Broadcast()
	c.waitUntil(func() bool { return w.closed || (!c.suspending && c.stopCause() != nil) })
	if w.outcome != nil {
		return c.awaitSave(w.outcome)
	}
	c.closeWait(w)
	return c.stopCause()
}
