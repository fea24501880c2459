package jobload

import (
	"slices"
	"strings"
	"testing"
)

// libraryLog has an order whose step ran twice before its save, and a plain job that ran before its enqueue returned.
// A saga dies, and a chat replays its first message.
const libraryLog = `event enqueued order - 1
event started order - 1
event ran order charge a
2026/01/01 00:00:00 WARN the lease was lost
event started order - 1
event ran order charge b
event saved order charge b
event started order - 1
event saved order charge b
event received order approval yes
event signalled order approval yes
event finished order - 1
event started plain - 2
event finished plain - 2
event enqueued plain - 2
event enqueued saga - 11
event saved saga charge c
event doomed saga dead -
event saved saga ship failed with x
event undone saga dead "c"
event enqueued chat - 13
event sent chat turn0 hello
event read chat turn0 hello
event read chat turn0 hello
event read chat turn1 bye
event sent chat turn1 bye
event finished chat - 13
event saved agent draft a
event saved agent answer b
event followed agent incomplete=false a.b.
`

func TestLibraryCheck(t *testing.T) {
	t.Parallel()
	add := func(line string) func(*libraryHistory) {
		return func(h *libraryHistory) { h.log += "event " + line + "\n" }
	}
	drop := func(line string) func(*libraryHistory) {
		return func(h *libraryHistory) { h.log = strings.Replace(h.log, "event "+line+"\n", "", 1) }
	}
	wake := func(staleStarts int) func(*libraryHistory) {
		return add("began k steady 30\nevent thawed - - -" + strings.Repeat("\nevent began k freezing 29", staleStarts))
	}
	for _, tt := range []struct {
		name, want string
		change     func(*libraryHistory)
	}{
		{"correct", "", func(*libraryHistory) {}},
		{"unconfirmed enqueue", "", drop("enqueued plain - 2")},
		{"unconfirmed signal", "", drop("signalled order approval yes")},
		{"confirmed job vanishes", "lost", add("enqueued other - 3")},
		{"sequence goes to another job", "lost", add("enqueued other - 2")},
		{"no record", "lost", func(h *libraryHistory) { h.records = h.records[1:] }},
		{"two sequences", "duplicated", add("started plain - 3")},
		{"two records", "duplicated", func(h *libraryHistory) { h.records = append(h.records, h.records[0]) }},
		{"step runs after its save", "step repeated", add("ran order charge c")},
		{"step returns an unsaved value", "step changed", add("saved order charge a")},
		{"signal does not arrive", "signal lost", drop("received order approval yes")},
		{"other signal arrives", "signal lost", add("received order approval no")},
		{"job stays", "stuck", func(h *libraryHistory) { h.records, h.stored = h.records[1:], []message{{seq: 1}} }},
		{"no load", "stuck", func(h *libraryHistory) { h.log = "" }},
		{"job dies", "failed", func(h *libraryHistory) { h.records[0].State = "dead" }},
		{"valid job is rejected", "rejected", add("rejected other - no queue")},
		{"failed step succeeds later", "step changed", add("saved saga ship y")},
		{"saga dies without a cause", "failed", drop("doomed saga dead -")},
		{"unconfirmed message", "", drop("sent chat turn1 bye")},
		{"message does not arrive", "message lost", drop("read chat turn1 bye")},
		{"messages arrive out of order", "message lost", add("sent chat turn0 bye")},
		{"message arrives twice", "message repeated", add("read chat turn2 bye")},
		{"message is stored twice", "message repeated", func(h *libraryHistory) { h.records[3].Unread = map[string]int{"chat": 1} }},
		{"failed try stays in the output", "output", add("followed agent incomplete=false xa.b.")},
		{"output is marked incomplete", "", add("followed agent incomplete=true a.")},
		{"frozen worker repeats its slots", "", wake(quickSlots)},
		{"frozen worker repeats more", "stale start", wake(quickSlots + 1)},
		{"no failure job", "failure task", func(h *libraryHistory) { h.records = h.records[:4] }},
		{"two failure jobs", "failure task", func(h *libraryHistory) { h.records[1].FailureOf = 11 }},
		{"failure job of a success", "failure task", func(h *libraryHistory) { h.records[1].FailureOf = 1 }},
		{"failure job never runs", "failure task", drop(`undone saga dead "c"`)},
		{"failure job misses a step", "failure task", add("undone saga dead ")},
		{"failure job sees another state", "failure task", add(`undone saga cancelled "c"`)},
	} {
		h := &libraryHistory{log: libraryLog, records: []flowRecord{
			{Seq: 1, State: "done"},
			{Seq: 2, State: "done"},
			{Seq: 11, State: "dead"},
			{Seq: 13, State: "done"},
			{Seq: 12, State: "done", FailureOf: 11},
		}}
		tt.change(h)
		r := &Result{Findings: map[string]int{}, Examples: map[string][]string{}}
		h.check(r)
		var want []string
		if tt.want != "" {
			want = []string{"library " + tt.want}
		}
		if !slices.Equal(r.Kinds(), want) {
			t.Errorf("%s: found %v, want %v", tt.name, r.Examples, want)
		}
	}
}
