package holdfast

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/clients/go/loop"
	"github.com/holdfast-mq/holdfast/clients/go/transport"
)

const (
	// pollEvery is how often open waits ask for signals, messages and children while a step runs.
	pollEvery  = time.Second
	quotaPause = time.Second
	// maxQuarantined is the most bytes that the journal keeps of a value that does not decode.
	maxQuarantined = 16 << 10
)

// A pendingEntry is a journal entry that is queued, or whose append has not been answered yet.
type pendingEntry struct {
	*journalEntry

	line     string
	effects  appendOptions
	answered bool
	err      error
}

// dropValue is journalEntry.dropValue for an entry whose line is already formatted.
func (p *pendingEntry) dropValue() bool {
	changed := p.journalEntry.dropValue()
	p.line = p.formatLine()
	return changed
}

// An openWait is a durable call that is blocked until an event.
type openWait struct {
	waitSpec

	kind string
	// check rejects a value that does not decode.
	check          func([]byte) error
	accepts        []string // the kinds of an answer
	begun, outcome *pendingEntry
	closed         bool
	// ask is the wait of an ask whose event also ends this backoff, or nil.
	ask *openWait
}

// endsWith reports whether an event ends the wait.
func (w *openWait) endsWith(event waitEvent) bool {
	return w.Name == event.Wait || (w.ask != nil && w.ask.Name == event.Wait)
}

// queueEntry queues an entry for writeLoop. effects are the options that the append must carry for it.
func (e *engine) queueEntry(entry *journalEntry, effects appendOptions) *pendingEntry {
	entry.AutoFinish = e.finishesByDefault && (entry.Kind == kindStep || entry.Kind == kindMap)
	p := &pendingEntry{journalEntry: entry, line: entry.formatLine(), effects: effects}
	e.pending = append(e.pending, p)
	e.changed.Broadcast()
	return p
}

func (e *engine) awaitSave(p *pendingEntry) error {
	e.waitUntil(func() bool { return p.answered || e.closed || e.suspended })
	if !p.answered {
		return e.haltCause
	}
	return p.err
}

func (e *engine) saveEntry(entry *journalEntry) error {
	return e.awaitSave(e.queueEntry(entry, appendOptions{}))
}

func (e *engine) closeWait(w *openWait) {
	w.closed = true
	e.waits = slices.DeleteFunc(e.waits, func(other *openWait) bool { return other == w })
}

// writeLoop sends one reply at a time, until the run has ended. It appends the pending entries, and polls for the events of
// the open waits. It asks for a suspension once all active calls are waits and none has begun or ended for e.linger.
func (e *engine) writeLoop() {
	e.mu.Lock()
	defer e.mu.Unlock()
	for !e.closed && !e.suspended {
		waiting := len(e.waits) > 0 && e.haltCause == nil && e.ctx.Err() == nil
		pause, suspend := time.Until(e.nextPoll), false
		if e.activeCalls == len(e.waits) {
			left := e.linger - time.Since(e.lastCall)
			pause = min(pause, left)
			suspend = left <= 0
		}
		switch {
		case waiting && pause <= 0:
			e.sendAppend(&awaitRequest{Suspend: suspend})
		case len(e.pending)+len(e.closing) > 0:
			e.sendAppend(nil)
		case waiting:
			timer := time.AfterFunc(pause, e.broadcast)
			e.changed.Wait()
			timer.Stop()
		default:
			e.changed.Wait()
		}
	}
}

// nextAppend returns as many pending entries as fit one reply.
func (e *engine) nextAppend() (options appendOptions, lines []byte) {
	options.At, options.Version = e.journal.length, e.options.version
	// The server remembers the option. The default goes only with a job's first call, so a job keeps its rule.
	if e.options.children == childrenCancel || (e.options.children == "" && len(e.journal.calls) == 0) {
		options.Children = childrenCancel
	}
	if e.options.onReplace == onReplaceFinish {
		options.OnReplace = onReplaceFinish
	}
	options.Asks = slices.Clone(e.closing)
	for _, p := range e.pending {
		isFull := e.sendsSingly || len(lines)+len(p.line) > e.host.appendLimit()/2 // failed tries travel twice
		if options.Count > 0 && isFull {
			break
		}
		options.Count++
		options.Errors = append(options.Errors, p.effects.Errors...)
		options.Take = append(options.Take, p.effects.Take...)
		options.Discard = append(options.Discard, p.effects.Discard...)
		options.Acted = append(options.Acted, p.effects.Acted...)
		options.Asks = append(options.Asks, p.effects.Asks...)
		lines = append(lines, p.line...)
		e.progressed = e.progressed || p.isOutcome()
	}
	if options.Count > 0 && e.unreachedOutcome == "" {
		options.Progress, e.progressed = e.progressed, false
	}
	return options, lines
}

