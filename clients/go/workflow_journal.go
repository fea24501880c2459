package holdfast

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/wire"
)

// The kinds and states that a journal has besides those of a checkpoint.
const (
	kindReceive = "receive"
	kindAny     = "any"
	kindAsk     = "ask"

	kindActed       = "acted"
	kindBusy        = "busy"
	kindCheckpoint  = "checkpoint"
	kindDropped     = "dropped"
	kindEscaped     = "escaped"
	kindForget      = "forget"
	kindQuarantined = "quarantined"
	kindRedrive     = "redrive"
	kindRestart     = "restart"
	kindResults     = "results"
	kindRetry       = "retry"
	kindWake        = "wake"

	stepDone     = "done"
	stepFailed   = "failed"
	stepPart     = "part"
	stepRetrying = "retrying"
)

// A journalEntry is one line of a workflow's journal, in the format that all libraries and the console share.
type journalEntry struct {
	Kind    string   `json:"kind"`
	Name    string   `json:"name,omitempty"`
	State   string   `json:"state,omitempty"`
	Tries   int      `json:"tries,omitempty"`
	Held    int      `json:"held,omitempty"` // the tries that Tries does not count, because their errors use no attempt
	Took    int64    `json:"took,omitempty"`
	MS      *int64   `json:"ms,omitempty"`
	Until   int64    `json:"until,omitempty"`
	Signals []string `json:"signals,omitempty"`
	Topics  []string `json:"topics,omitempty"`
	Signal  string   `json:"signal,omitempty"`
	Topic   string   `json:"topic,omitempty"`
	Ask     string   `json:"ask,omitempty"`
	Accepts []string `json:"accepts,omitempty"`
	Shape   string   `json:"shape,omitempty"`
	Batch   string   `json:"batch,omitempty"`
	Count   int      `json:"count,omitempty"`
	Failed  int      `json:"failed,omitempty"`
	Names   []string `json:"names,omitempty"`
	Error   string   `json:"error,omitempty"`

	// All is set if the call takes a list of the messages of its topic.
	All bool `json:"all,omitempty"`
	// HeldSince is the server's time of a step's first hold.
	HeldSince int64 `json:"held_since,omitempty"`
	// AutoDone lets the server save the outcome of a waiting map whose children all succeed.
	AutoDone bool `json:"auto_done,omitempty"`
	// AutoFinish lets the job finish its round although it is replaced.
	AutoFinish bool `json:"auto_finish,omitempty"`

	value   json.RawMessage
	omitted bool // a job's record has only the size of the value
}

func (e *journalEntry) isOutcome() bool {
	return e.State == stepDone || e.State == stepFailed || e.State == stepTimeout
}

func (e *journalEntry) isFailure() bool {
	doneWithFailures := e.State == stepDone && e.Failed > 0
	return e.State == stepFailed || doneWithFailures
}

// dropValue replaces the value of a step that has run, so that the step can be saved. It reports whether it did.
func (e *journalEntry) dropValue() bool {
	if e.Kind != kindStep || e.State != stepDone || isLost(e.value) {
		return false
	}
	e.value = tooLargeToStore(len(e.value))
	return true
}

func (e *journalEntry) formatLine() string {
	if len(e.value) == 0 {
		return toJSON(e) + "\n"
	}
	return toJSON(e) + "\t" + string(e.value) + "\n"
}

// toJSON encodes one of the library's own types, which cannot fail.
func toJSON(value any) string {
	data, _ := json.Marshal(value)
	return string(data)
}

// toMillis rounds up, so that no wait ends early. It returns nil for [Forever].
func toMillis(d time.Duration) *int64 {
	if d == Forever {
		return nil
	}
	ms := (min(max(d, 0), wire.MaxDelay) + time.Millisecond - 1).Milliseconds()
	return &ms
}

func fromMillis(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }

// A savedCall is the latest entry of a durable call, with its deadline in Until. Its State is empty if it has none.
type savedCall struct {
	journalEntry

	order    int
	time     int64 // of the entry, in Unix milliseconds
	acted    bool
	children []childFailure
	// dropped has the calls whose contexts this failure has cancelled.
	dropped []string
	// retryIfFatal is set for a step's failure that was saved after one which a redrive has retried.
	retryIfFatal bool
	// notifyStep names the step that announces an ask.
	notifyStep string
}

