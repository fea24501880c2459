package replication

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/replication/marks"
	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/storage/seglog"
)

// promptly bounds an election that does not wait, in virtual time.
const promptly = 5 * time.Second

// outage is a cluster in which a minority went down, the rest acknowledged more and then lost power.
type outage struct {
	*world

	victim  *node   // acknowledged everything; its log is the one that gets corrupted
	holders []*node // the others that acknowledged everything
	lagging []*node
	acked   acks
}

const outageRow = "outage"

// crashMajority causes an outage. The lagging nodes stop cleanly, so only the victim's restrictions protect the data.
// The victim is the node that pick returns.
func (w *world) crashMajority(pick func(*world) *node) *outage {
	w.t.Helper()
	o := &outage{world: w, acked: acks{}, victim: pick(w)}
	leader := w.leader()
	o.acked[w.put("first")] = "first"
	w.eventually("all replicas to be even", w.even)
	for _, n := range w.nodes {
		switch {
		case n == o.victim:
		case n != leader && len(o.lagging) < len(w.nodes)/2:
			n.down()
			o.lagging = append(o.lagging, n)
		default:
			o.holders = append(o.holders, n)
		}
	}
	w.eventually("a row to be written", func() bool {
		write := []record.MetaWrite{{Key: outageRow, Value: []byte("kept")}}
		return o.victim.host().Meta().Write(w.t.Context(), nil, write) == nil
	})
	for i := range 20 {
		o.acked[w.put(value(i))] = value(i)
	}
	w.powerCut(nil, 0, append(slices.Clone(o.holders), o.victim)...)
	return o
}

// corrupt edits the used part of the victim's last segment of a group, so that the log silently loses entries.
func (o *outage) corrupt(group int, edit func(used []byte)) {
	o.t.Helper()
	e, dir := diskEdit{o.world, o.victim.mu.fs}, fmt.Sprintf("data/groups/%d/log", group)
	before, err := seglog.Check(e.fs, dir)
	e.fail(err)
	last := before.Segments[len(before.Segments)-1]
	b := e.read(last.File)
	edit(b[:last.End])
	e.write(last.File, b)
	if after, err := seglog.Check(e.fs, dir); err != nil || after.LastIndex >= before.LastIndex {
		o.t.Fatalf("the log ends at %d, before at %d, %v: want an undetected loss", after.LastIndex, before.LastIndex, err)
	}
}

func flipBit(used []byte)  { used[len(used)-16] ^= 1 }
func zeroPage(used []byte) { clear(used[len(used)-4096:]) }

func startAll(nodes ...*node) {
	for _, n := range nodes {
		n.up()
	}
}

// elects checks that every group has a leader within limit.
func (w *world) elects(limit time.Duration) {
	w.t.Helper()
	begin := time.Now()
	w.eventually("a leader in every group", func() bool {
		led, groups := map[uint32]bool{}, -1
		for _, n := range w.nodes {
			if h := n.host(); h != nil {
				groups = len(h.Groups())
				for _, g := range h.Groups() {
					led[g.ID()] = led[g.ID()] || g.Term() != nil
				}
			}
		}
		for id := range groups {
			if !led[uint32(id)] {
				return false
			}
		}
		return true
	})
	if took := time.Since(begin); took > limit {
		w.t.Errorf("the elections took %v, want at most %v", took, limit)
	}
}

// intact checks that the cluster recovers without waiting, and with everything that it acknowledged.
func (o *outage) intact() {
	o.t.Helper()
	o.elects(2 * promptly)
	for seq, want := range o.acked {
		if m, err := o.leader().group().Reader().Message(testStream, seq); err != nil || string(m.Payload) != want {
			o.t.Fatalf("message %d was acknowledged and is lost: %v", seq, err)
		}
	}
	o.eventually("all replicas to be sound", o.sound)
	o.holds(o.acked)
	for _, n := range o.nodes {
		if row, err := n.host().Group(Metadata).Reader().Meta(outageRow); err != nil || string(row.Value) != "kept" {
			o.t.Errorf("%s: the row was acknowledged and is lost: %v", n.name, err)
		}
		if e := n.group().ForcedElection(); e != nil {
			o.t.Errorf("%s reports a forced election: %+v", n.name, e)
		}
	}
}

