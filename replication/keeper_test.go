package replication

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"weak"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/holdfast-mq/holdfast/replication/placement"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func heldIDs(h *Host) []uint32 {
	var ids []uint32
	for _, g := range h.Groups() {
		ids = append(ids, g.ID())
	}
	return ids
}

func TestSparseDirectoryReopens(t *testing.T) {
	withPlacement(t, nil, func(p *placedWorld) {
		p.addGroup(1000, "d", "a", "b")
		p.addGroup(7, "d")
		d := p.node("d")
		server := d.host().Group(1000).Server()
		if strings.HasSuffix(server, d.host().Incarnation()) {
			p.t.Errorf("%s has the incarnation of the directory", server)
		}
		d.down()
		// Earlier releases reject a file with a valid checksum unless it has version 1.
		b := p.edit(d).read("data/NODE")
		if id, err := parseIdentity("NODE", b); err != nil || id.Version == 1 || !slices.Equal(id.Held, []uint32{7, 1000}) {
			p.t.Errorf("NODE is %s: %v", b, err)
		}
		d.up()
		if ids := heldIDs(d.host()); !slices.Equal(ids, []uint32{0, 7, 1000}) || d.host().Group(1000).Server() != server {
			p.t.Errorf("the node holds %v", ids)
		}
		p.settle(1000, "a", "b", "d")
		p.until(func() string { // the rows that name the leader are applied again after a restart
			if index, err := d.host().LeaderApplied(p.t.Context(), 1); err != nil || index == 0 {
				return fmt.Sprintf("the leader of a group that is not held has applied %d: %v", index, err)
			}
			return ""
		})
	})
}

func TestReplicaStaysUntilItsRemovalIsConfirmed(t *testing.T) {
	withPlacement(t, nil, func(p *placedWorld) {
		leader := p.leaderOf(1)
		n := p.nodes[slices.IndexFunc(p.nodes, func(n *node) bool { return n != leader })]
		g, rest := n.group(), p.others(n)
		p.frozen <- true
		p.place(placement.Row{Group: 1, Voters: rest})
		// The group's row is only a hint. This one claims a later term, so that the leader leaves it alone.
		p.write(func(*Host) []record.MetaWrite {
			return []record.MetaWrite{{Key: GroupKey(1), Value: p.encode(GroupRow{Group: 1, Leader: leader.name, Term: 1 << 20})}}
		})
		p.pause(5 * time.Second)
		if n.group() != g {
			p.t.Fatal("a voter deleted its replica")
		}
		p.frozen <- false
		p.settle(1, rest...)
		p.whole(rest...)
	})
}

func TestUncommittedRemovalIsNotConfirmed(t *testing.T) {
	withPlacement(t, nil, func(p *placedWorld) {
		p.frozen <- true
		leader := p.leaderOf(1)
		g := leader.group()
		n := p.nodes[slices.IndexFunc(p.nodes, func(n *node) bool { return n != leader })]
		p.fabric.Isolate(leader.name, p.others(leader)...)
		ctx, cancel := context.WithTimeout(p.t.Context(), time.Millisecond)
		defer cancel()
		_ = g.Configure(ctx, Remove, n.group().Server(), 0) // it cannot commit
		if hasNode(g.Status().Members, n.name) || g.Term().Check() != nil {
			p.t.Fatal("the leader must have its lease and the new configuration")
		}
		if _, err := leader.host().serveRemoved(p.t.Context(), n.name, 1, nil); err == nil {
			p.t.Error("the removal was confirmed")
		}
	})
}

func TestReplicasStayWhileEveryNodeIsExpected(t *testing.T) {
	withPlacement(t, nil, func(p *placedWorld) {
		p.addGroup(2, "d")
		p.write(func(*Host) []record.MetaWrite { return []record.MetaWrite{{Key: restoringKey, Value: []byte("x")}} })
		p.retire(2)
		p.pause(3 * time.Second)
		if p.node("d").host().Group(2) == nil {
			p.t.Error("a group without a row was deleted during a restore")
		}
		p.write(func(*Host) []record.MetaWrite { return []record.MetaWrite{{Key: restoringKey}} })
		p.settle(2)

		p.place(placement.Row{Group: 1, Voters: []string{"a", "b"}, Uniform: true})
		p.until(func() string { return notVoting(p.node("a").host(), 1, []string{"a", "b"}) })
		p.pause(3 * time.Second)
		if p.node("c").group() == nil {
			p.t.Error("a replica of a group that is on every node was deleted")
		}
	})
}

