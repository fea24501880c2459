package archiver

import (
	"context"
	"errors"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/node/backup/chain"
	"github.com/holdfast-mq/holdfast/node/backup/objectstore"
	"github.com/holdfast-mq/holdfast/node/backup/shipping"
)

func (w *world) health() (code int, text string) {
	reply := httptest.NewRecorder()
	natsclient.ServeCheck(w.monitor.checkHealth, "ok")(reply, nil)
	return reply.Code, reply.Body.String()
}

// check runs the check of each minute, and takes its result.
func (w *world) check() {
	w.upkeep.check.due = time.Time{}
	_ = w.pass(time.Second) // the storage may fail
	_ = w.pass(time.Second)
}

func (w *world) obstacle() error {
	end, err := w.catalog().End(w.t.Context())
	w.must(err)
	return end.Obstacle
}

// wantNoticed checks that a loss fails the status at once, and the health at the next check, until new bases are stored.
func (w *world) wantNoticed() {
	w.t.Helper()
	if w.obstacle() == nil {
		w.t.Error("the status does not show the loss")
	}
	w.check()
	if code, _ := w.health(); code == http.StatusOK || w.monitor.age() <= shipping.HealthyAge.Seconds() {
		w.t.Errorf("after the check, the health is %d and the age %v", code, w.monitor.age())
	}
	w.work(2, time.Second)
	w.wantWhole()
	if code, text := w.health(); code != http.StatusOK || w.obstacle() != nil {
		w.t.Errorf("after new bases, the health is %s and the status %v", text, w.obstacle())
	}
}

func TestASlipOfTheVolumeLosesNothing(t *testing.T) {
	w := newWorld(t)
	w.work(3, time.Second)
	away := filepath.Join(t.TempDir(), "volume")
	w.must(errors.Join(os.Rename(w.place, away), os.Mkdir(w.place, 0o700)))
	for range 5 {
		w.appendEntry(1)
		if err := w.pass(time.Second); err == nil || !strings.Contains(err.Error(), "check that its volume is mounted") {
			t.Fatalf("a round on the empty mount point: %v", err)
		}
	}
	during := w.now.Add(-2 * time.Second)
	w.check()
	w.must(errors.Join(os.Remove(w.place), os.Rename(away, w.place)))
	w.work(1, time.Second)
	w.wantRanges(1)
	w.wantExact(during)
	w.wantWhole()
}

func TestASwapForAnEarlierCopyIsNoticed(t *testing.T) {
	w := newWorld(t)
	w.work(3, time.Second)
	earlier := filepath.Join(t.TempDir(), "copy")
	w.must(os.CopyFS(earlier, os.DirFS(w.place)))
	w.work(3, time.Second)
	w.must(errors.Join(os.RemoveAll(w.place), os.Rename(earlier, w.place)))
	w.work(3, time.Second)
	w.wantNoticed()
}

func TestANewChainBeginsInAFolderThatHasVanished(t *testing.T) {
	w := newWorld(t)
	w.beginChain("c")
	w.must(os.RemoveAll(filepath.Join(w.place, "c")))
	var err error
	w.store.Store, err = objectstore.Open(t.Context(), w.place) // it has given up waiting for the folder
	w.must(err)
	w.work(2, time.Second)
	w.wantWhole()
}

// A slowListing of a whole cluster has passed the bases before they were stored.
type slowListing struct{ objectstore.Store }

func (s slowListing) List(ctx context.Context, prefix string) ([]objectstore.Object, error) {
	if prefix == "c/" {
		prefix = "c/v1/log/"
	}
	return s.Store.List(ctx, prefix)
}

func TestABaseThatIsStoredDuringAListingIsNoLoss(t *testing.T) {
	w := newWorld(t)
	objects := w.catalog().Objects
	w.archive = chain.New(slowListing{w.store})
	if err := w.obstacle(); err != nil || w.catalog().Objects != objects {
		t.Errorf("listed %d of %d objects: %v", w.catalog().Objects, objects, err)
	}
}