// A journal is the state of a workflow's durable calls, built by applying its entries in order.
type journal struct {
	length int
	calls  map[string]savedCall
	// droppedBy indexes savedCall.dropped. It may name failures that a redrive has removed since.
	droppedBy map[string]string
	order     int
	// busy has the durations of the consecutive entries of kindBusy at the journal's end.
	busy []time.Duration
	// results has the values of the entries of kindResults by batch, and resultBytes their total size.
	results     map[string]json.RawMessage
	resultBytes int
	// edited is set after a forget or a redrive, which let steps run before the newest outcome.
	edited bool
	// acted is set if the handler has ever acted on a failure.
	acted bool
	// escaped names the failures with which the handler has ended since the last redrive.
	escaped []string
	// checkpointWaits has the names of the checkpoint's sleeps, signal waits and maps, whatever entries have followed.
	checkpointWaits map[string]bool
	// forgotten has the names of the calls that must run again, because their entries were dropped on request.
	forgotten map[string]bool
	// reopened counts how often each ask has opened again after a quarantined answer.
	reopened map[string]int
}

func newJournal() *journal {
	return &journal{
		calls: map[string]savedCall{}, droppedBy: map[string]string{}, results: map[string]json.RawMessage{},
		checkpointWaits: map[string]bool{}, forgotten: map[string]bool{}, reopened: map[string]int{},
	}
}

// addCheckpoint adds the steps that the job saved as a task. It reports whether data has that format.
func (j *journal) addCheckpoint(data []byte) bool {
	saved, err := decode[checkpoint](data)
	for _, s := range saved.Steps {
		e := journalEntry{Kind: s.Kind, Name: s.Name, State: cmp.Or(s.State, stepDone), Batch: s.Batch, Count: s.Count}
		e.value = s.Value
		if s.State == stepReceived {
			e.State, e.Signal = stepDone, s.Name
		} else if s.Kind == kindSignal {
			e.MS = toMillis(0)
		}
		if s.Kind != kindStep {
			j.checkpointWaits[s.Name] = true
		}
		j.addCall(&e, 0)
	}
	return err == nil
}

// addLines adds entries as the server returns them.
func (j *journal) addLines(lines string) {
	for line := range strings.Lines(lines) {
		stamp, rest, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "\t")
		head, value, _ := strings.Cut(rest, "\t")
		var e journalEntry
		_ = json.Unmarshal([]byte(head), &e) // an entry of an unknown form is ignored
		e.omitted = strings.HasPrefix(value, "#")
		if value != "" && !e.omitted {
			e.value = json.RawMessage(value)
		}
		at, _ := strconv.ParseInt(stamp, 10, 64)
		j.addEntry(&e, at)
	}
}

// addEntry applies one entry, which the server saved at the Unix time at, in milliseconds. It ignores unknown kinds.
func (j *journal) addEntry(e *journalEntry, at int64) {
	j.length++
	if e.Kind == kindBusy && e.MS != nil {
		j.busy = append(j.busy, fromMillis(*e.MS))
		return
	}
	j.busy = nil
	switch e.Kind {
	case kindStep, kindSleep, kindSignal, kindReceive, kindAny, kindMap:
		j.addCall(e, at)
	case kindAsk:
		j.addAsk(e, at)
	case kindQuarantined:
		j.addQuarantined(e, at)
	case kindCheckpoint:
		j.addCheckpoint(e.value)
	case kindActed:
		j.acted = true
		j.updateCalls(e.Names, func(c *savedCall) { c.acted = true })
	case kindDropped:
		j.updateCalls(e.Names, func(c *savedCall) {
			c.dropped = append(c.dropped, e.Name)
			j.droppedBy[e.Name] = c.Name
		})
	case kindWake:
		j.updateCalls([]string{e.Name}, func(c *savedCall) { c.Until = e.Until })
	case kindResults:
		j.results[e.Batch] = e.value
		j.resultBytes += len(e.value)
	case kindForget:
		j.edited = true
		j.forgotten[e.Name] = true
		delete(j.calls, e.Name)
		delete(j.droppedBy, e.Name)
	case kindRedrive:
		j.edited, j.escaped = true, nil
		j.dropFailures()
	case kindEscaped:
		j.escaped = e.Names
	case kindRetry:
		j.markLaterFailures(e.Name)
	}
}

// addCall makes an entry the latest of its call. A map keeps the failures of its earlier parts, unless it waits again.
func (j *journal) addCall(e *journalEntry, at int64) {
	j.order++
	c := savedCall{journalEntry: *e, order: j.order, time: at}
	if e.MS != nil {
		c.Until = at + *e.MS
	}
	if e.Kind == kindMap && e.State != stepWaiting {
		earlier := j.calls[e.Name]
		children, _ := decode[[]childFailure](e.value)
		c.Batch = cmp.Or(c.Batch, earlier.Batch)
		c.Count = cmp.Or(c.Count, earlier.Count)
		c.children = slices.Concat(earlier.children, children)
	}
	j.calls[e.Name] = c
}

// addAsk is addCall for an ask. One that was forgotten has a new ID, so it is announced again.
func (j *journal) addAsk(e *journalEntry, at int64) {
	j.addCall(e, at)
	if e.State == stepWaiting {
		j.announceAgain(e.Name)
	}
}