func (o *outage) holdersLate() {
	startAll(o.victim)
	startAll(o.lagging...)
	o.pause(8 * time.Second)
	startAll(o.holders...)
}

// holdersSlow starts all nodes together, but the holders say hello long before they stand for election.
func (o *outage) holdersSlow() {
	o.tune = func(c *Config) {
		if c.NodeID == o.holders[0].name {
			c.Timeouts.Heartbeat, c.Timeouts.Election = 2*time.Second, 2*time.Second
		}
	}
	startAll(o.nodes...)
}

func (o *outage) victimRestarts() {
	startAll(o.victim)
	o.pause(2 * time.Second)
	o.victim.down()
	o.holdersLate()
}

// majorityLate leaves the victim alone for longer than the wait.
func (o *outage) majorityLate() {
	o.tune = func(c *Config) { c.RecoveryWait = 10 * time.Second }
	startAll(o.victim)
	o.pause(11 * time.Second)
	o.holdersLate()
}

// holderHasMarks lets the holder expose the victim's loss, after the lagging node has heard the victim's hello.
func (o *outage) holderHasMarks() {
	startAll(o.victim)
	startAll(o.lagging...)
	o.pause(time.Second)
	holder := o.holders[0]
	o.fabric.Isolate(holder.name, o.others(holder)...)
	holder.up()
	r := holder.group().replica.Load()
	p := r.position()
	r.marks.Raise(o.victim.group().Server(), marks.Mark{Term: p.LastTerm, Index: p.LastIndex})
	o.fabric.Rejoin(holder.name, o.others(holder)...)
	o.eventually("the victim to find the loss", func() bool { return o.victim.group().Damage() != nil })
}

func (o *outage) holderCrashesAgain() {
	startAll(o.victim, o.holders[0])
	o.pause(Local().Heartbeat / 2) // enough for hellos, too short for an election
	o.powerCut(nil, 0, o.holders[0])
	o.holdersLate()
}

func TestCorruptTailLosesNothing(t *testing.T) {
	t.Parallel()
	leader, follower := (*world).leader, (*world).follower
	for _, c := range []struct {
		name          string
		nodes, groups int
		victim        func(*world) *node
		edit          func([]byte)
		restart       func(*outage)
	}{
		{"flipped bit, holder late", 3, 1, leader, flipBit, (*outage).holdersLate},
		{"zeroed page, holder late", 3, 1, follower, zeroPage, (*outage).holdersLate},
		{"flipped bit, all together", 3, 1, follower, flipBit, (*outage).holdersSlow},
		{"zeroed page, all together", 3, 1, leader, zeroPage, (*outage).holdersSlow},
		{"victim restarts", 3, 1, leader, flipBit, (*outage).victimRestarts},
		{"victim alone at first", 3, 1, leader, flipBit, (*outage).majorityLate},
		{"holder crashes again", 3, 1, leader, flipBit, (*outage).holderCrashesAgain},
		{"marks expose the loss", 3, 1, follower, flipBit, (*outage).holderHasMarks},
		{"five voters", 5, 1, follower, zeroPage, (*outage).holdersLate},
		{"several groups", 3, 3, leader, flipBit, (*outage).holdersLate},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			bubble(t, c.nodes, func(w *world) {
				w.tune = func(cfg *Config) { cfg.Groups = c.groups }
				defer w.careFor()()
				o := w.crashMajority(c.victim)
				o.corrupt(1, c.edit)
				if c.groups > 1 {
					o.corrupt(Metadata, flipBit)
				}
				c.restart(o)
				o.intact()
			})
		})
	}
}