func TestReturningNodeCleansUp(t *testing.T) {
	withPlacement(t, nil, func(p *placedWorld) {
		c := p.node("c")
		p.addGroup(2, "c", "a", "d")
		c.down()
		p.place(placement.Row{Group: 1, Voters: []string{"a", "b", "d"}})
		p.retire(2)
		p.addGroup(3, "a")
		p.place(placement.Row{Group: 3, Voters: []string{"a", "c"}})
		p.settle(1, "a", "b", "d")
		p.settle(2)
		c.up()
		p.settle(1, "a", "b", "d")
		p.settle(2)
		p.settle(3, "a", "c")
		p.whole("a", "b", "d")
	})
}

// quarantined lists the files that a node keeps outside its groups.
func quarantined(fs vfs.FS, dir string) []string {
	var out []string
	names, _ := fs.List(dir) // a file has none
	for _, name := range names {
		if path := fs.PathJoin(dir, name); strings.Contains(path, "data/"+quarantinePrefix) {
			out = append(append(out, path), quarantined(fs, path)...)
		}
	}
	return out
}

func (p *placedWorld) wantQuarantined(n *node, suffix string) {
	p.t.Helper()
	files := quarantined(n.host().cfg.FS, "data")
	if !slices.ContainsFunc(files, func(f string) bool { return strings.Contains(f, "/group-1/") && strings.HasSuffix(f, suffix) }) {
		p.t.Errorf("%s keeps no %s of group 1: %v", n.name, suffix, files)
	}
}

func TestMissingReplicaIsCorruptAndQuarantinedFilesStay(t *testing.T) {
	withPlacement(t, nil, func(p *placedWorld) {
		c := p.node("c")
		p.addGroup(5, "a", "b", "c")
		c.down()
		p.edit(c).remove("data/groups/5")
		p.edit(c).flip("data/groups/1/INCARNATION", 3)
		c.up()
		for _, group := range []uint32{1, 5} {
			if c.host().Group(group).Damage() == nil {
				p.t.Errorf("group %d is not corrupt", group)
			}
		}
		p.settle(5, "a", "b", "c")
		p.settle(1, "a", "b", "c")
		p.place(placement.Row{Group: 1, Voters: []string{"a", "b", "d"}})
		p.settle(1, "a", "b", "d")
		p.wantQuarantined(c, "/log/SEGMENTS")

		// This one is still corrupt when its group is retired.
		d := p.node("d")
		d.down()
		p.edit(d).flip("data/groups/1/INCARNATION", 3)
		p.retire(1)
		p.settle(1)
		d.up()
		p.settle(1)
		p.wantQuarantined(d, "/group-1/log/SEGMENTS")
	})
}

func TestSparseDirectoryRecoversFromLostFiles(t *testing.T) {
	for name, lose := range map[string]func(diskEdit){
		"corrupt NODE": func(e diskEdit) { e.flip("data/NODE", 20) },
		"empty disk":   func(e diskEdit) { e.remove("data") },
	} {
		t.Run(name, func(t *testing.T) {
			withPlacement(t, nil, func(p *placedWorld) {
				d := p.node("d")
				p.addGroup(9, "b", "c", "d")
				p.addGroup(10, "b", "c", "d")
				old := d.host().Group(9).Server()
				d.down()
				lose(p.edit(d))
				p.retire(10)
				d.up()
				p.until(func() string {
					if h := d.host(); h.ClusterID() == "" || h.Lost() {
						return fmt.Sprint("the node has not rejoined: ", h.Announce(p.t.Context()))
					}
					return ""
				})
				p.settle(9, "b", "c", "d")
				p.settle(10)
				p.settle(1, "a", "b", "c")
				if d.host().Group(9).Server() == old {
					p.t.Errorf("replica %s is back", old)
				}
			})
		})
	}
}

func TestOnlyTheNamedIncarnationBootstraps(t *testing.T) {
	withPlacement(t, nil, func(p *placedWorld) {
		p.place(placement.Row{Group: 2, Voters: []string{"a", "d"}, Founder: "d", FounderServer: "d/" + testIncarnation})
		p.pause(5 * time.Second)
		for _, name := range []string{"a", "d"} {
			if g := p.node(name).host().Group(2); g == nil || !g.isEmpty() {
				p.t.Errorf("%s has no empty replica", name)
			}
		}
		p.retire(2)
		p.settle(2)
		p.addGroup(3, "d", "a")
		h := p.node("d").host()
		if row, _, err := Row[placement.Row](h.Meta(), PlacementKey(3)); err != nil || row.FounderServer != h.Group(3).Server() {
			p.t.Errorf("the row is %+v: %v", row, err)
		}
	})
}

