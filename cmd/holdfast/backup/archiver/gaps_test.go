package archiver

import (
	"context"
	"crypto/md5"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/node/backup/chain"
	"github.com/holdfast-mq/holdfast/node/backup/objectstore"
	"github.com/holdfast-mq/holdfast/node/backup/shipping"
)

// corrupt changes one byte of an object, and returns a function that repairs it.
func (w *world) corrupt(key string) (repair func()) {
	object, err := w.store.Get(w.t.Context(), key)
	w.must(err)
	flip := func() {
		object[len(object)/2] ^= 1
		w.must(os.WriteFile(filepath.Join(w.place, key), object, 0o600))
	}
	flip()
	return flip
}

// status returns what "archive status" prints.
func (w *world) status() ([]chain.Range, []chain.Loss) {
	catalog := w.catalog()
	losses, err := catalog.ApplyLosses(w.t.Context())
	w.must(err)
	ranges, err := catalog.Ranges(w.t.Context())
	w.must(err)
	return ranges, losses
}

func (w *world) wantGapReported(want bool) {
	w.t.Helper()
	if got := w.monitor.lastGapTime() != 0; got != want {
		w.t.Errorf("the metric of the last gap is %v", w.monitor.lastGapTime())
	}
}

func TestAnObjectThatIsCorruptedInPlaceIsNoticed(t *testing.T) {
	for _, kind := range []string{"log", "base"} {
		for when, prepare := range map[string]func(*world){
			"before its first check": func(*world) {},
			"after a check":          (*world).check,
			"without the archiver":   func(w *world) { w.restart(w.Config) },
		} {
			t.Run(kind+" "+when, func(t *testing.T) {
				w := newWorld(t)
				w.work(12, 10*time.Second)
				lost := w.now
				prepare(w)
				key := w.keys(kind)[1]
				repair := w.corrupt(key)
				w.wantGapReported(false)
				w.check()
				if w.monitor.age() <= shipping.HealthyAge.Seconds() {
					t.Errorf("after the check, the age is %v", w.monitor.age())
				}
				w.work(3, time.Second)
				w.wantWhole()
				w.wantGapReported(true)
				ranges, losses := w.status()
				if len(losses) != 1 || losses[0].Corrupt != key || !ranges[len(ranges)-1].From.After(lost) {
					t.Errorf("the status has %v and %v", ranges, losses)
				}
				repair()
				if ranges, _ := w.status(); ranges[0].To.Before(lost) {
					t.Errorf("after the repair, the status has %v", ranges)
				}
			})
		}
	}
}

// A summingStore lists MD5 sums, as most buckets do, and counts its reads.
type summingStore struct {
	objectstore.Store
	reads atomic.Int64
}

func (s *summingStore) Get(ctx context.Context, key string) ([]byte, error) {
	s.reads.Add(1)
	return s.Store.Get(ctx, key)
}

func (s *summingStore) List(ctx context.Context, prefix string) ([]objectstore.Object, error) {
	objects, err := s.Store.List(ctx, prefix)
	for i := 0; i < len(objects) && err == nil; i++ {
		var data []byte
		data, err = s.Store.Get(ctx, objects[i].Key)
		objects[i].Stamp = fmt.Sprintf("%x", md5.Sum(data))
	}
	return objects, err
}

func TestTheCheckReadsNothingTwiceAndNothingThatABucketVouchesFor(t *testing.T) {
	w := newWorld(t)
	store, cfg := &summingStore{Store: w.store}, w.Config
	cfg.Store = store
	w.restart(cfg)
	w.check()
	if store.reads.Swap(0) < 3 {
		t.Error("the objects of the earlier archiver were not read")
	}
	w.work(5, time.Second)
	w.check()
	if reads := store.reads.Load(); reads != 0 {
		t.Errorf("%d further reads", reads)
	}
}

func TestAMissingObjectIsStillReportedAfterNewBases(t *testing.T) {
	w := newWorld(t)
	key := w.keys("base")[0]
	w.must(w.store.Delete(t.Context(), key))
	w.wantNoticed()
	w.wantGapReported(true)
	if _, losses := w.status(); len(losses) != 1 || !strings.Contains(losses[0].Cause, key+" is missing") {
		t.Errorf("the losses are %v", losses)
	}
}

func TestOnlyALastingGapIsReported(t *testing.T) {
	w := newWorld(t)
	w.change(func() { w.cut.Moves = "1" })
	w.work(1, chain.MaxShortfall)
	w.work(1, time.Hour)
	w.moveUnseen()
	w.work(1, time.Second)
	w.wantGapReported(false)

	w.appendEntry(1)
	w.appendEntry(1)
	w.change(func() { w.first = uint64(len(w.log)) })
	w.must(w.pass(time.Minute))
	w.restart(w.Config)
	w.work(3, time.Second)
	w.wantRanges(2)
	w.wantGapReported(true)
}
