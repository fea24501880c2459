package inboxes

import (
	"strconv"
	"testing"
	"time"
)

func TestOnlyTheLastInboxesOfASeriesAreRemembered(t *testing.T) {
	t.Parallel()
	var r Registry
	now, last := time.Now(), Inbox{}
	idle := Inbox{"A", "_INBOX.worker.idle"}
	r.Note(idle, Pull{Keep: time.Minute, Series: "idle"}, now)
	for i := range 100 {
		last = Inbox{"A", "_INBOX.worker." + strconv.Itoa(i)}
		r.Note(last, Pull{Keep: time.Minute, Series: "busy"}, now)
		r.Receive(1, Worker{last, Pull{Keep: time.Minute, Series: "busy"}}, now)
		r.Note(inbox(i), Pull{Keep: time.Minute, Series: "busy"}, now) // of different clients
	}
	if len(r.entries) != 1+SeriesLength+100 || r.entries[idle] == nil || r.entries[last] == nil {
		t.Fatalf("%d inboxes; idle %v, last %v", len(r.entries), r.entries[idle], r.entries[last])
	}
	if r.Sweep(now.Add(time.Hour), anySubscriber); len(r.series) != 0 {
		t.Fatalf("%d series are left", len(r.series))
	}
}

func TestSeriesRemembersThatItsSubscriptionWasReplaced(t *testing.T) {
	t.Parallel()
	var r Registry
	for i, subscription := range []string{"first", "first", "second", "second"} {
		in := Inbox{"A", "_INBOX.worker." + strconv.Itoa(i)}
		r.Note(in, Pull{Keep: time.Minute, Series: "pulls"}, time.Now())
		r.Track(in, subscription, func(any) bool { return false })
		if got, replaced := r.Tracked(in); got != subscription || replaced != (subscription == "second") {
			t.Errorf("pull %d has the subscription %v, replaced: %t", i, got, replaced)
		}
	}
}