// sendAppend appends pending entries. Unless await is nil, it also asks for the events of the open waits.
func (e *engine) sendAppend(await *awaitRequest) {
	defer e.changed.Broadcast()
	options, lines := e.nextAppend()
	body := ""
	send := e.host.request
	asked := slices.Clone(e.waits)
	closed := len(e.closing)
	if options.Count+closed > 0 {
		body = "+JOURNAL " + toJSON(options) + "\n" + string(lines)
	}
	if await != nil && options.Count == len(e.pending) && len(options.Take)+len(options.Discard) == 0 {
		for _, w := range asked {
			await.Waits = append(await.Waits, e.describeWait(w))
			if w.ask != nil {
				await.Waits = append(await.Waits, e.describeWait(w.ask))
			}
		}
		body += "+AWAIT " + toJSON(await)
		e.nextPoll = time.Now().Add(pollEvery)
		e.suspending = await.Suspend
		if await.Suspend {
			send = e.host.release
		}
	}
	answer, err := e.sendWithinQuota(send, body, doneSteps(e.pending[:options.Count])...)
	e.suspended = e.suspending && answer == ""
	e.suspending = false
	if !strings.HasPrefix(answer, loop.AnswerTooLarge) || !e.shrinkAppend(options.Count) {
		e.closing = e.closing[closed:]
		e.applyAnswer(options.Count, asked, answer, err)
	}
}

// shrinkAppend is called when an append of count entries was too large, and reports whether a smaller one can follow. The
// library has no limits of its own, because only the server knows how much room the journal has left.
func (e *engine) shrinkAppend(count int) bool {
	e.sendsSingly = e.sendsSingly || count > 1
	return count > 1 || (count == 1 && e.pending[0].dropValue())
}

// applyAnswer handles the answer to an append of count entries, which may have asked for the events of some waits.
func (e *engine) applyAnswer(count int, asked []*openWait, answer string, err error) {
	verb, text, _ := strings.Cut(answer, " ")
	var found awaitAnswer
	switch {
	case answer == answerBatchChanged:
		e.reopenMaps()
	case e.suspended, answer == loop.AnswerCancelled, answer == loop.AnswerLeaseLost:
		e.confirmEntries(count, 0, cmp.Or(err, ErrSuspended)) // a failure task may still get the entries
	case verb == answerSaved:
		at, _ := strconv.ParseInt(text, 10, 64)
		e.confirmEntries(count, at, nil)
	case verb == answerEvents && json.Unmarshal([]byte(text), &found) == nil:
		e.confirmEntries(count, found.Saved, nil)
		e.applyEvents(asked, &found)
	case count > 0:
		e.removeEntries(count, cmp.Or(err, errForAnswer(fmt.Sprintf("step %q", e.pending[0].Name), answer)))
	default:
		e.removeEntries(0, cmp.Or(err, errForAnswer("a wait", answer)))
	}
}

func (e *engine) describeWait(w *openWait) waitSpec {
	spec := w.waitSpec
	if w.begun != nil && !w.begun.answered {
		spec.Timeout = w.begun.MS
	} else {
		spec.Until = e.journal.calls[w.Name].Until
	}
	return spec
}

// sendWithinQuota releases the lock, and repeats a reply for as long as a quota is full and the run lasts.
func (e *engine) sendWithinQuota(send func(string, ...string) (string, error), body string, keep ...string) (string, error) {
	e.mu.Unlock()
	defer e.mu.Lock()
	for try := 0; ; try++ {
		answer, err := send(body, keep...)
		if !strings.HasPrefix(answer, answerQuota) {
			return answer, err
		} else if try == 0 {
			e.host.warn(errors.New("a job waits, because it cannot save its steps: " + strings.TrimPrefix(answer, "-ERR ")))
		}
		if !transport.Sleep(e.ctx, quotaPause) {
			return answer, context.Cause(e.ctx)
		}
	}
}

// errForAnswer returns the error for an unexpected answer.
func errForAnswer(subject, answer string) error {
	switch answer {
	case answerNoHistory:
		return permanentf("%s cannot be saved: %w", subject, errNoHistory)
	case loop.AnswerTooLarge:
		return permanentf("%s is too large for the server's max_payload; store large values elsewhere", subject)
	}
	err := fmt.Errorf("%w: %s: %.1000s", ErrRejected, subject, strings.TrimPrefix(answer, "-ERR "))
	if strings.HasPrefix(answer, answerBadJournal) { // the next run reads the journal again
		return err
	}
	return Permanent(err)
}

// confirmEntries adds the first pending entries to the journal, with the server's time at, and completes them with err.
func (e *engine) confirmEntries(count int, at int64, err error) {
	for _, p := range e.pending[:count] {
		e.journal.addEntry(p.journalEntry, at)
	}
	e.removeEntries(count, err)
}

