package cluster

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/replication"
)

const (
	// announceEvery is the pause between two announcements of a leader.
	announceEvery = 250 * time.Millisecond
	// leadLife is how long an announcement is valid: about as long as a replica takes to notice that its leader is dead.
	leadLife = 2 * time.Second
)

// A lead is a group in an announcement.
type lead struct {
	Group uint32 `json:"group"`
	Term  uint64 `json:"term"`
	// Full means that the leader or a majority of the voters is low on disk space.
	Full bool `json:"full,omitempty"`
	// Totals are the bytes per account.
	Totals json.RawMessage `json:"totals,omitempty"`
}

type receivedLead struct {
	lead

	node string
	at   time.Time
}

// leads holds the latest announcement that other nodes made of each group. The zero value is empty.
type leads struct {
	mu      sync.RWMutex
	byGroup map[uint32]receivedLead
}

// get returns the announcement of a group, unless it has expired.
func (s *leads) get(group uint32) (receivedLead, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	l, ok := s.byGroup[group]
	return l, ok && time.Since(l.at) < leadLife
}

// put records an announcement, and returns false if one of a later term has overtaken it.
func (s *leads) put(l receivedLead) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if known := s.byGroup[l.Group]; known.Term > l.Term && l.at.Sub(known.at) < leadLife {
		return false
	}
	if s.byGroup == nil {
		s.byGroup = make(map[uint32]receivedLead)
	}
	l.Totals = nil
	s.byGroup[l.Group] = l
	return true
}

// fullGroups drops the expired announcements, and returns the groups that other leaders have announced as full.
func (s *leads) fullGroups() (groups []uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for group, l := range s.byGroup {
		switch {
		case time.Since(l.at) >= leadLife:
			delete(s.byGroup, group)
		case l.Full:
			groups = append(groups, group)
		}
	}
	return groups
}

// Totals exchanges the bytes per account of a group with the quotas; see ingress.Server.
type Totals interface {
	Totals(group uint32) json.RawMessage
	SetTotals(group uint32, totals json.RawMessage) error
}

// An Announcer sends all nodes the list of stream groups that this node leads under its lease, and receives their lists.
// From the replies, the leader of any group learns which nodes are low on disk space. While the layout is not placed (see
// Layout.Placed), announcements are empty, because every node then has a replica that knows the leader.
type Announcer struct {
	view    *View
	lowDisk func() bool
	wake    chan struct{}
	full    atomic.Pointer[[]uint32] // the groups that are full whatever this node's disk holds; nil if none

	mu    sync.Mutex
	peers map[string]*listener // guarded by mu
}

// A listener is a node that receives announcements.
type listener struct {
	busy    atomic.Bool // a call is in progress
	replied atomic.Bool
	lowDisk atomic.Bool // as of its last reply
}

// NewAnnouncer returns the announcer of a node that reports whether it is low on disk space.
func NewAnnouncer(v *View, lowDisk func() bool) *Announcer {
	return &Announcer{view: v, lowDisk: lowDisk, wake: make(chan struct{}, 1), peers: make(map[string]*listener)}
}

// GroupFull reports whether the leader of a group, or a majority of its voters, is low on disk space. While the layout is
// not placed, this node counts as the leader.
func (a *Announcer) GroupFull(group uint32) bool {
	if full := a.full.Load(); full != nil && slices.Contains(*full, group) {
		return true
	}
	return a.lowDisk() && (!a.view.Layout().Placed || a.hasTerm(group))
}

// LowDisk reports whether a node is low on disk space. Of other nodes, that is known only while this node leads a group.
func (a *Announcer) LowDisk(node string) (low, known bool) {
	if node == a.view.cfg.NodeID {
		return a.lowDisk(), true
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if p := a.peers[node]; p != nil && p.replied.Load() {
		return p.lowDisk.Load(), true
	}
	return false, false
}

func (a *Announcer) hasTerm(group uint32) bool {
	g := a.view.Host.Group(group)
	return g != nil && g.Term() != nil
}

// Wake makes Run announce now, as after an election.
func (a *Announcer) Wake() {
	select {
	case a.wake <- struct{}{}:
	default:
	}
}

// Run serves CallLeads, and announces until ctx ends.
func (a *Announcer) Run(ctx context.Context, totals Totals) {
	a.view.Host.Transport().Handle(CallLeads, func(_ context.Context, from string, _ uint32, b []byte) ([]byte, error) {
		return strconv.AppendBool(nil, a.lowDisk()), a.receiveAnnouncement(from, b, totals)
	})
	var calls sync.WaitGroup
	defer calls.Wait()
	tick := time.NewTicker(announceEvery)
	defer tick.Stop()
	for {
		a.sendAnnouncements(ctx, &calls, a.collectLeads(totals))
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-a.wake:
		}
	}
}

func (a *Announcer) receiveAnnouncement(from string, payload []byte, totals Totals) error {
	var announced []lead
	if err := json.Unmarshal(payload, &announced); err != nil {
		return err
	}
	now := time.Now()
	for _, l := range announced {
		if !a.view.Meta.leads.put(receivedLead{lead: l, node: from, at: now}) {
			continue
		}
		if err := totals.SetTotals(l.Group, l.Totals); err != nil {
			return err
		}
	}
	return nil
}

// collectLeads returns the groups to announce, and updates a.full.
func (a *Announcer) collectLeads(totals Totals) (led []lead) {
	full := slices.DeleteFunc(a.view.Meta.leads.fullGroups(), a.hasTerm)
	placed := a.view.Layout().Placed
	for _, g := range a.view.Host.Groups()[1:] {
		t := g.Term()
		if t == nil && placed {
			continue
		}
		majority := a.majorityFull(g.Status().Members)
		if majority {
			full = append(full, g.ID())
		}
		if placed && t.Check() == nil {
			led = append(led, lead{
				Group: g.ID(), Term: t.Number(), Full: majority || a.lowDisk(), Totals: totals.Totals(g.ID()),
			})
		}
	}
	if len(full) == 0 {
		a.full.Store(nil)
	} else {
		a.full.Store(&full)
	}
	return led
}

// majorityFull reports whether more than half of the voters are other nodes that are low on disk space.
func (a *Announcer) majorityFull(members []replication.Member) bool {
	voters, low := 0, 0
	for _, m := range members {
		if !m.Voter {
			continue
		}
		voters++
		if isLow, _ := a.LowDisk(m.Node); isLow && m.Node != a.view.cfg.NodeID {
			low++
		}
	}
	return low > voters/2
}

// sendAnnouncements starts a call to each node whose previous one has ended, if this node leads any group.
func (a *Announcer) sendAnnouncements(ctx context.Context, calls *sync.WaitGroup, led []lead) {
	nodes := make(map[string]bool)
	payload, err := json.Marshal(led)
	if err == nil && slices.ContainsFunc(a.view.Host.Groups(), func(g *replication.Group) bool { return g.Term() != nil }) {
		for _, m := range a.view.Members(replication.Metadata) {
			nodes[m.Node] = true
		}
		delete(nodes, a.view.cfg.NodeID)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.peers, func(id string, _ *listener) bool { return !nodes[id] })
	for id := range nodes {
		if a.peers[id] == nil {
			a.peers[id] = new(listener)
		}
		if p := a.peers[id]; !p.busy.Swap(true) {
			calls.Go(func() {
				defer p.busy.Store(false)
				if reply, err := a.view.Ask(ctx, id, CallLeads, payload); err == nil {
					p.lowDisk.Store(string(reply) == "true")
					p.replied.Store(true)
				}
			})
		}
	}
}
