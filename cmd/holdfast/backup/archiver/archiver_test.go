package archiver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"slices"
	"sort"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/operate"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node/backup/chain"
	"github.com/holdfast-mq/holdfast/node/backup/objectstore"
	"github.com/holdfast-mq/holdfast/node/backup/shipping"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/codec"
	"github.com/holdfast-mq/holdfast/storage/seglog"
)

// A world is an archiver, whose rounds the test calls, and a cluster of two groups with a clock that the test sets. The
// cluster's entries are configurations, so they can be replayed.
type world struct {
	*archiver
	t     *testing.T
	store *faultyStore
	place string

	mu         sync.Mutex // guards what follows
	now        time.Time
	log        []seglog.Entry // of both groups
	first      uint64         // the oldest entry that the cluster has
	leaderless bool           // group 1
	lagging    bool           // both groups
	cut        shipping.Cut   // has the fields that the test may change
	kept       []shipping.Cut
	directory  uint64 // of group 1
	fence      shipping.Fence
	clock      worldClock
	// confirmed is the ledger: the true time of each entry.
	confirmed []time.Time
	// breakReply may replace a node's reply, and then returns true.
	breakReply func(out http.ResponseWriter, reply []byte) bool
}

// A worldClock says how the cluster's dates differ from the true time.
type worldClock struct {
	// isWall makes the cluster one of release 0.8.0, in which the node that is asked dates a cut, and is wrong by asked.
	isWall bool
	asked  time.Duration
	// ahead is the error of all nodes, and offset is what a repair has made of it.
	ahead, offset time.Duration
}

type faultyStore struct {
	objectstore.Store
	isFull atomic.Bool
	// fault may replace a request, which it can make with send.
	fault atomic.Pointer[func(send func() error) error]
}

func (s *faultyStore) request(send func() error) error {
	if fault := s.fault.Load(); fault != nil {
		return (*fault)(send)
	}
	return send()
}

func (s *faultyStore) List(ctx context.Context, prefix string) (objects []objectstore.Object, err error) {
	err = s.request(func() (err error) {
		objects, err = s.Store.List(ctx, prefix)
		return err
	})
	return objects, err
}

func (s *faultyStore) Put(ctx context.Context, key string, data []byte) error {
	if s.isFull.Load() {
		return errors.New("the storage is full")
	}
	return s.request(func() error { return s.Store.Put(ctx, key, data) })
}

func newWorld(t *testing.T) *world {
	t.Parallel()
	return startWorld(t, t.TempDir(), shipping.Cut{Cluster: "c"}, worldClock{})
}

func startWorld(t *testing.T, place string, cut shipping.Cut, clock worldClock) *world {
	w := &world{t: t, place: place, now: time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC), cut: cut, clock: clock}
	dir, err := objectstore.Open(t.Context(), place)
	w.must(err)
	w.store = &faultyStore{Store: dir}
	server := httptest.NewServer(w)
	t.Cleanup(server.Close)
	w.restart(Config{
		Store: w.store, BaseEvery: time.Hour, Keep: 3 * time.Hour, Client: &operate.Flags{Admin: server.URL, Timeout: time.Minute},
	})
	w.work(2, time.Second) // the second round stores the bases
	return w
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) restart(cfg Config) {
	nodes, err := newNodes(cfg.Client)
	w.must(err)
	w.t.Cleanup(nodes.close)
	w.archiver = &archiver{Config: cfg, archive: chain.New(cfg.Store), nodes: nodes, monitor: &monitor{Out: io.Discard}}
}

func (w *world) change(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *world) appendEntry(size int) {
	const configuration = 5
	w.change(func() {
		w.confirmed = append(w.confirmed, w.now)
		w.log = append(w.log, seglog.Entry{
			Index: uint64(len(w.log) + 1), Term: 1, Type: configuration, Data: make([]byte, size),
			AppendedAt: w.now.Add(w.clock.ahead).UnixNano(),
		})
	})
}

// pass lets time pass, and runs a round with its background tasks.
func (w *world) pass(d time.Duration) error {
	w.change(func() { w.now = w.now.Add(d) })
	err := w.round(w.t.Context())
	w.background.Wait()
	return err
}

// work runs rounds with a new entry in each.
func (w *world) work(rounds int, each time.Duration) {
	w.t.Helper()
	for range rounds {
		w.change(func() { w.now = w.now.Add(each / 2) })
		w.appendEntry(1)
		w.must(w.pass(each / 2))
	}
}

