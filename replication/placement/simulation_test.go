package placement

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"
)

// survives reports whether every group keeps its majority without a node.
func (w *world) survives(id string) bool {
	for _, g := range w.groups {
		if !g.members[id] {
			continue
		}
		voters := g.voters()
		if running := slices.DeleteFunc(g.voters(), func(v string) bool { return v == id || !w.runs(v) }); len(running) <= len(voters)/2 {
			return false
		}
	}
	return true
}

// disturb kills, stops and revives nodes at random. At the end all run again, except a few that new ones replace.
func (w *world) disturb(random *rand.Rand, ticks, perTick int) {
	w.t.Helper()
	for range ticks {
		for range perTick {
			switch id := name(random.IntN(len(w.nodes))); {
			case w.nodes[id].replaced:
			case !w.runs(id):
				w.revive(id)
			case w.nodes[id].stopping || random.IntN(3) > 0:
				w.kill(id)
			default:
				w.nodes[id].stopping = true
			}
		}
		w.step()
	}
	for id, n := range w.nodes {
		if !n.replaced {
			w.revive(id)
		}
	}
	for range perTick {
		if id := name(random.IntN(len(w.nodes))); w.runs(id) && w.survives(id) {
			w.kill(id)
			w.nodes[id].replaced = true
			w.join(w.nodes[id].zone)
		}
	}
}

func TestRandomFailuresOfAThousandNodes(t *testing.T) {
	t.Parallel()
	w := thousandNodes(t)
	w.wantEven(1000)
	w.disturb(rand.New(rand.NewPCG(1, 1)), 30, 10)
	w.settle(20 * time.Minute)
	w.wantEven(1000)

	w.replicaMoves = 0
	w.join("z1")
	w.settle(5 * time.Minute)
	w.wantEven(1001)
	if copies := w.replicaMoves + w.copies; copies > 10 {
		t.Errorf("one more node caused %d copies, those of its new group included", copies)
	}
}

func thousandNodes(t testing.TB) *world {
	w := newWorld(t, 3, 1000, 3, equalStreams(1100, 1))
	w.settle(30 * time.Minute)
	return w
}

func TestRandomFailuresOfSmallClusters(t *testing.T) {
	t.Parallel()
	for seed := range uint64(60) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			random := rand.New(rand.NewPCG(seed, 2))
			nodes := 3 * (3 + random.IntN(4))
			w := newWorld(t, 3+2*random.IntN(2), nodes, 3*random.IntN(2), equalStreams(90, 40*mib))
			w.run(time.Duration(random.IntN(40)) * tick)
			for range 6 {
				w.disturb(random, 1+random.IntN(20), 1)
				w.run(time.Duration(random.IntN(20)) * tick)
			}
			w.settle(20 * time.Minute)
			w.wantEven(nodes)
		})
	}
}

func TestPlaceIsPure(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 3, 9, 3, equalStreams(90, 40*mib))
	random := rand.New(rand.NewPCG(3, 3))
	for range 100 {
		if random.IntN(25) == 0 {
			w.disturb(random, 4, 1)
		}
		w.step()
		in, rules := w.input(), Settings{}.WithDefaults()
		before := fmt.Sprint(in, w.last)
		if !reflect.DeepEqual(Place(rules, in, w.last.Memory), Place(rules, in, w.last.Memory)) {
			t.Fatal("the same input had two results")
		}
		if fmt.Sprint(in, w.last) != before {
			t.Fatal("Place changed its input")
		}
	}
}

// BenchmarkPlace measures one round with 1,000 nodes and as many groups.
func BenchmarkPlace(b *testing.B) {
	w := thousandNodes(b)
	measure := func(what string) {
		in := w.input()
		in.Now = in.Now.Add(goneAfter)
		b.Run(what, func(b *testing.B) {
			for b.Loop() {
				Place(Settings{}.WithDefaults(), in, w.last.Memory)
			}
		})
	}
	measure("settled")
	for i := 0; i < 1000; i += 3 {
		w.kill(name(i))
	}
	w.run(goneAfter - tick)
	w.now = w.now.Add(tick)
	measure("a zone is lost")
	w.settle(time.Hour)
	for i := 0; i < 1000; i += 3 {
		w.revive(name(i))
	}
	w.run(time.Minute)
	measure("the zone is back")
}
