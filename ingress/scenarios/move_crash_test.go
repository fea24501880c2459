package scenarios_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// movePoints are the moments of a move at which a fault can happen, in order. A number counts the points of one name.
var movePoints = func() (points []string) {
	for _, effect := range []string{
		"record", "call", "incoming", "rows", "call#3", "sealed", "complete", "commit", "call after the commit",
		"call after the commit#2", "clean-up of group 2", "clean-up of group 1",
	} {
		points = append(points, "before "+effect, "after "+effect)
	}
	return points
}()

// A moveFault runs on the goroutine that has reached a point, and returns the error of that effect.
type moveFault struct {
	name   string
	inject func(w *moveWorld) error
}

const electionDelay = 100 * time.Millisecond

// cutPower stops the leaders of groups, and starts others. Each has replayed only a part of its directory at first.
func cutPower(groups ...uint32) func(*moveWorld) error {
	return func(w *moveWorld) error {
		for _, group := range groups {
			old := w.term(group).node
			old.powerOff()
			w.tasks.Go(func() {
				<-time.After(electionDelay)
				var past map[string]record.MetaRow
				if len(groups) > 1 {
					w.meta.Set(func() { past = w.past })
				}
				w.start(past).lead(group)
				old.close()
			})
		}
		return nil
	}
}

// depose elects another leader while the old one is held up at the point. The old one then continues for a while.
func depose(group uint32) func(*moveWorld) error {
	return func(w *moveWorld) error {
		old := w.term(group)
		old.depose()
		w.tasks.Go(func() {
			<-time.After(electionDelay)
			w.start(nil).lead(group)
			<-time.After(time.Second)
			old.cancel()
		})
		<-time.After(3 * electionDelay)
		return nil
	}
}

var moveFaults = []moveFault{
	{"source loses power", cutPower(1)},
	{"target loses power", cutPower(2)},
	{"all lose power", cutPower(1, 2)},
	{"source is deposed", depose(1)},
	{"target is deposed", depose(2)},
	{"outcome is unknown", func(*moveWorld) error { return record.ErrUnknownOutcome }},
	{"step hangs", func(*moveWorld) error {
		<-time.After(2500 * time.Millisecond)
		return nil
	}},
}

// atPoint injects a fault at the first occurrence of a point, and returns a channel that is closed then. Right before the
// commit it checks that both groups have the same rows.
func (w *moveWorld) atPoint(want string, inject func(*moveWorld) error) <-chan struct{} {
	var mu sync.Mutex
	reached, seen := make(chan struct{}), make(map[string]int)
	w.onPoint.Store(new(func(point string) error {
		mu.Lock()
		if strings.HasSuffix(point, "call") && seen["after commit"] > 0 {
			point += " after the commit"
		}
		seen[point]++
		isFirstHit := point == want && seen[point] == 1
		hit := isFirstHit || fmt.Sprint(point, "#", seen[point]) == want
		mu.Unlock()
		if point == "before commit" {
			w.wantSameRows()
		}
		if !hit {
			return nil
		}
		close(reached)
		return inject(w)
	}))
	return reached
}

func (w *moveWorld) wantSameRows() {
	var ids []record.StreamID
	for _, name := range moving {
		ids = append(ids, w.row(name).ID)
	}
	var running bool
	w.meta.Scan(record.MovePrefix, func(record.MetaRow) bool {
		running = true
		return false
	})
	source, target := w.rows(1, ids...), w.rows(2, ids...)
	for key, value := range source {
		if other, ok := target[key]; running && (!ok || other != value) {
			w.t.Errorf("the groups have different rows at the commit: %q", key)
			return
		}
	}
	if running && len(source) != len(target) {
		w.t.Errorf("the groups have different rows at the commit: %d and %d", len(source), len(target))
	}
}

// With SOAK=1 every fault happens at every point. Otherwise each point gets one, and the commit gets all.
func TestMoveSurvivesAFaultAtEachStep(t *testing.T) {
	t.Parallel()
	for i, point := range movePoints {
		for j, fault := range moveFaults {
			if os.Getenv("SOAK") != "1" && i%len(moveFaults) != j && point != "before commit" && point != "after commit" {
				continue
			}
			t.Run(point+"/"+fault.name, func(t *testing.T) {
				t.Parallel()
				inMoveWorld(t, nil, func(w *moveWorld) { moveWithFault(w, point, fault) })
			})
		}
	}
}

func moveWithFault(w *moveWorld, point string, fault moveFault) {
	load := startLoad(w)
	reached := w.atPoint(point, fault.inject)
	_, _ = w.startMove(moving[:5]...) // it fails if the fault comes early
	select {
	case <-reached:
	case <-time.After(10 * time.Second):
		w.t.Fatal("the point is not reached")
	}
	pass(800 * time.Millisecond)
	load.finish()
	if committed := slices.Index(movePoints, point) >= slices.Index(movePoints, "after commit"); committed && w.row("Q").Group != 2 {
		w.t.Error("a committed move was undone")
	}
	// Whatever has happened, both groups are ready for the next move.
	w.onPoint.Store(nil)
	w.mustMove(moving...)
	pass(time.Second)
	w.wantNoLeftovers(moving...)
}