func TestReplicaIsCreatedOnceTheDiskHasRoom(t *testing.T) {
	var full atomic.Bool
	var refused atomic.Int32
	withPlacement(t, func(w *world) {
		w.nodes[3].wrap = func(fs vfs.FS) vfs.FS {
			return errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
				if full.Load() && op.Kind == errorfs.OpCreate && strings.HasPrefix(op.Path, "data/groups/1/state/POINTER") {
					refused.Add(1)
					return osError(op, syscall.ENOSPC)
				}
				return nil
			}))
		}
	}, func(p *placedWorld) {
		full.Store(true)
		p.place(placement.Row{Group: 1, Voters: []string{"a", "b", "d"}})
		p.pause(failRetry / 2)
		d := p.node("d")
		if trace := d.traceOf(d.host(), 1); trace != "" || refused.Load() == 0 {
			p.t.Errorf("after %d failures: %s", refused.Load(), trace)
		}
		full.Store(false)
		p.settle(1, "a", "b", "d")
		p.whole("a", "b", "d")
	})
}

func TestDeletedGroupFailsItsUsers(t *testing.T) {
	withPlacement(t, nil, func(p *placedWorld) {
		n := p.leaderOf(1)
		h, g := n.host(), n.group()
		term := g.Term()
		var users sync.WaitGroup
		use := func(name string, want error, f func() error) {
			users.Go(func() {
				err := f()
				for ; err == nil; err = f() {
					p.pause(time.Millisecond)
				}
				if !errors.Is(err, want) {
					p.t.Errorf("%s: %v, want %v", name, err, want)
				}
			})
		}
		ctx := p.t.Context()
		use("read", record.ErrClosed, func() error {
			_, _, _, _ = g.Status(), g.LogStats(), g.Progress(), g.Reader().Stats()
			_, err := g.Reader().Message(testStream, 1)
			return err
		})
		use("wait", record.ErrClosed, func() error { return g.WaitApplied(ctx, 1<<40) })
		use("check", record.ErrNotLeader, term.Check)
		use("barrier", record.ErrNotLeader, func() error { return term.Barrier(ctx) })
		p.retire(1)
		users.Wait()
		p.settle(1)
		for h.Group(1) == g {
			p.pause(time.Millisecond)
		}

		done := make(chan error, 1)
		term.Propose(&record.Proposal{ID: term.NextID(), Entry: []byte{0}, Done: func(err error) { done <- err }})
		for _, err := range []error{<-done, g.Transfer(ctx, ""), g.Configure(ctx, Remove, g.Server(), 0)} {
			if !errors.Is(err, record.ErrNotLeader) {
				p.t.Errorf("%v, want %v", err, record.ErrNotLeader)
			}
		}
		g.takeOutOfService(record.Damaged("file", "is gone"))
		if st := g.Status(); st.Role != RoleStopped || g.Term() != nil {
			p.t.Errorf("status is %+v", st)
		}
	})
}

func TestRetiredGroupsLeaveNothingInMemory(t *testing.T) {
	withPlacement(t, nil, func(p *placedWorld) {
		var (
			deleted []weak.Pointer[Group]
			before  int
		)
		const rounds = 12
		for group := uint32(2); group < 2+rounds; group++ {
			p.addGroup(group, "a", "b", "c", "d")
			for _, n := range p.nodes {
				deleted = append(deleted, weak.Make(n.host().Group(group)))
			}
			p.retire(group)
			p.settle(group)
			if group == 3 {
				before = runtime.NumGoroutine()
			}
		}
		p.pause(5 * time.Second)
		// A worker for each group on the leader's connections would be three per round.
		if now := runtime.NumGoroutine(); now > before+rounds {
			p.t.Errorf("%d goroutines have become %d", before, now)
		}
		for try := 0; slices.ContainsFunc(deleted, func(g weak.Pointer[Group]) bool { return g.Value() != nil }); try++ {
			if try == 20 {
				p.t.Fatal("a deleted replica is still referenced")
			}
			runtime.GC() // some of Pebble's objects have finalizers, and need several cycles
			p.pause(time.Second)
		}
	})
}

