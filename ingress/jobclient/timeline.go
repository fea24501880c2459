package jobclient

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// TimelinePage is the default number of journal entries in a page.
const TimelinePage = 50

// Timeline is a page of a workflow's journal. The entries of one call within the page form one event.
type Timeline struct {
	// The page covers the entries First to Last, counted from 1, of Entries. The job's record lacks the first Omitted.
	First   int      `json:"first"`
	Last    int      `json:"last"`
	Entries int      `json:"entries"`
	Omitted int      `json:"omitted,omitempty"`
	Events  []*Event `json:"events"`
}

// Event is a step, a wait or a map in its latest state, or a note such as a redrive.
type Event struct {
	// Entry and Time are those of its latest entry.
	Entry int       `json:"entry"`
	Time  time.Time `json:"time"`
	Kind  string    `json:"kind"`
	Name  string    `json:"name,omitempty"`
	State string    `json:"state,omitempty"`
	// Status describes the event for people.
	Status string `json:"status"`
	Tries  int    `json:"tries,omitempty"`
	// Took is the milliseconds of a step's last try, or of a wait that began in this page.
	Took   int64  `json:"took_ms,omitempty"`
	Signal string `json:"signal,omitempty"`
	Topic  string `json:"topic,omitempty"`
	Ask    string `json:"ask,omitempty"`
	Batch  string `json:"batch,omitempty"`
	// Value is what the handler got, or the fields of a step's error.
	Value json.RawMessage `json:"value,omitempty"`
	// Data takes the place of a Value that is not JSON, or that was quarantined.
	Data []byte `json:"data,omitempty"`
	// OmittedBytes is the size of a value or error that the server did not return.
	OmittedBytes int `json:"omitted_bytes,omitempty"`
	// Error is the latest failure, also of a step that has succeeded since.
	Error string `json:"error,omitempty"`
	// Child is the failed child of a map that Error names.
	Child uint64 `json:"-"`
	// Names are the calls on whose failures the handler has acted, in an event of the kind "acted".
	Names []string `json:"-"`
	// Spans are its tries and waits within the page.
	Spans []Span `json:"-"`

	deadline int64 // of its open wait, in Unix milliseconds
}

// ReadTimeline returns limit entries of a job's journal from the entry first, or with 0 the newest. Its cost does not grow
// with the journal. It returns nil for a job without one.
func (c Client) ReadTimeline(ctx context.Context, queue string, job *jsapi.JobInfo, first, limit int) (*Timeline, error) {
	if job.Journal == nil {
		return nil, nil
	}
	first = cmp.Or(first, max(job.Journal.Entries-limit, 0)+1)
	page := &Timeline{Events: []*Event{}}
	open := make(map[string]*Event)
	latest, err := c.scanJournal(ctx, queue, job.Seq, first-1, func(e *entry) bool {
		page.First, page.Last = cmp.Or(page.First, e.index+1), e.index+1
		page.addEntry(e, open)
		return page.Last-page.First+1 < limit
	})
	if err != nil || latest.Journal == nil {
		return nil, err
	}
	page.Entries, page.Omitted = latest.Journal.Entries, latest.Journal.Omitted
	slices.SortFunc(page.Events, func(a, b *Event) int { return a.Entry - b.Entry })
	return page, nil
}

// addEntry adds an event, or updates that of a call in open, which has no outcome yet.
func (t *Timeline) addEntry(e *entry, open map[string]*Event) {
	switch {
	case e.State == "part", e.Kind == "results", e.Kind == "marked_results": // a map's batch lists its failures and results
		return
	case e.Kind == "forget":
		delete(open, e.Name)
	case e.Kind == "wake" && open[e.Name] != nil:
		open[e.Name].deadline = e.Until
	}
	event := newEvent(e)
	if earlier := open[e.Name]; earlier != nil && earlier.Kind == e.Kind {
		event.Error = cmp.Or(event.Error, earlier.Error)
		if earlier.State == "waiting" && e.State != "waiting" {
			event.Took = e.time.Sub(earlier.Time).Milliseconds()
		}
		event.Spans = appendSpans(earlier.Spans, e, earlier.deadline)
		*earlier, event = *event, earlier
		delete(open, e.Name)
	} else {
		t.Events = append(t.Events, event)
	}
	if e.State == "starting" || e.State == "waiting" || e.State == "retrying" {
		open[e.Name] = event
	}
}

func newEvent(e *entry) *Event {
	event := &Event{
		Entry: e.index + 1, Time: e.time, Kind: e.Kind, Name: e.Name, State: e.State, Took: e.Took,
		Signal: e.Signal, Topic: e.Topic, Ask: e.Ask, Batch: e.Batch, Error: e.Error, Spans: appendSpans(nil, e, 0),
		Names: e.Names,
	}
	if e.State == "waiting" && e.MS > 0 {
		event.deadline = e.time.UnixMilli() + e.MS
	}
	if e.Kind == "step" {
		e.Tries = max(e.Tries, 1)
	}
	event.Tries, event.Status = e.Tries, e.describe()
	size, dropped := strings.CutPrefix(e.value, "#")
	if n, err := strconv.Atoi(size); dropped && err == nil {
		event.OmittedBytes = n
		event.Status += fmt.Sprintf("; its %d bytes are omitted", n)
	} else {
		event.decodeValue([]byte(e.value))
	}
	return event
}