// removeEntries passes the result of an append to the calls that wait for it. An error halts the run.
func (e *engine) removeEntries(count int, err error) {
	for _, p := range e.pending[:count] {
		p.answered, p.err = true, err
	}
	e.pending = slices.Delete(e.pending, 0, count)
	_ = e.halt(err)
}

// reopenMaps ends a run that was about to act on the failure of a child that has been redriven meanwhile. The next run
// waits for that child.
func (e *engine) reopenMaps() {
	pending := e.pending
	e.pending = nil
	for _, p := range pending {
		if p.Kind != kindActed {
			e.pending = append(e.pending, p)
			continue
		}
		p.answered = true
		p.err = Snooze(0)
		for _, name := range p.Names {
			if c := e.journal.calls[name]; c.Kind == kindMap {
				e.queueEntry(c.mapEntry(stepWaiting), appendOptions{})
			}
		}
	}
	_ = e.halt(Snooze(0))
}

// applyEvents ends the waits that have an event, and sets the time of the next poll.
func (e *engine) applyEvents(asked []*openWait, found *awaitAnswer) {
	for _, w := range asked {
		until := e.journal.calls[w.Name].Until
		if due := time.Now().Add(fromMillis(max(until-found.Now, 1))); until != 0 && due.Before(e.nextPoll) {
			e.nextPoll = due
		}
	}
	for n, event := range found.Events {
		e.nextPoll = time.Time{} // the answer may have left events out
		i := slices.IndexFunc(asked, func(w *openWait) bool { return w.endsWith(event) })
		isLaterMessage := n > 0 && (event.Type == eventMessage || event.Type == eventMessages)
		if e.haltCause != nil || i < 0 || asked[i].closed || isLaterMessage {
			return
		}
		if w := asked[i]; w.Retry || w.Batch != "" {
			e.closeWait(w)
		} else if !e.takeEvent(w, event) {
			return
		}
	}
}

// takeEvent is saveEvent with a warning in place of the error. It reports whether the event is the outcome of the wait.
func (e *engine) takeEvent(w *openWait, event waitEvent) bool {
	if event.Type == eventMessages {
		e.saveList(w, event)
		return true
	}
	err := e.saveEvent(w, event)
	if err != nil {
		e.warnf("the %s %q is quarantined, and step %q waits for another: %w", event.Type, event.Name, w.Name, err)
	}
	return err == nil
}

// saveEvent queues an event as the outcome of its wait. If the value is invalid, it quarantines the event and returns why.
func (e *engine) saveEvent(w *openWait, event waitEvent) error {
	entry, effects := &journalEntry{Kind: w.kind, Name: w.Name, State: stepDone}, appendOptions{}
	switch {
	case event.Type == eventMessage:
		entry.Topic, effects.Take = event.Name, []messageRef{{event.Name, event.Seq}}
	case event.Type == eventSignal:
		entry.Signal = event.Name
	case event.Type == eventAnswer:
		entry.Ask, effects.Asks = w.Ask, []askChange{{ID: w.Ask, State: askAnswered}}
	case w.Ask != "":
		entry.State, effects.Asks = stepTimeout, []askChange{{ID: w.Ask, State: askClosed}}
	case w.kind != kindSleep:
		entry.State = stepTimeout
	}
	var err error
	entry.value, err = w.compactValue(event.Value)
	if err == nil {
		w.outcome = e.queueEntry(entry, effects)
		e.closeWait(w)
		return nil
	}
	switch event.Type {
	case eventSignal:
		effects.Discard = []string{event.Name}
	case eventAnswer:
		effects.Asks = []askChange{{ID: w.Ask, State: askRejected, Accepts: w.accepts}}
	}
	queued := e.queueEntry(e.quarantined(*entry, event.Value, err), effects)
	if event.Type == eventAnswer { // the ask is announced before it waits again
		w.outcome = queued
		e.closeWait(w)
	}
	return err
}

// compactValue returns a received value as one line, or why it does not decode.
func (w *openWait) compactValue(raw []byte) (_ []byte, err error) {
	var value bytes.Buffer
	if !utf8.Valid(raw) {
		err = errors.New("the value is not UTF-8")
	} else if len(bytes.TrimSpace(raw)) > 0 {
		err = cmp.Or(json.Compact(&value, raw), catchPanic(func() error { return w.check(raw) }))
	}
	return value.Bytes(), err
}

// quarantined returns the entry that keeps the start of an invalid value, given the outcome that a valid one would make.
func (e *engine) quarantined(entry journalEntry, raw []byte, cause error) *journalEntry {
	entry.Kind = kindQuarantined
	entry.State = ""
	entry.Error = cutText(e.host.secrets().mask(cause.Error()), maxShortError)
	entry.value = json.RawMessage(toJSON(raw[:min(len(raw), maxQuarantined)]))
	return &entry
}