func TestElectionAfterTheRecoveryWaitIsReported(t *testing.T) {
	t.Parallel()
	const wait = 6 * time.Second
	bubble(t, 3, func(w *world) {
		w.tune = func(c *Config) { c.RecoveryWait = wait }
		w.found()
		o := w.crashMajority((*world).leader)
		missing := []string{o.holders[0].name}
		startAll(o.victim, o.lagging[0])
		w.pause(wait - time.Second)
		got, ok := o.victim.group().RecoveryWait()
		if !ok || !got.Majority || !slices.Equal(got.Unheard, missing) || got.Left.Round(time.Second) != time.Second {
			w.t.Errorf("waits: %t, %+v; want 1s more for %v", ok, got, missing)
		}
		if got, ok := o.lagging[0].group().RecoveryWait(); ok {
			w.t.Errorf("a replica that stopped cleanly waits: %+v", got)
		}
		w.elects(promptly)
		if e := o.victim.group().ForcedElection(); e == nil || !slices.Equal(e.Skipped, missing) {
			w.t.Errorf("forced election: %+v, want one without %v", e, missing)
		}
		if got, ok := o.victim.group().RecoveryWait(); ok {
			w.t.Errorf("still waits: %+v", got)
		}
	})
}

func TestElectionsThatNeedNoRecoveryWait(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name  string
		nodes int
		fault func(w *world, leader, follower *node)
	}{
		{"a single node crashes", 1, func(w *world, leader, _ *node) {
			w.powerCut(nil, 0, leader)
			leader.up()
		}},
		{"all crash and return", 3, func(w *world, _, _ *node) {
			w.powerCut(nil, 0, w.nodes...)
			startAll(w.nodes...)
		}},
		{"all crash and one returns corrupt", 3, func(w *world, leader, _ *node) {
			w.powerCut(nil, 0, w.nodes...)
			diskEdit{w, leader.mu.fs}.flip("data/groups/1/log/SEGMENTS", 20)
			startAll(w.nodes...)
		}},
		{"all crash and one returns empty", 3, func(w *world, leader, _ *node) {
			w.powerCut(nil, 0, w.nodes...)
			diskEdit{w, leader.mu.fs}.remove("data")
			startAll(w.nodes...)
		}},
		{"all crash and one returns with an old disk", 3, func(w *world, _, follower *node) {
			old := follower.mu.fs.CrashClone(crashAll)
			w.put("missed")
			w.pause(time.Second)
			w.put("marks ride on this")
			w.powerCut(nil, 0, w.nodes...)
			follower.lost(old)
			startAll(w.nodes...)
		}},
		{"a majority returns from a clean stop after a crash", 3, func(w *world, _, _ *node) {
			w.powerCut(nil, 0, w.nodes...)
			startAll(w.nodes...)
			w.elects(promptly)
			w.pause(time.Second)
			w.down()
			startAll(w.nodes[1:]...)
		}},
		{"the leader crashes and returns at once", 3, func(w *world, leader, _ *node) {
			w.powerCut(nil, 0, leader)
			leader.up()
		}},
		{"the leader crashes before a follower has caught up", 5, func(w *world, leader, follower *node) {
			gone := w.nodes[slices.IndexFunc(w.nodes, func(n *node) bool { return n != leader && n != follower })]
			w.powerCut(nil, 0, follower, gone)
			w.put("missed")
			w.pause(6 * time.Second) // the leader now retries appends much less often than heartbeats
			follower.up()
			w.eventually("heartbeats to arrive", func() bool {
				return follower.group().Status().Replicating && follower.host().Group(Metadata).Status().Replicating
			})
			w.powerCut(nil, 0, leader)
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			bubble(t, c.nodes, func(w *world) {
				w.found()
				w.put("before")
				var follower *node
				if c.nodes > 1 {
					follower = w.follower()
				}
				c.fault(w, w.leader(), follower)
				w.elects(promptly)
			})
		})
	}
}
