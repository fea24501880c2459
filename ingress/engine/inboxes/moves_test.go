package inboxes

import (
	"slices"
	"testing"
	"time"
)

func TestWorkersFollowTheirStream(t *testing.T) {
	t.Parallel()
	var from, to Registry
	start, round := time.Now(), uint64(0)
	subjects := func(workers []Worker) (out []string) {
		for _, w := range workers {
			out = append(out, w.Inbox.Subject)
		}
		slices.Sort(out)
		return out
	}
	want := func(what string, r *Registry, inboxes ...string) {
		t.Helper()
		round++
		if got := subjects(r.Report(round, Max, start, anySubscriber)); !slices.Equal(got, inboxes) {
			t.Errorf("%s: %q, want %q", what, got, inboxes)
		}
	}
	from.Note(inbox(0), Pull{Stream: "S", Keep: time.Hour}, start)
	from.Note(inbox(1), Pull{Stream: "S", Keep: time.Hour, Lost: true}, start)
	from.Note(inbox(2), Pull{Stream: "T", Keep: time.Hour}, start)
	from.Follow("B", "T", &to, start)
	from.Follow("A", "S", &to, start)
	want("the target", &to, "_INBOX.0", "_INBOX.1")
	want("the source, which may still have to wake them", &from, "_INBOX.0", "_INBOX.1", "_INBOX.2")
	if lost := subjects(to.TakeLost("A", "S")); !slices.Equal(lost, []string{"_INBOX.1"}) || to.TakeLost("A", "S") != nil {
		t.Errorf("lost pulls: %q, want one, once", lost)
	}

	later := start.Add(keepAfterMove + time.Second)
	from.Sweep(later, anySubscriber)
	to.Sweep(later, anySubscriber)
	want("the source later", &from, "_INBOX.2")
	want("the target later", &to, "_INBOX.0", "_INBOX.1")
}