// takeCut needs w.mu.
func (w *world) takeCut() shipping.Cut {
	cut, last := w.cut, uint64(len(w.log))
	cut.Began, cut.ClockOffset = w.now.Add(w.clock.ahead), new(w.clock.offset)
	if w.clock.isWall {
		cut.Began, cut.ClockOffset = w.now.Add(w.clock.asked), nil
	}
	cut.Ended = cut.Began
	cut.Groups = map[uint32]shipping.Position{
		0: {Index: last, Lagging: w.lagging},
		1: {Index: last, Directory: w.directory, Fence: w.fence, Lagging: w.lagging},
	}
	if w.leaderless {
		cut.Groups[1] = shipping.Position{Directory: w.directory}
	}
	return cut
}

// moveUnseen lets the cluster work and move a stream without a round of the archiver.
func (w *world) moveUnseen() {
	for i := range 20 {
		w.change(func() {
			before := w.takeCut()
			w.now = w.now.Add(time.Second)
			if i == 10 {
				w.cut.Moves += "1"
				w.kept = append(w.kept, before, w.takeCut())
			}
			w.now = w.now.Add(time.Second)
		})
		w.appendEntry(1)
	}
}

func (w *world) ServeHTTP(out http.ResponseWriter, request *http.Request) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var r shipping.Request
	_ = json.NewDecoder(request.Body).Decode(&r)
	last := uint64(len(w.log))
	var reply []byte
	switch path.Base(request.URL.Path) {
	case "cut":
		reply, _ = json.Marshal(w.takeCut())
	case "kept":
		reply, _ = json.Marshal(w.kept)
	case "progress":
	case "log":
		page := shipping.Page{Last: shipping.MarkOf(&w.log[min(r.After.Index, r.Through-1)])}
		if r.After.Index < w.first {
			page.Break = "truncated"
		} else if r.After.Index < r.Through {
			page.Entries = shipping.AppendEntry(nil, &w.log[r.After.Index])
		}
		reply, _ = page.Encode()
	case "base":
		reply, _ = shipping.AppendJSON(nil, shipping.BaseHead{Index: last, Term: 1})
		reply = codec.AppendField(reply, "")
	}
	if w.breakReply == nil || !w.breakReply(out, reply) {
		_, _ = out.Write(reply)
	}
}

func (w *world) catalog() *chain.Catalog {
	catalog, err := w.archive.Catalog(w.t.Context(), w.cut.Cluster)
	w.must(err)
	return catalog
}

// replay returns the last entry that group 1 has at a moment.
func (w *world) replay(moment time.Time) (index uint64, plan *chain.Plan, err error) {
	plan, err = w.catalog().PlanAt(w.t.Context(), moment)
	if err == nil {
		index, err = w.carryOut(plan)
	}
	return index, plan, err
}

func (w *world) carryOut(plan *chain.Plan) (index uint64, _ error) {
	scratch := w.t.TempDir()
	err := plan.Replay(w.t.Context(), scratch, func(_, _ int64) {}, func(states map[uint32]*storage.Store) error {
		index = states[1].Applied().Index
		return nil
	})
	return index, errors.Join(err, os.RemoveAll(scratch))
}

// confirmedBy returns how many entries the ledger has up to a true time.
func (w *world) confirmedBy(moment time.Time) uint64 {
	return uint64(sort.Search(len(w.confirmed), func(i int) bool { return w.confirmed[i].After(moment) }))
}

// wantWhole checks that the plain export has every entry.
func (w *world) wantWhole() {
	w.t.Helper()
	plan, err := w.catalog().PlanLatest(w.t.Context())
	w.must(err)
	index, err := w.carryOut(plan)
	if err != nil || index != uint64(len(w.log)) {
		w.t.Fatalf("the plain export ends at entry %d of %d, as of %v: %v", index, len(w.log), plan.Moment, err)
	}
}

// wantExact checks that a replay to a moment has exactly the entries from before it.
func (w *world) wantExact(moment time.Time) {
	w.t.Helper()
	want := slices.DeleteFunc(slices.Clone(w.log), func(e seglog.Entry) bool { return e.AppendedAt > moment.UnixNano() })
	if index, plan, err := w.replay(moment); err != nil || index != uint64(len(want)) || !plan.Moment.Equal(moment) {
		w.t.Fatalf("a replay to %v ends at entry %d, want %d: %v", moment, index, len(want), err)
	}
}

