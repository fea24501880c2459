package replication

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/replication/placement"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// placedWorld is a world of four nodes whose stream groups follow placement rows that the test writes.
type placedWorld struct {
	*world
	acked acks
	// frozen stops the membership changes of the stream groups.
	frozen chan bool
}

// withPlacement runs f once group 1 is on a, b and c, with more values than its log keeps.
func withPlacement(t *testing.T, prepare func(*world), f func(*placedWorld)) {
	t.Helper()
	bubble(t, 4, func(w *world) {
		if prepare != nil {
			prepare(w)
		}
		p := &placedWorld{world: w, acked: acks{}, frozen: make(chan bool)}
		w.found()
		w.register()
		for i := range 200 {
			p.acked[w.put(value(i))] = value(i)
		}
		ctx, cancel := context.WithCancel(w.t.Context())
		var work sync.WaitGroup
		work.Go(func() { p.reconfigure(ctx.Done()) }) //nolint:contextcheck // a step has its own deadline
		for _, n := range w.nodes {
			work.Go(func() { n.keepRegistered(ctx) })
		}
		defer func() {
			cancel()
			work.Wait()
		}()
		p.place(placement.Row{Group: 1, Voters: []string{"a", "b", "c"}})
		p.settle(1, "a", "b", "c")
		f(p)
	})
}

func (n *node) keepRegistered(ctx context.Context) {
	for ; ctx.Err() == nil; sleep(ctx, 500*time.Millisecond) {
		if h := n.host(); h != nil {
			call, cancel := context.WithTimeout(ctx, time.Second)
			_ = h.Register(call, NodeRow{Raft: n.name + ":1"}) // repeated
			cancel()
		}
	}
}

// reconfigure brings each stream group to its placement row, and makes every node a voter of the metadata group.
func (p *placedWorld) reconfigure(stop <-chan struct{}) {
	frozen := false
	for {
		select {
		case <-stop:
			return
		case frozen = <-p.frozen:
		case <-time.After(100 * time.Millisecond):
		}
		for _, n := range p.nodes {
			h := n.host()
			if h == nil {
				continue
			}
			p.desired.Store(nil)
			p.step(n, h, h.Group(Metadata))
			for _, g := range h.Groups()[1:] {
				if row, at, err := Row[placement.Row](h.Meta(), PlacementKey(g.ID())); err == nil && at.Version != 0 && !frozen {
					p.desired.Store(&membership.Desired{Voters: row.Voters})
					p.step(n, h, g)
				}
			}
		}
	}
}

func (p *placedWorld) node(name string) *node { return p.nodes[name[0]-'a'] }

// until waits for a condition that returns what is still wrong.
func (p *placedWorld) until(wrong func() string) {
	p.t.Helper()
	for deadline := time.Now().Add(3 * time.Minute); ; p.pause(50 * time.Millisecond) {
		why := wrong()
		if why == "" {
			return
		}
		if time.Now().After(deadline) {
			p.t.Fatal(why)
		}
	}
}

// write changes rows through any node that runs.
func (p *placedWorld) write(rows func(*Host) []record.MetaWrite) {
	p.t.Helper()
	p.until(func() string {
		for _, n := range p.nodes {
			h := n.host()
			if h == nil || h.ClusterID() == "" {
				continue
			}
			ctx, cancel := context.WithTimeout(p.t.Context(), 2*time.Second)
			err := h.Meta().Write(ctx, nil, rows(h))
			cancel()
			if err == nil {
				return ""
			}
		}
		return "no node can write rows"
	})
}

func (p *placedWorld) encode(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		p.t.Fatal(err)
	}
	return b
}

func (p *placedWorld) place(row placement.Row) {
	p.t.Helper()
	row.State = placement.Open
	if row.Founder != "" {
		row.State = placement.New
	}
	p.write(func(h *Host) []record.MetaWrite {
		cluster, _, _ := Row[ClusterRow](h.Meta(), ClusterKey)
		cluster.ID, cluster.Groups, cluster.LastGroup = h.ClusterID(), 1, max(cluster.LastGroup, row.Group)
		return []record.MetaWrite{{Key: ClusterKey, Value: p.encode(cluster)}, {Key: PlacementKey(row.Group), Value: p.encode(row)}}
	})
}

