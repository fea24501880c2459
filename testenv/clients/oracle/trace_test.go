package oracle

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
)

type trace struct {
	State, Error string
	Events       []event
	Output       []struct{ Topic, Value string }
}

type event struct {
	Type             string  `json:"e"`
	Time             float64 `json:"t"`
	Name, Seen, Text string

	entries []entry // that a write appends
}

// An entry is one of the journal. Its text is what a program observes of it.
type entry struct {
	Kind, Name, State, Signal, Topic string
	MS                               float64

	text string
}

func (e entry) isOutcome() bool {
	return e.State == "done" || e.State == "failed" || e.State == "timeout"
}

func parseTrace(line []byte) (t trace, err error) {
	if err := json.Unmarshal(line, &t); err != nil {
		return t, err
	}
	for i, e := range t.Events {
		body, appends := strings.CutPrefix(e.Text, "+JOURNAL ")
		if !appends {
			continue
		}
		lines := strings.Split(body, "\n")
		var options struct{ Count int }
		if err := json.Unmarshal([]byte(lines[0]), &options); err != nil {
			return t, err
		}
		for _, text := range lines[1 : 1+options.Count] {
			parsed, err := parseEntry(text)
			if err != nil {
				return t, fmt.Errorf("entry %s: %w", text, err)
			}
			t.Events[i].entries = append(t.Events[i].entries, parsed)
		}
	}
	return t, nil
}

func parseEntry(line string) (e entry, err error) {
	head, value, _ := strings.Cut(line, "\t")
	if err := json.Unmarshal([]byte(head), &e); err != nil {
		return e, err
	}
	switch {
	case e.State == "timeout" || e.Kind == "sleep":
		e.text = "timeout"
	case e.State == "failed" || e.State == "retrying":
		var cause struct{ Message string }
		err = json.Unmarshal([]byte(value), &cause)
		e.text = cause.Message
	case e.State == "done":
		err = json.Unmarshal([]byte(value), &e.text)
		if e.Kind == "any" {
			e.text = e.Signal + e.Topic + ":" + e.text
		}
	}
	return e, err
}

func (t trace) count(eventType string) (n int) {
	for _, e := range t.Events {
		if e.Type == eventType {
			n++
		}
	}
	return n
}

var (
	readOnly   = regexp.MustCompile(`^\+(AWAIT|READ|POLICY)`)
	suspending = regexp.MustCompile(`"suspend": ?true`)
)

// listWrites returns the numbers of the writes, without the polls and reads, which store nothing.
func (t trace) listWrites() (numbers []int) {
	number := 0
	for _, e := range t.Events {
		if e.Type == "write" {
			number++
			if !readOnly.MatchString(e.Text) || suspending.MatchString(e.Text) {
				numbers = append(numbers, number)
			}
		}
	}
	return numbers
}

func (t trace) String() string {
	var out strings.Builder
	for _, e := range t.Events[:min(len(t.Events), 150)] {
		fmt.Fprintf(&out, "%7.0f %-5s %s\n", e.Time, e.Type, strings.Join(strings.Fields(e.Name+" "+e.Seen+e.Text), " "))
	}
	return out.String() + t.State + " " + t.Error
}
