package archiver

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/operate"
	"github.com/holdfast-mq/holdfast/node/backup/chain"
	"github.com/holdfast-mq/holdfast/node/backup/objectstore"
	"github.com/holdfast-mq/holdfast/node/backup/shipping"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

func TestMovesDuringAnOutageOfTheStorageLeaveNoGap(t *testing.T) {
	w := newWorld(t)
	began := w.now
	w.store.isFull.Store(true)
	for second := range 90 {
		w.change(func() { w.cut.Moves = fmt.Sprint(second / 30) })
		w.appendEntry(1)
		if w.pass(time.Second) == nil {
			t.Fatal("a round has succeeded on full storage")
		}
	}
	w.store.isFull.Store(false)
	w.work(1, time.Second)
	w.wantRanges(1)
	for _, after := range []time.Duration{15 * time.Second, 45 * time.Second, 75 * time.Second} {
		w.wantExact(began.Add(after + time.Millisecond))
	}
}

// A stalledStore runs a function before its next write.
type stalledStore struct {
	objectstore.Store
	stall atomic.Pointer[func()]
}

func (s *stalledStore) Put(ctx context.Context, key string, data []byte) error {
	if stall := s.stall.Swap(nil); stall != nil {
		(*stall)()
	}
	return s.Store.Put(ctx, key, data)
}

func TestAMoveDuringASlowUploadLeavesNoGap(t *testing.T) {
	w := newWorld(t)
	var requests atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, request *http.Request) {
		w.ServeHTTP(out, request)
		requests.Add(1)
	}))
	t.Cleanup(server.Close)
	store, cfg := &stalledStore{Store: w.store}, w.Config
	cfg.Store, cfg.Client = store, &operate.Flags{Admin: server.URL, Timeout: time.Minute}
	w.restart(cfg)
	store.stall.Store(new(func() {
		w.change(func() { w.now = w.now.Add(time.Minute) })
		want := requests.Load() + 2
		poll.For(t, "a cut during the upload", func() bool { return requests.Load() >= want })
		w.change(func() { w.cut.Moves = "1" })
	}))
	w.work(2, time.Second)
	w.wantRanges(1)
}

func TestTheBacklogIsBoundedAndDropsCutsThatCannotBeRead(t *testing.T) {
	t.Parallel()
	var b backlog
	cutAfter := func(moves int, groups map[uint32]shipping.Position) *shipping.Cut {
		return &shipping.Cut{Moves: fmt.Sprint(moves), Groups: groups}
	}
	for moves := range maxBacklog + 1 {
		b.add(cutAfter(moves, map[uint32]shipping.Position{1: {Index: 1}, 2: {Index: 1}}))
	}
	if len(b) != maxBacklog || b[0].Moves != "1" {
		t.Fatalf("the backlog has %d cuts, from move %s", len(b), b[0].Moves)
	}
	retired := cutAfter(maxBacklog, map[uint32]shipping.Position{1: {Index: 2}})
	b.add(retired)
	b.prune(new(chain.Segment))
	if len(b) != 1 || b[0] != retired {
		t.Errorf("%d cuts are left after a group was retired", len(b))
	}
}

func TestWhenAReportIsDue(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		last   progress
		behind bool
		after  time.Duration
	}{
		"idle":         {after: idleReportEvery},
		"busy":         {last: progress{bytes: reportBytes - 1}, after: busyReportEvery},
		"a burst":      {last: progress{bytes: reportBytes}},
		"a break":      {last: progress{hasJumped: true}},
		"falls behind": {behind: true},
		"stays behind": {last: progress{behind: true}, behind: true, after: urgentReportEvery},
		"caught up":    {last: progress{behind: true}},
		"a failure":    {last: progress{failed: true, bytes: reportBytes}, after: urgentReportEvery},
	} {
		test.last.sent = time.Now()
		due := test.last.sent.Add(test.after)
		isEarly := test.after > 0 && test.last.isDue(due.Add(-1), test.behind)
		if isEarly || !test.last.isDue(due, test.behind) {
			t.Errorf("%s: the report is not due after exactly %v", name, test.after)
		}
	}
}

func TestEachPlaceHasItsOwnID(t *testing.T) {
	t.Parallel()
	if archiverID("s3://a/b") != archiverID("s3://a/b/") || archiverID("a") != archiverID("./a") ||
		archiverID("s3://a/b") == archiverID("s3://a/c") {
		t.Error("the IDs do not follow the places")
	}
}
