package hosts

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/testenv/internal/harness"
)

// slowPoll is the pause between two requests that every node has to work on.
const slowPoll = 500 * time.Millisecond

// A group is a Raft group as its leader reports it.
type group struct {
	leader            string
	voters, nonVoters []string
	replicas          []string // node and incarnation of each member
	holders           []string // the nodes that report a replica
	queues            []string
	bytes             int
}

// A layout is the groups by number, with the metadata group.
type layout map[uint32]*group

func (l layout) group(id uint32) *group {
	if l[id] == nil {
		l[id] = &group{}
	}
	return l[id]
}

// layout asks the nodes for their replicas, and one of them for the queues.
func (c *cluster) layout() (layout, error) {
	l := layout{}
	for _, n := range c.nodes {
		var replicas []replication.Status
		if err := n.getJSON("/raft", &replicas); err != nil {
			if !n.Running() {
				c.t.Fatalf("%s exited with code %d:\n%s", n.name, n.ExitCode(), n.Tail(4000))
			}
			return nil, err
		}
		for _, r := range replicas {
			g := l.group(r.Group)
			g.holders = append(g.holders, n.name)
			if r.Role == replication.RoleLeader {
				g.setMembers(n.name, r.Members)
			}
		}
	}
	var jsz struct {
		Accounts []struct {
			Streams []struct {
				Name  string
				Group uint32 `json:"stream_raft_group,string"`
				State struct{ Bytes int }
			} `json:"stream_detail"`
		} `json:"account_details"`
	}
	if err := c.nodes[len(c.nodes)-1].getJSON("/jsz?streams=true&raft=true", &jsz); err != nil {
		return l, err
	}
	for _, account := range jsz.Accounts {
		for _, s := range account.Streams {
			g := l.group(s.Group)
			g.queues = append(g.queues, s.Name)
			g.bytes += s.State.Bytes
		}
	}
	return l, nil
}

func (g *group) setMembers(leader string, members []replication.Member) {
	g.leader, g.voters, g.nonVoters, g.replicas = leader, nil, nil, nil
	slices.SortFunc(members, func(a, b replication.Member) int { return strings.Compare(a.Server, b.Server) })
	for _, m := range members {
		g.replicas = append(g.replicas, m.Server)
		if m.Voter {
			g.voters = append(g.voters, m.Node)
		} else {
			g.nonVoters = append(g.nonVoters, m.Node)
		}
	}
}

func (l layout) String() string {
	var b strings.Builder
	for _, id := range slices.Sorted(maps.Keys(l)) {
		g := l[id]
		fmt.Fprintf(&b, "group %d: leader %s, voters %v, non-voters %v, held by %v, %d queues, %d MiB\n",
			id, g.leader, g.voters, g.nonVoters, g.holders, len(g.queues), g.bytes>>20)
	}
	return b.String()
}

func (l layout) streamGroups() layout {
	groups := maps.Clone(l)
	delete(groups, metadataGroup)
	return groups
}

// groupOf returns the number of the group that serves a queue.
func (l layout) groupOf(q *queue) uint32 {
	for id, g := range l {
		if slices.Contains(g.queues, q.name) {
			return id
		}
	}
	return 0
}

// largestShare returns the largest part of the data that one node holds.
func (l layout) largestShare() float64 {
	total, held := 0, map[string]int{}
	for _, g := range l {
		total += g.bytes
		for _, n := range g.holders {
			held[n] += g.bytes
		}
	}
	return float64(slices.Max(slices.Collect(maps.Values(held)))) / float64(total)
}

// A goal returns nil if a layout meets it.
type goal func(layout) error

// hasCopies wants every stream group on exactly this many nodes, all of them voters.
func hasCopies(copies int) goal {
	return func(l layout) error {
		for id, g := range l.streamGroups() {
			if len(g.voters) != copies || len(g.nonVoters) > 0 || !slices.Equal(g.voters, slices.Sorted(slices.Values(g.holders))) {
				return fmt.Errorf("group %d is not on exactly %d voters", id, copies)
			}
		}
		return nil
	}
}

func hasGroups(count int) goal {
	return func(l layout) error {
		if got := len(l.streamGroups()); got != count {
			return fmt.Errorf("there are %d stream groups, want %d", got, count)
		}
		return nil
	}
}

func noNodeLeadsTwo(l layout) error {
	leaders := map[string]bool{}
	for _, g := range l.streamGroups() {
		if leaders[g.leader] {
			return fmt.Errorf("%s leads several groups", g.leader)
		}
		leaders[g.leader] = true
	}
	return nil
}

func everyGroupServes(l layout) error {
	for id, g := range l.streamGroups() {
		if len(g.queues) == 0 {
			return fmt.Errorf("group %d has no queue", id)
		}
	}
	return nil
}

func sharesAtMost(limit float64) goal {
	return func(l layout) error {
		if share := l.largestShare(); share > limit {
			return fmt.Errorf("a node holds %.0f%% of the data", 100*share)
		}
		return nil
	}
}

// spansZones wants every group, the metadata group too, to keep its majority without any one zone.
func (c *cluster) spansZones(l layout) error {
	for id, g := range l {
		votes := map[string]int{}
		for _, n := range c.nodes {
			if slices.Contains(g.voters, n.name) {
				votes[n.zone]++
				if 2*votes[n.zone] >= len(g.voters) {
					return fmt.Errorf("group %d depends on %s", id, n.zone)
				}
			}
		}
	}
	return nil
}

// awaitLayout waits until the layout meets all goals.
func (c *cluster) awaitLayout(timeout time.Duration, goals ...goal) (l layout) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), timeout)
	defer cancel()
	err := harness.Until(ctx, slowPoll, func() (err error) {
		l, err = c.layout()
		if err != nil {
			return err
		}
		for _, met := range goals {
			err = errors.Join(err, met(l))
		}
		return err
	})
	if err != nil {
		c.t.Fatalf("waited %v for the layout: %v\n%s%s", timeout, err, l, c.status())
	}
	return l
}

// status returns the output of `holdfast cluster status`, which says why a move waits.
func (c *cluster) status() string {
	out, _ := c.output(c.nodes[0], "cluster", "status")
	return out
}

// positions says where every replica and queue is.
func (l layout) positions() map[uint32][]string {
	positions := map[uint32][]string{}
	for id, g := range l {
		positions[id] = slices.Concat(g.replicas, g.queues)
	}
	return positions
}

// restsFor is met once no replica and no queue has moved for a while.
func restsFor(period time.Duration) goal {
	var last map[uint32][]string
	var since time.Time
	return func(l layout) error {
		if now := l.positions(); !cmp.Equal(last, now) {
			last, since = now, time.Now()
		}
		if time.Since(since) < period {
			return fmt.Errorf("something moved %v ago", time.Since(since).Round(time.Second))
		}
		return nil
	}
}

// awaitMayFail waits until a node reports that this many nodes may fail.
func (c *cluster) awaitMayFail(timeout time.Duration, want int) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), timeout)
	defer cancel()
	err := harness.Until(ctx, slowPoll, func() error {
		var a struct {
			MayFail int `json:"may_fail"`
		}
		err := c.nodes[0].getJSON("/availability", &a)
		if err == nil && a.MayFail != want {
			err = fmt.Errorf("it is %d", a.MayFail)
		}
		return err
	})
	if err != nil {
		c.t.Fatalf("waited %v for may_fail to be %d: %v\n%s", timeout, want, err, c.status())
	}
}