func (w *world) wantFailure(moment time.Time, text string) {
	w.t.Helper()
	if _, _, err := w.replay(moment); err == nil || !strings.Contains(err.Error(), text) {
		w.t.Fatalf("a replay to %v: got %v, want %q", moment, err, text)
	}
}

func (w *world) wantRanges(count int) []chain.Range {
	w.t.Helper()
	ranges, err := w.catalog().Ranges(w.t.Context())
	if err != nil || len(ranges) != count {
		w.t.Fatalf("got the ranges %v, want %d: %v", ranges, count, err)
	}
	return ranges
}

func (w *world) keys(kind string) (keys []string) {
	objects, err := w.store.List(w.t.Context(), w.cut.Cluster+"/v1/"+kind+"/")
	w.must(err)
	for _, object := range objects {
		keys = append(keys, object.Key)
	}
	return slices.Sorted(slices.Values(keys))
}

func TestAnOutageLosesNoMomentWhileTheLogLasts(t *testing.T) {
	w := newWorld(t)
	w.store.isFull.Store(true)
	for range 5 {
		w.appendEntry(5 << 20)
		if err := w.pass(time.Minute); err == nil {
			t.Fatal("a round has succeeded on full storage")
		}
	}
	w.monitor.setRestorable(time.Now().Add(-shipping.HealthyAge - time.Second))
	health := httptest.NewRecorder()
	natsclient.ServeCheck(w.monitor.checkHealth, "ok")(health, nil)
	if health.Code != http.StatusServiceUnavailable || !strings.Contains(health.Body.String(), "is full") {
		t.Errorf("the health is %d %s", health.Code, health.Body)
	}
	before := len(w.keys("log"))
	w.store.isFull.Store(false)
	w.must(w.pass(time.Second))
	if added := len(w.keys("log")) - before; added != 3 || w.monitor.age() > shipping.HealthyAge.Seconds() {
		t.Errorf("caught up in %d segments, and the age is %v", added, w.monitor.age())
	}
	w.wantRanges(1)
	w.wantExact(w.now.Add(-150 * time.Second))
}

func TestABreakLeavesAGapUntilTheNextBase(t *testing.T) {
	w := newWorld(t)
	w.must(w.pass(30 * time.Second)) // idle, and so not stored yet
	before := w.now
	w.appendEntry(1)
	w.appendEntry(1)
	w.change(func() { w.first = uint64(len(w.log)) })
	w.monitor.setRestorable(time.Time{})
	w.must(w.pass(time.Minute))
	if !math.IsInf(w.monitor.age(), 1) {
		t.Error("a cut without bases counts as restorable")
	}
	w.work(2, time.Second)
	ranges := w.wantRanges(2)
	w.wantExact(before.Add(-time.Second))
	w.wantExact(w.now)
	w.wantFailure(before.Add(chain.MaxShortfall+time.Millisecond), fmt.Sprintf("inside a gap of the archive; the nearest "+
		"restorable moments are %s and %s", before.Format(chain.TimeLayout), ranges[1].From.Format(chain.TimeLayout)))
	if _, plan, err := w.replay(before.Add(chain.MaxShortfall)); err != nil || !plan.Moment.Equal(before) {
		t.Errorf("just after the last cut: %+v, %v", plan, err)
	}
	w.wantFailure(w.now.Add(time.Minute), "after the end")
	w.wantFailure(w.now.Add(-time.Hour), "before the start")
}

func TestAnIdleClusterGetsOneSegmentAMinute(t *testing.T) {
	w := newWorld(t)
	before := len(w.keys("log"))
	for range 13 {
		w.must(w.pass(10 * time.Second))
	}
	if added := len(w.keys("log")) - before; added != 2 {
		t.Errorf("%d segments in 130 s", added)
	}
	w.wantExact(w.now.Add(-40 * time.Second))
	w.must(w.shipLast(t.Context()))
	w.wantExact(w.now)
}