// addQuarantined gives an ask that takes another answer a new step to announce that.
func (j *journal) addQuarantined(e *journalEntry, at int64) {
	ask := j.calls[e.Name]
	if e.Ask == "" || (ask.Until != 0 && ask.Until <= at) {
		return
	}
	delete(j.calls, ask.notifyStep)
	j.reopened[e.Name]++
	j.announceAgain(e.Name)
}

// announceAgain names the step that announces an ask, and drops what is saved under that name.
func (j *journal) announceAgain(ask string) {
	step := ask + ":notify"
	if count := j.reopened[ask]; count > 0 {
		step += ":" + strconv.Itoa(count+1)
	}
	delete(j.calls, step)
	j.updateCalls([]string{ask}, func(c *savedCall) { c.notifyStep = step })
}

func (j *journal) updateCalls(names []string, change func(*savedCall)) {
	for _, name := range names {
		if c, ok := j.calls[name]; ok {
			change(&c)
			j.calls[name] = c
		}
	}
}

// dropFailures removes the failed tries, and the final failures that the handler has not acted on.
func (j *journal) dropFailures() {
	for name, c := range j.calls {
		switch {
		case c.acted, !c.isFailure() && c.State != stepRetrying:
		case c.Kind == kindMap:
			j.addCall(c.mapEntry(stepWaiting), 0)
		default:
			delete(j.calls, name)
		}
	}
}

func (j *journal) markLaterFailures(retried string) {
	for name, c := range j.calls {
		if c.Kind == kindStep && c.isFailure() && c.order > j.calls[retried].order {
			c.retryIfFatal = true
			j.calls[name] = c
		}
	}
}

func (e *journalEntry) mapEntry(state string) *journalEntry {
	return &journalEntry{Kind: kindMap, Name: e.Name, State: state, Batch: e.Batch, Count: e.Count}
}

// newestCall returns the name of the matching call whose entry is the newest, or "".
func (j *journal) newestCall(matches func(*journalEntry) bool) string {
	var newest savedCall
	for _, c := range j.calls {
		if matches(&c.journalEntry) && c.order > newest.order {
			newest = c
		}
	}
	return newest.Name
}

// savedResults returns the children of a finished map, or nil if the journal lacks them.
func (j *journal) savedResults(batch string) (members []outcome) {
	results, _ := decode[[][]byte](j.results[batch])
	for position, result := range results {
		members = append(members, outcome{Position: position, State: stateDone, Result: result})
	}
	return members
}

func (j *journal) listSteps() (steps []StepInfo) {
	for _, c := range slices.SortedFunc(maps.Values(j.calls), func(a, b savedCall) int { return a.order - b.order }) {
		if isLost(c.value) {
			c.value, c.omitted = nil, true
		}
		steps = append(steps, StepInfo{Name: c.Name, Kind: c.Kind, State: c.State, Value: c.value, Omitted: c.omitted})
	}
	return steps
}

// appendOptions are the options of +JOURNAL.
type appendOptions struct {
	At        int          `json:"at"`
	Count     int          `json:"count"`
	Progress  bool         `json:"progress,omitempty"`
	Errors    []string     `json:"errors,omitempty"`
	Take      []messageRef `json:"take,omitempty"`
	Discard   []string     `json:"discard,omitempty"`
	Asks      []askChange  `json:"asks,omitempty"`
	Acted     []actedBatch `json:"acted,omitempty"`
	Version   int          `json:"version,omitempty"`
	Children  string       `json:"children,omitempty"`
	OnReplace string       `json:"on_replace,omitempty"`
}

type messageRef struct {
	Topic string `json:"topic"`
	Seq   uint64 `json:"seq"`
}

type actedBatch struct {
	Batch  string `json:"batch"`
	Failed int    `json:"failed"`
}

type awaitRequest struct {
	Suspend bool       `json:"suspend,omitempty"`
	Waits   []waitSpec `json:"waits"`
}

type waitSpec struct {
	Name    string   `json:"name"`
	Signals []string `json:"signals,omitempty"`
	Topics  []string `json:"topics,omitempty"`
	Batch   string   `json:"batch,omitempty"`
	Ask     string   `json:"ask,omitempty"`
	Until   int64    `json:"until,omitempty"`
	Timeout *int64   `json:"timeout,omitempty"`
	Retry   bool     `json:"retry,omitempty"`
	All     bool     `json:"all,omitempty"`
}

type awaitAnswer struct {
	Now, Saved int64
	Events     []waitEvent
}

const (
	eventSignal   = "signal"
	eventMessage  = "message"
	eventMessages = "messages"
	eventAnswer   = "answer"
	eventBatch    = "batch"
	eventTimeout  = "timeout"
)

type waitEvent struct {
	Wait, Type, Name string
	Seq              uint64
	Time             int64
	Value            []byte
	Values           [][]byte // the messages of a wait for all, from Seq on
}