func TestBalancingCopyKeepsToTheMoveRate(t *testing.T) {
	const rate = 1 << 10
	withPlacement(t, func(w *world) { w.tune = func(c *Config) { c.MoveRate = rate } }, func(p *placedWorld) {
		move := func(m placement.Move, voters ...string) (took time.Duration, seen []Progress) {
			start := time.Now()
			p.place(placement.Row{Group: 1, Voters: voters, Moves: []placement.Move{m}})
			p.until(func() string {
				for _, progress := range p.leaderOf(1).group().Progress() {
					if progress.Installing {
						seen = append(seen, progress)
					}
				}
				return p.unsettled(1, voters)
			})
			p.whole(voters...)
			return time.Since(start), seen
		}
		p.until(func() string {
			if first := p.leaderOf(1).group().Status().FirstLog; first <= 1 {
				return "the log is not compacted"
			}
			return ""
		})
		slow, seen := move(placement.Move{From: "c", To: "d"}, "a", "b", "d")
		if len(seen) == 0 {
			p.t.Fatal("no progress was reported")
		}
		first, last := seen[0], seen[len(seen)-1]
		least := time.Duration(last.Total-rate) * time.Second / rate // the first chunks need not wait
		if slow < least || first.Sent >= last.Sent || last.Sent > last.Total {
			p.t.Errorf("the copy took %v, want %v; its progress went from %+v to %+v", slow, least, first, last)
		}
		if fast, _ := move(placement.Move{From: "d", To: "c", Repair: true}, "a", "b", "c"); fast >= least {
			p.t.Errorf("the repair took %v, as long as a throttled copy (%v)", fast, least)
		}
	})
}

func TestCopyFromTheLogKeepsToTheMoveRate(t *testing.T) {
	const rate = 8 << 10
	withPlacement(t, func(w *world) {
		w.tune = func(c *Config) { c.MoveRate, c.Retention, c.Transport.AppendBytes = rate, DefaultRetention(), 4<<10 }
	}, func(p *placedWorld) {
		start := time.Now()
		p.place(placement.Row{Group: 1, Voters: []string{"a", "b", "d"}, Moves: []placement.Move{{From: "c", To: "d"}}})
		p.settle(1, "a", "b", "d")
		p.whole("a", "b", "d")
		least := time.Duration(len(p.acked)*len(value(0))) * time.Second / rate
		if took, first := time.Since(start), p.node("d").group().Status().FirstLog; took < least || first != 1 {
			p.t.Errorf("the copy took %v, want %v; its log starts at %d", took, least, first)
		}
	})
}

func TestSmallLogsAreOnlyForStreamGroups(t *testing.T) {
	h := &Host{cfg: Config{Buffers: func(int) Buffers { return Buffers{SmallLog: true} }}}
	meta, stream := groupConfig{Retention: MetaRetention()}, groupConfig{Retention: DefaultRetention()}
	h.scaleToReplicaCount(&meta, Metadata, 3)
	h.scaleToReplicaCount(&stream, 1, 3)
	if meta.Retention != MetaRetention() || meta.Log.SmallSegments != 0 {
		t.Errorf("the metadata group has %+v", meta)
	}
	if r := stream.Retention; r.validate() != nil || r.TrailingBytes != 64<<20 || r.LogMaxBytes != 96<<20 || stream.Log.SmallSegments != 16<<20 {
		t.Errorf("a stream group has %+v", stream)
	}
}

func TestReplicasAreSizedByHowManyAreHeld(t *testing.T) {
	size := func(replicas int) Buffers { return Buffers{MemTable: (60 << 10) / max(replicas, 1), LogTail: 1 << 20} }
	withPlacement(t, func(w *world) { w.tune = func(c *Config) { c.Buffers = size } }, func(p *placedWorld) {
		d := p.node("d")
		for held := 1; held <= 2; held++ {
			group := uint32(held + 1)
			p.addGroup(group, "d")
			if c := d.host().Group(group).cfg; c.Store.MemTableSize != size(held).MemTable || c.Log.TailBytes != 1<<20 {
				p.t.Errorf("replica %d has a memtable of %d and a log tail of %d", held, c.Store.MemTableSize, c.Log.TailBytes)
			}
		}
		d.down()
		d.up()
		if got := d.host().Group(2).cfg.Store.MemTableSize; got != size(2).MemTable {
			p.t.Errorf("after a restart the first replica has a memtable of %d", got)
		}
		for replicas, want := range map[int]time.Duration{fewGroups: LAN().Commit, fewGroups + 1: idleCommit} {
			c := groupConfig{Timeouts: LAN()}
			d.host().scaleToReplicaCount(&c, 2, replicas)
			if c.Timeouts.Commit != want {
				p.t.Errorf("the commit interval with %d replicas is %v, want %v", replicas, c.Timeouts.Commit, want)
			}
		}
	})
}