func TestOnlyTheLatestMomentAvoidsTheMiddleOfAMove(t *testing.T) {
	w := newWorld(t)
	w.change(func() { w.cut.Moves = "1" })
	w.work(1, time.Second)
	moment := w.now.Add(-time.Millisecond)
	w.wantExact(moment)
	if _, plan, err := w.replay(moment); err != nil || !plan.Moment.Equal(moment) || !plan.CrossesMove() {
		t.Errorf("the plan is %+v: %v", plan, err)
	}
	if plan, err := w.catalog().PlanLatest(t.Context()); err != nil || plan.CrossesMove() {
		t.Errorf("the latest plan is %+v: %v", plan, err)
	}
}

func TestAnEntryOfALeaderWhoseClockIsAheadIsLeftOut(t *testing.T) {
	w := newWorld(t)
	w.appendEntry(1)
	w.change(func() { w.log[2].AppendedAt += int64(3 * time.Second) })
	for range 2 {
		w.must(w.pass(time.Second))
		w.must(w.storeIdle(t.Context()))
	}
	w.wantExact(w.now)
}

func TestALeaderlessGroupIsCarriedUntilAStreamArrives(t *testing.T) {
	w := newWorld(t)
	heard := w.now
	w.change(func() { w.leaderless = true })
	w.work(4, time.Second)
	if ranges := w.wantRanges(1); !ranges[0].To.Equal(heard) {
		t.Errorf("restorable during an election: %v", ranges)
	}
	w.work(8, time.Second)
	carried := w.now
	if index, plan, err := w.replay(carried); err != nil || index != 2 || !maps.Equal(plan.Stale, map[uint32]time.Time{1: heard}) {
		t.Errorf("reached entry %d and %+v: %v", index, plan, err)
	}
	w.change(func() { w.directory = 7 })
	w.work(8, time.Second)
	w.wantFailure(w.now, "the nearest restorable moment is "+carried.Format(chain.TimeLayout))
	w.change(func() { w.leaderless = false })
	w.work(1, time.Second)
	w.wantExact(heard.Add(time.Second))
}

func TestAPlanNamesALaggingGroupUntilItsEntriesPassTheMoment(t *testing.T) {
	w := newWorld(t)
	w.change(func() { w.lagging = true })
	w.work(1, time.Second)
	moment := w.now
	if _, plan, err := w.replay(moment); err != nil || !slices.Equal(plan.Lagging, []uint32{1}) {
		t.Errorf("at the end of the archive: %+v, %v", plan, err)
	}
	w.work(1, time.Second)
	if _, plan, err := w.replay(moment); err != nil || len(plan.Lagging) != 0 {
		t.Errorf("before the group's last entry: %+v, %v", plan, err)
	}
	w.change(func() { w.now = w.now.Add(2 * time.Second) })
	w.appendEntry(1)
	w.must(w.pass(-time.Second))
	if plan, err := w.catalog().PlanLatest(t.Context()); err != nil || !slices.Equal(plan.Lagging, []uint32{1}) {
		t.Errorf("with a leader whose clock is ahead: %+v, %v", plan, err)
	}
}

func TestAReplayChecksTheFenceAndTheFeatureLevel(t *testing.T) {
	w := newWorld(t)
	w.change(func() { w.fence = shipping.Fence{1, 1, 1} })
	w.work(1, time.Second)
	w.wantFailure(w.now, "with the fence")
	w.change(func() { w.cut.FeatureLevel = replication.FeatureLevel + 1 })
	w.work(1, time.Second)
	w.wantFailure(w.now, "newer release")
}

// tend runs the upkeep, and takes its result.
func (w *world) tend() {
	w.upkeep.check.due, w.upkeep.prune.due = time.Time{}, time.Time{}
	w.work(3, time.Second)
}

func TestPruningKeepsThePeriodAndTheLastTwoBases(t *testing.T) {
	w := newWorld(t)
	const other, abandoned = "other/v1/log/20200101T000000.000Z-a-0-fr", "c/v1/base/20200101T000000.000Z-a-1-X-000000"
	for _, key := range []string{other, abandoned, "c/v1/log/notes.txt"} {
		w.must(w.store.Put(t.Context(), key, nil))
	}
	w.work(24, 20*time.Minute)
	w.tend()
	if from := w.wantRanges(1)[0].From; w.now.Sub(from) < w.Keep || w.now.Sub(from) > w.Keep+2*w.BaseEvery {
		t.Errorf("the archive reaches back %v", w.now.Sub(from))
	}
	w.wantExact(w.now.Add(-w.Keep))
	if bases := w.keys("base"); len(bases) > 10 || slices.Contains(bases, abandoned) {
		t.Errorf("the bases are %q", bases)
	}

	beforeJump := w.now
	w.work(1, 10*365*24*time.Hour)
	w.work(2, time.Second)
	w.tend()
	w.wantExact(beforeJump)
	_, errOther := w.store.Get(t.Context(), other)
	_, errNotes := w.store.Get(t.Context(), "c/v1/log/notes.txt")
	w.must(errors.Join(errOther, errNotes))
}

