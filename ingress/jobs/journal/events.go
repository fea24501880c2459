package journal

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs/mailbox"
	"github.com/holdfast-mq/holdfast/ingress/jobs/steps"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Sources holds everything that can end the waits of a job.
type Sources struct {
	// Signals need to be only those that the waits name.
	Signals []steps.Signal
	Mailbox *mailbox.Box
	// Ended has the times of the awaited batches that have ended.
	Ended map[string]int64
	Now   int64
	// ListBytes bounds the messages in the event of a wait for all.
	ListBytes int
}

// event is the end of a wait.
type event struct {
	Wait  string `json:"wait"`
	Type  string `json:"type"`
	Name  string `json:"name,omitempty"`
	Seq   uint64 `json:"seq,omitempty"`
	Time  int64  `json:"time"`
	Value []byte `json:"value,omitempty"`
	// Values are the messages of a wait for all, from Seq on.
	Values [][]byte `json:"values,omitempty"`

	at   int64 // in nanoseconds
	wait *jsapi.JobWait
}

// inbox is a cursor over a mailbox. It skips the messages that earlier events of the same answer have used.
type inbox struct {
	box  *mailbox.Box
	used map[string]uint64          // the number of used messages, by topic
	next map[string]mailbox.Message // a cache for peekNext
}

// peekNext returns the oldest unused message of a topic. Its Seq is 0 if there is none.
func (in *inbox) peekNext(topic string) mailbox.Message {
	m, known := in.next[topic]
	if !known {
		m, _ = in.box.Peek(topic, in.used[topic])
		in.next[topic] = m
	}
	return m
}

// listEvent is firstEvent for a wait for all messages.
func (src *Sources) listEvent(w *jsapi.JobWait, in *inbox) event {
	topic := w.Topics[0]
	due := w.Until != 0 && w.Until <= src.Now/millisecond
	if !due && !src.Mailbox.FillsList(topic) {
		return event{}
	}
	list, full := src.Mailbox.List(topic, in.used[topic], src.ListBytes)
	e := event{Wait: w.Name, Type: "timeout", at: math.MaxInt64, wait: w}
	if due {
		e.at = (w.Until+1)*millisecond - 1
	}
	if full {
		e.at = min(e.at, list[len(list)-1].Time)
	} else if !due { // another wait has used some of the messages
		return event{}
	}
	for _, m := range list {
		e.Type, e.Name, e.Seq = "messages", topic, list[0].Seq
		e.Values = append(e.Values, m.Value)
	}
	e.Time = e.at / millisecond
	return e
}

// firstEvent returns the earliest event that ends a wait. Its Type is empty if the wait is still open.
func (src *Sources) firstEvent(w *jsapi.JobWait, in *inbox) (first event) {
	if w.All {
		return src.listEvent(w, in)
	}
	if ask, _ := src.Mailbox.Ask(w.Ask); ask.Answered != 0 { // it was in time, or it would not have been stored
		return event{Wait: w.Name, Type: "answer", Name: ask.ID, Time: ask.Answered / millisecond, at: ask.Answered, wait: w}
	}
	offer := func(e event) {
		if first.Type == "" || e.at < first.at {
			first = e
		}
	}
	if w.Until != 0 && w.Until <= src.Now/millisecond { // it loses to every other event of its millisecond
		offer(event{Type: "timeout", at: (w.Until+1)*millisecond - 1})
	}
	for _, signal := range src.Signals {
		if slices.Contains(w.Signals, signal.Name) {
			offer(event{Type: "signal", Name: signal.Name, Value: signal.Value, at: signal.Time})
		}
	}
	for _, topic := range w.Topics {
		if m := in.peekNext(topic); m.Seq != 0 {
			offer(event{Type: "message", Name: topic, Seq: m.Seq, Value: m.Value, at: m.Time})
		}
	}
	if at, ok := src.Ended[w.Batch]; ok {
		offer(event{Type: "batch", at: at})
	}
	first.Wait = w.Name
	first.Time = first.at / millisecond
	first.wait = w
	return first
}

// eachEvent yields the event of each wait that has ended, oldest first. A message ends only one wait.
func (src *Sources) eachEvent(waits Waits, yield func(*event) bool) {
	in := &inbox{box: src.Mailbox, used: map[string]uint64{}, next: map[string]mailbox.Message{}}
	events := make([]event, len(waits))
	for i := range waits {
		events[i] = src.firstEvent(&waits[i], in)
	}
	for {
		var first *event
		for i := range events {
			e := &events[i]
			if e.Seq != 0 && e.Seq != in.peekNext(e.Name).Seq { // another wait has used its message
				*e = src.firstEvent(e.wait, in)
			}
			if e.Type != "" && (first == nil || e.at < first.at) {
				first = e
			}
		}
		if first == nil || !yield(first) {
			return
		}
		if first.Seq != 0 {
			in.used[first.Name] += uint64(max(len(first.Values), 1))
			delete(in.next, first.Name)
		}
		*first = event{}
	}
}

// Events returns the answer to VerbAwait, and the number of its events: the first one, and those that fit freeBytes. saved
// is the time of the reply's append, or 0.
func (src *Sources) Events(waits Waits, saved int64, freeBytes int) (answer []byte, count int) {
	answer = fmt.Appendf(nil, `+EVENTS {"now":%d`, src.Now/millisecond)
	if saved != 0 {
		answer = fmt.Appendf(answer, `,"saved":%d`, saved/millisecond)
	}
	answer = append(answer, `,"events":[`...)
	src.eachEvent(waits, func(e *event) bool {
		if e.Type == "answer" {
			e.Value = src.Mailbox.Answer(e.Name)
		}
		text, _ := json.Marshal(e) // texts and numbers
		if count > 0 {
			if count == maxTimers || len(answer)+len(text) > min(freeBytes, pageBytes) {
				return false
			}
			answer = append(answer, ',')
		}
		answer = append(answer, text...)
		count++
		return true
	})
	return append(answer, "]}"...), count
}
