package fair

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest/testseed"
)

func TestLanesShareByBytesAndCount(t *testing.T) {
	t.Parallel()
	sizes := []int{0, 100, 4 << 10, 1 << 20}
	var q Queue[int, int]
	for lane, size := range sizes {
		for range 16 << 20 / max(size, MinCost) {
			q.Push(lane, lane, size)
		}
	}
	cost := make([]int, len(sizes))
	for slices.Max(cost) < 15<<20 {
		lane := q.Pop()
		cost[lane] += max(sizes[lane], MinCost)
		if slices.Max(cost)-slices.Min(cost) > 1<<20+Quantum {
			t.Fatalf("lanes took %v bytes, want at most one item and one round apart", cost)
		}
	}
}

func TestYieldServesTheNextLane(t *testing.T) {
	t.Parallel()
	var q Queue[string, string]
	for _, lane := range []string{"slow", "slow", "other"} {
		q.Push(lane, lane, 0)
	}
	q.Yield(q.Pop())
	if got := []string{q.Pop(), q.Pop()}; !slices.Equal(got, []string{"other", "slow"}) {
		t.Errorf("got %v after the slow lane yielded", got)
	}
}

func TestEachLaneKeepsItsOrder(t *testing.T) {
	t.Parallel()
	type entry struct{ lane, id, size int }
	rng := rand.New(rand.NewPCG(testseed.Pick(t), 1))
	var q Queue[int, entry]
	model := map[int][]entry{}
	for id := range 5000 {
		e := entry{rng.IntN(5), id, rng.IntN(2 * Quantum)}
		if q.Len() == 0 || rng.IntN(2) == 0 {
			q.Push(e.lane, e, e.size)
			model[e.lane] = append(model[e.lane], e)
		} else {
			e = q.Pop()
			if e != model[e.lane][0] {
				t.Fatalf("got %v, want %v", e, model[e.lane][0])
			}
			model[e.lane] = model[e.lane][1:]
			q.Yield(rng.IntN(5))
		}
		bytes := 0
		for _, m := range model[e.lane] {
			bytes += m.size
		}
		if all := slices.Collect(q.All()); q.Bytes(e.lane) != bytes || len(all) != q.Len() {
			t.Fatalf("%d bytes in the lane, want %d; %d items listed of %d", q.Bytes(e.lane), bytes, len(all), q.Len())
		}
	}
}