func TestAMissingObjectBeginsANewChain(t *testing.T) {
	w := newWorld(t)
	w.work(10, time.Second)
	w.must(w.store.Delete(t.Context(), w.keys("log")[3]))
	w.wantFailure(w.now, "is missing; the nearest restorable moment is")
	w.tend()
	w.work(1, time.Second)
	w.wantExact(w.now)

	bases := w.keys("base")
	w.must(w.store.Delete(t.Context(), bases[len(bases)-1]))
	w.restart(w.Config)
	w.work(4, time.Second)
	w.wantExact(w.now)
}

func TestAnEmptiedArchiveGetsNewBasesWithinAMinute(t *testing.T) {
	w := newWorld(t)
	w.work(3, time.Second)
	for _, key := range slices.Concat(w.keys("base"), w.keys("log")) {
		w.must(w.store.Delete(t.Context(), key))
	}
	w.upkeep.check.due = time.Time{}
	w.work(5, time.Second)
	w.wantExact(w.now)
}

func TestAMomentAfterTheEndFailsUntilItIsStored(t *testing.T) {
	w := newWorld(t)
	w.work(3, time.Second)
	moment := w.now.Add(700 * time.Millisecond)
	w.wantFailure(moment, "after the end of the archive")
	w.work(1, time.Second)
	w.wantExact(moment)
}

func TestTwoArchiversForkTheChain(t *testing.T) {
	w := newWorld(t)
	first := w.archiver
	w.restart(w.Config)
	second := w.archiver
	for range 3 {
		for _, w.archiver = range []*archiver{second, first} {
			w.work(1, time.Second)
		}
	}
	if tips, bases := w.catalog().Tips(), w.keys("base"); len(tips) != 2 || len(bases) != 2 {
		t.Fatalf("the tips are %v, and the bases %q", tips, bases)
	}
	w.wantRanges(1)
	w.wantExact(w.now)
}

func TestALongLogBringsTheNextBaseForward(t *testing.T) {
	w := newWorld(t)
	track := w.tip.Tracks[1]
	track.LogBytes = minLogBytes
	w.tip.Tracks[1] = track
	w.work(3, time.Second)
	if bases := w.keys("base"); len(bases) != 3 || w.tip.Tracks[1].LogBytes > 100 {
		t.Errorf("the bases are %q, and the track is %+v", bases, w.tip.Tracks[1])
	}
}

// runWithToken runs an archiver against two nodes. status returns the reply to each request, or 0 for the cluster's own.
func (w *world) runWithToken(ctx context.Context, status func(request int64) int) error {
	var requests atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, request *http.Request) {
		if code := status(requests.Add(1)); code != 0 {
			out.WriteHeader(code)
			return
		}
		w.ServeHTTP(out, request)
	}))
	defer server.Close()
	cfg := w.Config
	cfg.Client, cfg.Log = &operate.Flags{Admin: server.URL + "," + server.URL, Timeout: time.Minute}, io.Discard
	return Run(ctx, cfg)
}

func TestATokenThatEveryNodeRejectsIsWrongUsage(t *testing.T) {
	w := newWorld(t)
	for _, code := range []int{http.StatusUnauthorized, http.StatusForbidden} {
		err := w.runWithToken(t.Context(), func(int64) int { return code })
		if exit, ok := errors.AsType[*shell.ExitError](err); !ok || exit.Code != shell.ExitUsage {
			t.Errorf("status %d: %v", code, err)
		}
	}
}

func TestLaterRejectionsAreRetriedAndAnIncompleteStopFails(t *testing.T) {
	w := newWorld(t)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	err := w.runWithToken(ctx, func(request int64) int {
		if request == 2 { // the first node rejects the token, and the second accepts it once
			return 0
		}
		if request == 7 {
			stop()
		}
		return http.StatusUnauthorized
	})
	if ctx.Err() == nil || err == nil || !strings.Contains(err.Error(), "lacks the latest changes") {
		t.Errorf("got %v", err)
	}
}