// decodeValue sets Value, Data or Error from the value of an entry.
func (e *Event) decodeValue(value []byte) {
	var cause struct {
		Type, Message string
		Fields        json.RawMessage
	}
	var children []struct {
		Seq                  uint64
		State, Reason, Error string
	}
	switch {
	case e.Kind == "quarantined" && json.Unmarshal(value, &e.Data) == nil:
	case e.Kind == "step" && e.State != "done" && json.Unmarshal(value, &cause) == nil:
		e.Error = strings.TrimPrefix(cause.Type+": "+cause.Message, ": ")
		if string(cause.Fields) != "{}" {
			e.Value = cause.Fields
		}
	case e.Kind == "map" && json.Unmarshal(value, &children) == nil:
		if len(children) > 0 {
			child := children[0]
			e.Child = child.Seq
			withoutStack, _, _ := strings.Cut(cmp.Or(child.Error, child.Reason), "\n")
			e.Error = strings.TrimSuffix(fmt.Sprintf("job %d is %s: %s", child.Seq, child.State, withoutStack), ": ")
		}
	case json.Valid(value):
		e.Value = value
	default:
		e.Data = value
	}
}

// describe uses the past tense, because a later page may have the outcome.
func (e *entry) describe() string {
	switch {
	case !e.isCall():
		return e.describeNote()
	case e.Kind == "map" && (e.State == "starting" || e.State == "waiting"):
		return fmt.Sprintf("began a fan-out of %d", e.Count)
	case e.Kind == "map":
		return fmt.Sprintf("fan-out of %d, of which %d failed", e.Count, e.Failed)
	case e.State == "waiting":
		return "began to wait"
	case e.State == "timeout":
		return "timed out"
	case e.State == "retrying":
		return fmt.Sprintf("try %d failed", e.Tries)
	case e.State == "failed":
		return fmt.Sprintf("failed for good at try %d", e.Tries)
	case e.Tries > 1:
		return fmt.Sprintf("%s at try %d", e.State, e.Tries)
	case e.Signal+e.Topic+e.Ask != "":
		return "received " + e.describeSource()
	}
	return e.State
}

func (e *entry) describeNote() string {
	switch e.Kind {
	case "quarantined":
		return e.describeSource() + " could not be decoded"
	case "acted":
		return "the handler acted on the failure of " + strings.Join(e.Names, ", ") + ", so a redrive keeps that failure"
	case "escaped":
		return "the handler ended with the failure of " + strings.Join(e.Names, ", ")
	case "retry":
		return "the redrive asked to retry its failure"
	case "dropped":
		return "cancelled by the failure of " + strings.Join(e.Names, ", ")
	case "redrive":
		return "the job was redriven"
	case "restart":
		return "the handler restarted the job, which cleared the earlier entries"
	case "forget":
		return "forgotten, so that it runs again"
	case "wake":
		return "its deadline was moved to " + time.UnixMilli(e.Until).UTC().Format(time.RFC3339)
	case "busy":
		return fmt.Sprintf("the handler was busy outside a step for %d ms; move that work into a step", e.MS)
	}
	return cmp.Or(e.State, "saved")
}

func (e *entry) describeSource() string {
	switch {
	case e.Topic != "":
		return "a message on " + e.Topic
	case e.Ask != "":
		return "an answer"
	}
	return "the signal " + e.Signal
}

// IsSuspended reports whether a job is a workflow that only its own waits hold back.
func IsSuspended(job *jsapi.JobInfo) bool {
	return len(job.Waits) > 0 &&
		(job.HeldBy == jsapi.HeldByTime || job.HeldBy == jsapi.HeldBySignal || job.HeldBy == jsapi.HeldByBatch)
}

// DescribeWaits completes the sentence "It waits for ...", without the deadlines.
func DescribeWaits(waits ...jsapi.JobWait) string {
	var events []string
	for _, wait := range waits {
		for _, signal := range wait.Signals {
			events = append(events, "the signal "+signal)
		}
		for _, topic := range wait.Topics {
			events = append(events, "a message on "+topic)
		}
		switch {
		case wait.Batch != "":
			events = append(events, "the children of "+wait.Name)
		case wait.Ask != "":
			events = append(events, "an answer to "+wait.Name)
		case wait.Retry:
			events = append(events, "the next try of "+wait.Name)
		case len(wait.Signals)+len(wait.Topics) == 0:
			events = append(events, "the end of the sleep "+wait.Name)
		}
	}
	if most := 4; len(waits) > 1 && len(events) > most {
		events = append(events[:most-1], fmt.Sprint(len(events)-most+1, " other events"))
	}
	return strings.Join(events, " or ")
}