func TestTheCheckFindsAnyMissingObjectThatTheTipNeeds(t *testing.T) {
	for _, kind := range []string{"log", "base"} {
		t.Run(kind, func(t *testing.T) {
			w := newWorld(t)
			w.BaseEvery = 6 * time.Hour
			w.work(12, 20*time.Minute)
			w.check()
			w.must(w.store.Delete(t.Context(), w.keys(kind)[1]))
			w.wantNoticed()
		})
	}
}

func TestTheCheckListsOnlyTheHoursSinceTheBases(t *testing.T) {
	w := newWorld(t)
	w.work(30, 20*time.Minute)
	listings := 0
	w.store.fault.Store(new(func(send func() error) error {
		listings++
		return send()
	}))
	w.must(w.archive.CheckComplete(t.Context(), w.tip, w.tipID))
	if listings > 4 { // two bases, and two hours
		t.Errorf("%d listings", listings)
	}
}

func TestChecksThatKeepFailingFailTheHealthWithinTwoMinutes(t *testing.T) {
	w := newWorld(t)
	w.store.fault.Store(new(func(func() error) error { return fs.ErrPermission }))
	w.check() // the cluster is idle, so only the listings fail
	w.monitor.checked = time.Now().Add(-trustedFor + 20*time.Second)
	if code, text := w.health(); code != http.StatusOK {
		t.Errorf("after one failure: %s", text)
	}
	w.monitor.checked = time.Now().Add(-2 * time.Minute)
	if code, text := w.health(); code == http.StatusOK || !strings.Contains(text, "cannot check the archive") {
		t.Errorf("after two minutes: %d %s", code, text)
	}
	w.store.fault.Store(nil)
	w.check()
	if code, text := w.health(); code != http.StatusOK {
		t.Errorf("after a successful check: %s", text)
	}
}

func TestTheStatusFailsForAGapButNotForAnElection(t *testing.T) {
	w := newWorld(t)
	w.change(func() { w.leaderless, w.directory = true, 7 })
	w.work(5, time.Second)
	if err := w.obstacle(); err != nil {
		t.Errorf("after five seconds: %v", err)
	}
	w.work(1, time.Second)
	if err := w.obstacle(); err == nil || !strings.Contains(err.Error(), "group 1 has no leader") {
		t.Errorf("after six seconds: %v", err)
	}
}

// restoreBeside returns a cluster that is archived in the place of its source.
func restoreBeside(source *world, id string, predecessors ...string) *world {
	return startWorld(source.t, source.place, shipping.Cut{Cluster: id, Predecessors: predecessors}, worldClock{})
}

// live lets clusters work and prune for a number of half hours.
func live(halfHours int, worlds ...*world) {
	for range halfHours {
		for _, w := range worlds {
			w.work(1, 30*time.Minute)
		}
		for _, w := range worlds {
			w.tend()
		}
	}
}

func TestAPredecessorExpiresAfterKeepAndNoOtherClusterDoes(t *testing.T) {
	source := newWorld(t)
	unrelated := restoreBeside(source, "unrelated")
	restored := restoreBeside(source, "restored", "c", "gone", "restored", "")
	live(5, restored)
	source.wantWhole()
	live(2, restored)
	if objects := source.catalog().Objects; objects != 0 {
		t.Errorf("the predecessor still has %d objects", objects)
	}
	unrelated.wantWhole()
	restored.wantWhole()
}

func TestARestoreDrillLeavesALiveSourceAlone(t *testing.T) {
	for name, clock := range map[string]worldClock{
		"right": {}, "behind": {ahead: -365 * 24 * time.Hour}, "ahead": {ahead: 365 * 24 * time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			source := startWorld(t, t.TempDir(), shipping.Cut{Cluster: "c"}, clock)
			drill := restoreBeside(source, "drill", "c")
			drill.Keep = time.Second
			for range 4 {
				live(1, source, drill)
				source.wantWhole()
			}
			if bases := source.keys("base"); source.tip.Tracks[1].Breaks != 0 || len(source.catalog().Tips()) != 1 {
				t.Errorf("the source has lost objects, and has the bases %q", bases)
			}
			source.wantExact(source.confirmed[1].Add(clock.ahead + time.Second))
			live(2, drill)
			if objects := source.catalog().Objects; objects != 0 {
				t.Errorf("after the source has stopped, it still has %d objects", objects)
			}
		})
	}
}
