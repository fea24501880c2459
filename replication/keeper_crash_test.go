package replication

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/holdfast-mq/holdfast/replication/placement"
)

// tripwire cuts the power of one node just before a chosen change of its NODE file or of a group's files.
type tripwire struct {
	mu     sync.Mutex // guards the fields below
	victim *node      // nil while disarmed
	dir    string
	left   int // changes before the cut
	rng    *rand.Rand
	disk   *vfs.MemFS // what the cut has left
	at     string
}

func (tw *tripwire) install(w *world) {
	tw.rng = rand.New(rand.NewPCG(1, 2))
	for _, n := range w.nodes {
		n.wrap = func(fs vfs.FS) vfs.FS {
			return errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
				tw.before(n, op)
				return nil
			}))
		}
	}
}

func (tw *tripwire) before(n *node, op errorfs.Op) {
	// Between two of the other changes, writes only add to what a cut may or may not keep.
	if op.Kind.ReadOrWrite() != errorfs.OpIsWrite || slices.Contains([]errorfs.OpKind{
		errorfs.OpFileWrite, errorfs.OpFileWriteAt, errorfs.OpFileClose, errorfs.OpFilePreallocate, errorfs.OpLock,
	}, op.Kind) {
		return
	}
	tw.mu.Lock()
	defer tw.mu.Unlock()
	isElsewhere := !strings.HasPrefix(op.Path, tw.dir) && !strings.HasPrefix(op.Path, "data/NODE") &&
		op.Path != "data" && op.Path != "data/groups"
	if n != tw.victim || isElsewhere {
		return
	}
	tw.left--
	if tw.left >= 0 {
		return
	}
	n.w.fabric.Isolate(n.name, n.w.others(n)...)
	n.mu.planner.dead.Store(true) // the node is not restarted while it is the victim
	tw.disk = n.mu.fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50 * tw.rng.IntN(3), RNG: tw.rng})
	tw.victim, tw.at = nil, fmt.Sprintf("operation %d on %s", op.Kind, op.Path)
}

func (tw *tripwire) arm(victim *node, group uint32, changes int) {
	tw.mu.Lock()
	defer tw.mu.Unlock()
	tw.victim, tw.dir, tw.left, tw.disk = victim, fmt.Sprintf("data/groups/%d", group), changes, nil
}

// disarm returns the disk that the cut has left, or nil if there was none.
func (tw *tripwire) disarm() (disk *vfs.MemFS, at string) {
	tw.mu.Lock()
	defer tw.mu.Unlock()
	tw.victim = nil
	return tw.disk, tw.at
}

func (tw *tripwire) tripped() bool {
	tw.mu.Lock()
	defer tw.mu.Unlock()
	return tw.disk != nil
}

// cutDuring makes a change of the placement, cuts the victim's power after that many changes of its files, restarts it, and
// waits for the group to be on the given nodes. It reports whether the change took long enough to be cut.
func (tw *tripwire) cutDuring(p *placedWorld, victim *node, group uint32, changes int, change func(), nodes ...string) bool {
	p.t.Helper()
	tw.arm(victim, group, changes)
	change()
	p.until(func() string {
		if tw.tripped() {
			return ""
		}
		return p.unsettled(group, nodes)
	})
	disk, at := tw.disarm()
	if disk == nil {
		return false
	}
	p.t.Logf("cut the power of %s before change %d, %s", victim.name, changes, at)
	p.fabric.Crash(victim.name)
	victim.down()
	victim.lost(disk)
	p.fabric.Rejoin(victim.name, p.others(victim)...)
	victim.up()
	p.until(func() string {
		for _, g := range victim.host().Groups() {
			if d := g.Damage(); d != nil {
				p.t.Fatalf("the cut looks like corruption: %+v", d)
			}
		}
		return p.unsettled(group, nodes)
	})
	return true
}

// eachCut calls try with a growing number of changes until it reports no cut. Without SOAK it takes every stride-th.
func eachCut(t *testing.T, stride int, try func(changes int) bool) {
	t.Helper()
	if fullSize {
		stride = 1
	}
	cuts := 0
	for try(cuts * stride) {
		cuts++
	}
	if cuts < 2 {
		t.Errorf("only %d cuts", cuts)
	}
}

func TestReplicaMoveSurvivesPowerCuts(t *testing.T) {
	for role, stride := range map[string]int{"target": 19, "source": 1, "leader": 13} {
		t.Run(role, func(t *testing.T) {
			var tw tripwire
			withPlacement(t, tw.install, func(p *placedWorld) {
				holders, spare := []string{"a", "b", "c"}, "d"
				seen := map[string]bool{}
				eachCut(p.t, stride, func(changes int) bool {
					leader := p.leaderOf(1)
					i := slices.IndexFunc(holders, func(name string) bool { return name != leader.name })
					victim := map[string]*node{"target": p.node(spare), "source": p.node(holders[i]), "leader": leader}[role]
					target := p.node(spare)
					holders[i], spare = spare, holders[i]
					cut := tw.cutDuring(p, victim, 1, changes, func() {
						p.publish(fmt.Sprint("before ", changes), p.acked)
						p.place(placement.Row{Group: 1, Voters: holders})
						p.publish(fmt.Sprint("during ", changes), p.acked)
					}, holders...)
					p.whole(holders...)
					if server := target.group().Server(); seen[server] {
						p.t.Errorf("incarnation %s was reused", server)
					} else {
						seen[server] = true
					}
					return cut
				})
			})
		})
	}
}

func TestNewGroupSurvivesPowerCutsOfItsFirstNode(t *testing.T) {
	var tw tripwire
	withPlacement(t, tw.install, func(p *placedWorld) {
		group, nodes := uint32(1), []string{"b", "c", "d"}
		eachCut(p.t, 17, func(changes int) bool {
			group++
			cut := tw.cutDuring(p, p.node("d"), group, changes, func() {
				p.place(placement.Row{Group: group, Voters: nodes, Founder: "d"})
			}, nodes...)
			p.retire(group)
			p.settle(group)
			return cut
		})
		p.whole("a", "b", "c")
	})
}

func TestRetirementSurvivesPowerCuts(t *testing.T) {
	var tw tripwire
	withPlacement(t, tw.install, func(p *placedWorld) {
		group := uint32(1)
		eachCut(p.t, 4, func(changes int) bool {
			group++
			p.addGroup(group, "d")
			return tw.cutDuring(p, p.node("d"), group, changes, func() { p.retire(group) })
		})
	})
}

// Raft stores term 1 before the first configuration.
func TestBootstrapContinuesAfterItsFirstWrite(t *testing.T) {
	bubble(t, 1, func(w *world) {
		n := w.nodes[0]
		n.up()
		for _, g := range n.host().Groups() {
			if err := g.replica.Load().log.SetTerm(1); err != nil {
				w.t.Fatal(err)
			}
		}
		n.down()
		w.found()
		w.put("value")
	})
}
