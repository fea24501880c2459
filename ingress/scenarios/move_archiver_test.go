package scenarios_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/storage/record"
)

func TestMoveSlowsDownWhileTheArchiverIsBehind(t *testing.T) {
	t.Parallel()
	var behind atomic.Bool
	inMoveWorld(t, func(c *Config) { c.MoveRate, c.ArchiverBehind = 32<<20, behind.Load }, func(w *moveWorld) {
		w.create("S", nil)
		for i := range 100 {
			w.mustPublish("s.x", "", fmt.Sprintf("%100000d", i))
		}
		behind.Store(true)
		row, err := w.startMove("S")
		pass(3 * time.Second)
		mover, _ := w.term(1).node.srv.Mover(1)
		if s := mover.Status(row.ID); s.Phase != record.MoveCopying || s.Copied < 2<<20 || s.Copied > 4<<20 {
			w.t.Errorf("after three seconds at 1 MiB/s: %+v", s)
		}
		behind.Store(false)
		caughtUp := time.Now()
		if s := w.await(row, err); s.Phase != record.MoveDone || time.Since(caughtUp) > 2*time.Second {
			w.t.Errorf("%v after the archiver has caught up: %+v", time.Since(caughtUp), s)
		}
	})
}
