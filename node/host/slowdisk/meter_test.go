package slowdisk

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"go.uber.org/zap"
)

// A disk is a running Meter, whose probes take as long as delay says.
type disk struct {
	*Meter

	delay, probes atomic.Int64
}

func withDisk(t *testing.T, f func(*testing.T, *disk)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		d, memory := &disk{Meter: NewMeter(zap.NewNop())}, vfs.NewMem()
		fs := errorfs.Wrap(memory, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpFileSyncData {
				d.probes.Add(1)
				<-time.After(time.Duration(d.delay.Load()))
			}
			return nil
		}))
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			defer cancel()
			f(t, d)
		}()
		d.Run(ctx, fs, "/")
		if names, err := memory.List("/"); err != nil || len(names) > 0 {
			t.Errorf("the probes have left %v, %v", names, err)
		}
	})
}

// sync has each of the logs sync one batch after another for a time, and reports whether the disk was ever slow.
func (d *disk) sync(logs int, each, total time.Duration) (wasSlow bool) {
	for range total / each {
		<-time.After(each)
		for range logs {
			d.Observe(each)
		}
		wasSlow = wasSlow || d.Read().Slow
	}
	return wasSlow
}

func TestLongSyncsMakeADiskSlowUntilItRecovers(t *testing.T) {
	t.Parallel()
	for _, each := range []time.Duration{300 * time.Millisecond, time.Second, 4 * time.Second} {
		withDisk(t, func(t *testing.T, d *disk) {
			d.sync(1, time.Millisecond, 10*time.Second)
			d.delay.Store(int64(each))
			if !d.sync(1, each, 16*time.Second) {
				t.Errorf("syncs of %v are not slow after 16 s", each)
			}
			for range 120 { // the node has nothing to write
				<-time.After(time.Second)
				if r := d.Read(); !r.Slow || r.Sync < each/2 || r.Sync > each+time.Millisecond {
					t.Errorf("an idle disk with syncs of %v reads %+v", each, r)
					return
				}
			}
			d.delay.Store(0)
			<-time.After(30 * time.Second)
			probes := d.probes.Load()
			<-time.After(time.Minute)
			if r := d.Read(); r.Slow || d.probes.Load() != probes {
				t.Errorf("a recovered disk reads %+v, and was probed %d more times", r, d.probes.Load()-probes)
			}
		})
	}
}

func TestOnePauseOfManyLogsDoesNotMakeADiskSlow(t *testing.T) {
	t.Parallel()
	withDisk(t, func(t *testing.T, d *disk) {
		if d.sync(16, 25*time.Second, 25*time.Second) || d.sync(16, 200*time.Millisecond, time.Minute) {
			t.Error("the disk was slow")
		}
	})
}

func TestADiskThatSlowsDownTooIsNotFaster(t *testing.T) {
	t.Parallel()
	withDisk(t, func(t *testing.T, d *disk) {
		leader := Reading{Slow: true, Sync: time.Second}
		d.sync(1, time.Millisecond, 10*time.Second)
		if r := d.Read(); !r.MuchFasterThan(leader) {
			t.Errorf("%+v is not faster", r)
		}
		d.sync(1, time.Second, time.Second)
		if r := d.Read(); r.Slow || !r.Unfit() {
			t.Errorf("after one long sync, %+v is already slow, or still fit to lead", r)
		}
		d.sync(1, time.Second, 4*time.Second)
		d.sync(1, time.Millisecond, time.Millisecond)
		if r := d.Read(); r.Unfit() || r.MuchFasterThan(leader) {
			t.Errorf("after a quick sync, %+v is unfit to lead, or faster", r)
		}
	})
}
