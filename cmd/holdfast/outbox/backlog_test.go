package outbox

import (
	"math"
	"slices"
	"testing"
	"time"
	"unique"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// The tests with a database are in testenv/clients.

func jobQueue(name string, subjects ...string) *jsapi.StreamConfig {
	return &jsapi.StreamConfig{Name: name, Subjects: subjects, Metadata: map[string]string{jsapi.MetaJobs: "true"}}
}

// entriesOf numbers rows from first.
func entriesOf(first int64, subjects ...string) (entries []entry) {
	for i, s := range subjects {
		entries = append(entries, entry{n: first + int64(i), subject: unique.Make(s)})
	}
	return entries
}

func wantPage(t *testing.T, l *lane, now time.Time, want ...int64) []entry {
	t.Helper()
	page, _ := l.takePage(now)
	if !slices.EqualFunc(page, want, func(e entry, n int64) bool { return e.n == n }) {
		t.Fatalf("the page is %v, want the rows %v", page, want)
	}
	return page
}

func TestIndexFindsTheQueueOfASubject(t *testing.T) {
	x := index{}
	for _, filter := range []string{"a.>", "b", "b.*.c", "*.d", "e*.f"} {
		x.add(jobQueue(filter, filter))
	}
	for subject, want := range map[string]string{
		"a.x.y": "a.>", "a": "", "b": "b", "b.x.c": "b.*.c", "b.x": "", "x.d": "*.d", "e*.f": "e*.f", "ex.f": "",
	} {
		got := ""
		if queue := x.find(subject); queue != nil {
			got = queue.Name
		}
		if got != want {
			t.Errorf("%s belongs to %q, want %q", subject, got, want)
		}
	}
}

func TestANewQueueGetsAllItsRowsInOrder(t *testing.T) {
	b, rows := newBacklog(), entriesOf(1, "q.a", "q.b", "other", "q.a", "q.c")
	if unknown := b.addEntries(rows); len(unknown) != 4 || len(b.addEntries(rows)) != 0 {
		t.Fatalf("want four lookups, each once; got %v", unknown)
	}
	b.applyRoutes(routes{unique.Make("q.c"): jobQueue("Q", "q.>")})
	wantPage(t, b.lanes["Q"], time.Now(), 1, 2, 4, 5)

	b.forgetUnseen()
	if b.forgetUnseen(); len(b.dueSubjects(time.Now())) != 0 || b.markSeen(rows[2]) || b.stale {
		t.Error("a row that was deleted is still in the backlog")
	}
	if b.applyRoutes(routes{unique.Make("q.c"): nil}); !b.stale {
		t.Error("the backlog keeps the lane of a deleted queue")
	}
}

func TestALaneRetriesItsRowsInOrder(t *testing.T) {
	l, now := newLane(jobQueue("Q", "q.>"), subject{}), time.Now()
	add := func(first int64, subjects ...string) {
		for _, e := range entriesOf(first, subjects...) {
			l.addEntry(e, now)
		}
	}
	add(2, "q.full", "q.a")
	page := wantPage(t, l, now, 2, 3)
	add(4, "q.full")
	wantPage(t, l, now) // one page at a time
	l.round.failed[page[0].subject] = true
	l.finishPage(page[:1])
	wantPage(t, l, now) // the rows of a failed subject are not even read
	add(1, "q.a")
	page = wantPage(t, l, now, 4, 1)
	l.round.blocked = true
	l.finishPage(page)
	add(5, "q.b")
	wantPage(t, l, now)
	wantPage(t, l, now.Add(2*retryAfter), 1, 2, 4, 5)
}

func TestSnapshotAcrossTheWraparoundOfTransactionIDs(t *testing.T) {
	s := snapshot{xmax: 5, running: []uint32{math.MaxUint32 - 1, 3}}
	for xid, want := range map[uint32]bool{math.MaxUint32 - 1: false, math.MaxUint32: true, 3: false, 4: true, 5: false} {
		if s.hasEnded(xid) != want {
			t.Errorf("ended(%d) is not %t", xid, want)
		}
	}
}

func TestTheSearchForMembersSkipsTheRowsOfOtherQueues(t *testing.T) {
	b := newBacklog()
	b.applyRoutes(routes{unique.Make("a.x"): jobQueue("A", "a.>", "b.*.>", "c"), unique.Make("d.x"): jobQueue("D", "d.>")})
	b.addEntries(entriesOf(1, slices.Repeat([]string{"a.x"}, pageRows)...))
	if got := b.crowdedPrefixes(b.lanes["D"]); !slices.Equal(got, []string{"a."}) || len(b.crowdedPrefixes(b.lanes["A"])) > 0 {
		t.Errorf("the prefixes are %q, want only that of the other queue", got)
	}
	if got := memberPatterns([]string{"v1", `a"b`, "v1"}); !slices.Equal(got, []string{"%a%", "%v1%"}) {
		t.Errorf("the patterns are %q", got)
	}
}

func TestALaneDoesNotReadTheRowsOfAFullTenantAgain(t *testing.T) {
	l, now, full := newLane(jobQueue("Q", "q.>"), subject{}), time.Now(), unique.Make("full")
	for _, e := range entriesOf(1, slices.Repeat([]string{"q.a"}, 1000)...) {
		e.tenant = full
		l.waiting = append(l.waiting, e)
	}
	wantPage(t, l, now)
	l.addEntry(entriesOf(1001, "q.a")[0], now)
	now = now.Add(time.Minute)
	probe := wantPage(t, l, now, 1, 2, 3, 4, 5, 6, 7, 8)
	l.round.full[full] = true
	l.finishPage(probe)
	wantPage(t, l, now, 1001)
	l.finishPage(nil)
	wantPage(t, l, now)
	wantPage(t, l, now.Add(time.Minute), 1, 2, 3, 4, 5, 6, 7, 8)
}