// addGroup creates a group that the first of the nodes bootstraps.
func (p *placedWorld) addGroup(group uint32, nodes ...string) {
	p.t.Helper()
	p.place(placement.Row{Group: group, Voters: nodes, Founder: nodes[0]})
	p.settle(group, nodes...)
}

func (p *placedWorld) retire(group uint32) {
	p.t.Helper()
	p.write(func(*Host) []record.MetaWrite {
		return []record.MetaWrite{{Key: PlacementKey(group)}, {Key: GroupKey(group)}}
	})
}

// settle waits until a group has these voters and no others, and no other running node has a trace of it.
func (p *placedWorld) settle(group uint32, nodes ...string) {
	p.t.Helper()
	p.until(func() string { return p.unsettled(group, nodes) })
}

func (p *placedWorld) unsettled(group uint32, nodes []string) string {
	for _, n := range p.nodes {
		h := n.host()
		if h == nil {
			continue
		}
		why := n.traceOf(h, group)
		if slices.Contains(nodes, n.name) {
			why = notVoting(h, group, nodes)
		}
		if why != "" {
			return fmt.Sprintf("group %d on %s: %s", group, n.name, why)
		}
	}
	return ""
}

func notVoting(h *Host, group uint32, nodes []string) string {
	g := h.Group(group)
	if g == nil || !slices.Contains(h.listedGroups(), group) {
		return "it is not held and listed"
	}
	st := g.Status()
	if st.Damage != nil || !st.Replicating || len(st.Members) != len(nodes) ||
		!slices.Contains(st.Members, Member{Server: st.Server, Node: h.cfg.NodeID, Voter: true}) ||
		!all(st.Members, func(m Member) bool { return m.Voter && slices.Contains(nodes, m.Node) }) {
		return fmt.Sprintf("%+v, damage %+v", st, st.Damage)
	}
	return ""
}

func (n *node) traceOf(h *Host, group uint32) string {
	if h.Group(group) != nil || slices.Contains(h.listedGroups(), group) {
		return "it is still held or listed"
	}
	for _, dir := range []string{h.cfg.groupDir(group), h.cfg.groupDir(group) + deletedSuffix} {
		if there, _ := exists(h.cfg.FS, dir); there {
			return dir + " is left"
		}
	}
	if row, _, _ := Row[NodeRow](h.Meta(), NodeKey(n.name)); row.Servers[group] != "" {
		return "it is still registered"
	}
	return ""
}

// whole checks that the replicas of group 1 on these nodes are equal and have every acknowledged value.
func (p *placedWorld) whole(nodes ...string) {
	p.t.Helper()
	p.until(func() string {
		var first storage.StateHash
		for i, name := range nodes {
			store := p.node(name).group().Reader()
			for seq, want := range p.acked {
				if m, err := store.Message(testStream, seq); err != nil || string(m.Payload) != want {
					return fmt.Sprintf("%s: message %d is %.20q, want %.20q: %v", name, seq, m.Payload, want, err)
				}
			}
			hash, err := store.StateHash(p.t.Context())
			if i == 0 {
				first = hash
			}
			if err != nil || hash != first {
				return fmt.Sprintf("%s differs from %s: %v", name, nodes[0], err)
			}
		}
		return ""
	})
}

// leaderOf returns the node that serves a group.
func (p *placedWorld) leaderOf(group uint32) (leader *node) {
	p.t.Helper()
	p.until(func() string {
		for _, leader = range p.nodes {
			if h := leader.host(); h != nil {
				if t := h.servedTerm(group); t != nil && t.Check() == nil {
					return ""
				}
			}
		}
		return fmt.Sprintf("group %d has no leader", group)
	})
	return leader
}

// edit returns the disk of a node that is down.
func (p *placedWorld) edit(n *node) diskEdit { return diskEdit{p.world, n.mu.fs} }
