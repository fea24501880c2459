package holdfast

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/loop"
)

// The server's limits of asks.
const (
	testMaxQuestion = 8 << 10
	testMaxAsks     = 64
)

// A memoryAsk is an ask of a job in a test client.
type memoryAsk struct {
	OpenAsk

	// state is askOpen, askClosed or askAnswered. An open ask may have an answer that its job has yet to read.
	state   string
	answer  *waitEvent
	accepts []string
}

type testKindWords struct{ noun, example, first string }

// testAnswerKinds returns the server's words for each kind of JSON, and the bytes with which its values begin.
func testAnswerKinds() map[string]testKindWords {
	return map[string]testKindWords{
		jsonBoolean: {"a boolean", "true", "tf"},
		jsonNumber:  {"a number", "42", "-0123456789"},
		jsonString:  {"a string", `"text"`, `"`},
		jsonArray:   {"an array", "[1,2]", "["},
		jsonObject:  {"an object", `{"name":"value"}`, "{"},
		jsonNull:    {"null", "null", "n"},
	}
}

// checkKind returns an error unless the ask accepts the kind of an answer.
func (a *memoryAsk) checkKind(value []byte) error {
	given := "not JSON"
	for _, kind := range testAnswerKinds() {
		if bytes.IndexAny(bytes.TrimSpace(value), kind.first) == 0 {
			given = kind.noun
		}
	}
	var nouns []string
	for _, kind := range a.accepts {
		nouns = append(nouns, testAnswerKinds()[kind].noun)
	}
	if len(nouns) == 0 || slices.Contains(nouns, given) {
		return nil
	}
	return rejectedf("the ask %q takes %s, such as %s, but the answer is %s; answer again",
		a.Name, strings.Join(nouns, " or "), testAnswerKinds()[a.accepts[0]].example, given)
}

func (a *memoryAsk) takesAnswer(now time.Time) bool {
	return a.state == askOpen && a.answer == nil && (a.Deadline.IsZero() || a.Deadline.UnixMilli() > now.UnixMilli())
}

// findAsk returns the ask with an ID, or else one that is closed.
func (w *memoryWorkflow) findAsk(id string) *memoryAsk {
	if i := slices.IndexFunc(w.asks, func(a *memoryAsk) bool { return a.ID == id }); i >= 0 {
		return w.asks[i]
	}
	return &memoryAsk{state: askClosed}
}

// checkAsk returns the answer to an entry that opens an ask beyond a limit, or "".
func (w *memoryWorkflow) checkAsk(entry *journalEntry, options *appendOptions) string {
	if entry.Kind != kindAsk || entry.State != stepWaiting {
		return ""
	}
	open := len(slices.DeleteFunc(slices.Clone(w.asks), func(a *memoryAsk) bool { return a.state != askOpen }))
	for _, change := range options.Asks {
		open += map[string]int{askOpen: 1, askAnswered: -1, askClosed: -1}[change.State]
	}
	switch {
	case len(entry.value) > testMaxQuestion:
		return loop.AnswerTooLarge + ": a question holds 8 KiB; ask with a summary or a reference"
	case open > testMaxAsks:
		return loop.AnswerTooLarge + ": a workflow may have 64 open asks; ask in smaller groups"
	}
	return ""
}

func (w *memoryWorkflow) openAsk(now time.Time, entry *journalEntry) {
	ask := &memoryAsk{OpenAsk: OpenAsk{ID: entry.Ask, Name: entry.Name, Question: entry.value, Asked: now}, state: askOpen}
	ask.accepts = entry.Accepts
	if entry.MS != nil {
		ask.Deadline = time.UnixMilli(now.UnixMilli() + *entry.MS)
	}
	w.asks = append(w.asks, ask)
}

func (w *memoryWorkflow) changeAsks(changes []askChange) {
	for _, change := range changes {
		switch ask := w.findAsk(change.ID); change.State {
		case askRejected:
			ask.answer = nil
			ask.accepts = change.Accepts
		case askAnswered, askClosed:
			ask.state, ask.answer = change.State, nil
		}
	}
}

// dropAsks forgets the asks of a round, except that some have been answered.
func (w *memoryWorkflow) dropAsks() {
	w.asks = slices.DeleteFunc(w.asks, func(a *memoryAsk) bool { return a.state != askAnswered })
}

// alignAsks opens the asks on which the job is suspended. Unless a step is retried, it closes the other unanswered ones.
func (w *memoryWorkflow) alignAsks() {
	retries := slices.ContainsFunc(w.waits, func(wait waitSpec) bool { return wait.Retry })
	for _, ask := range w.asks {
		switch {
		case ask.state == askAnswered || ask.answer != nil:
		case slices.ContainsFunc(w.waits, func(wait waitSpec) bool { return wait.Ask == ask.ID }):
			ask.state = askOpen
		case !retries:
			ask.state = askClosed
		}
	}
}

func (j *memoryJob) openAsks(now time.Time) (asks []*OpenAsk) {
	for _, ask := range j.asks {
		if !j.ended() && ask.takesAnswer(now) {
			asks = append(asks, &ask.OpenAsk)
		}
	}
	return asks
}

// answerAsk serves a SIGNAL that answers an ask.
func (m *memory) answerAsk(queue string, request *apiRequest) (reply signalReply, err error) {
	number, _, found := strings.Cut(request.Ask, "-")
	seq, err := strconv.ParseUint(number, 10, 64)
	if err != nil || !found {
		return reply, rejectedf(`invalid "ask" %.100q: use the ID of an ask`, request.Ask)
	}
	job := m.findJob(queue, &apiRequest{Seq: seq})
	if job == nil || (request.Tenant != "" && request.Tenant != job.Tenant) {
		return reply, fmt.Errorf("%w: its job is unknown", errAskClosed)
	}
	ask := job.findAsk(request.Ask)
	switch {
	case len(request.Value) > testMaxValue:
		return reply, rejectedf("an answer holds 4 MiB; send a reference")
	case ask.state == askAnswered || (ask.answer != nil && !job.ended()):
		return signalReply{Duplicate: true}, nil
	case job.ended() || !ask.takesAnswer(m.now):
		return reply, errAskClosed
	}
	if err := ask.checkKind(request.Value); err != nil {
		return reply, err
	}
	job.arrivals++
	ask.answer = &waitEvent{Type: eventAnswer, Name: ask.ID, Seq: job.arrivals, Time: m.now.UnixMilli()}
	ask.answer.Value = request.Value
	m.wakeWorkflows()
	return reply, nil
}
