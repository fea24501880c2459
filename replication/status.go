package replication

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-mq/holdfast/replication/transport"
	"github.com/holdfast-mq/holdfast/storage/seglog"
)

// Role is the Raft state of a replica.
type Role string

// The roles. A replica without a Raft instance, as during a restart of the instance, is RoleStopped.
const (
	RoleFollower  Role = "follower"
	RoleCandidate Role = "candidate"
	RoleLeader    Role = "leader"
	RoleStopped   Role = "stopped"
	// RoleDamaged is that of a corrupt replica; see Group.Damage.
	RoleDamaged Role = "damaged"
)

// Member is one replica in the configuration of a group.
type Member struct {
	Server string `json:"server"` // nodeID/incarnation
	Node   string `json:"node"`
	Voter  bool   `json:"voter"`
}

// Status is the current state of a replica.
type Status struct {
	Group  uint32 `json:"group"`
	Server string `json:"server"`
	Role   Role   `json:"role"`
	Term   uint64 `json:"term"`
	// Leader is the node id of the leader this replica knows, empty without one.
	Leader string `json:"leader"`
	// Commit is the highest index known to be committed, LastLog the last one in the log.
	Commit  uint64 `json:"commit"`
	LastLog uint64 `json:"last_log"`
	// FirstLog is the oldest entry in the log, 0 if it is empty. A follower that lacks an earlier one needs a snapshot.
	FirstLog uint64 `json:"first_log"`
	// Applied is the last command or configuration applied; no-ops and barriers do not
	// move it, so it may stay below Commit.
	Applied uint64 `json:"applied"`
	// Members is the latest configuration that this replica has, committed or not. Configured is the index of the last
	// configuration that it has applied.
	Members    []Member `json:"members"`
	Configured uint64   `json:"configured"`
	// Replicating is true on a leader once it serves its Term, which a majority has confirmed by a barrier. On a
	// follower it is true while the leader is known.
	Replicating bool `json:"replicating"`
	// Instances counts the Raft instances this process created for the replica.
	Instances uint64 `json:"instances"`
	// Damage is the result of Group.Damage: nil for a healthy replica.
	Damage *Damage `json:"damage,omitempty"`
}

// Status returns the current state of the replica. It does not wait for Raft's main loop.
func (g *Group) Status() Status {
	r := g.replica.Load()
	p := r.applied()
	s := Status{
		Group: g.id, Server: string(r.server), Role: RoleStopped, Applied: p.Index, Configured: p.ConfIndex,
		LastLog: r.position().LastIndex, Instances: g.instanceCount.Load(), Damage: g.damage.Load(), Members: []Member{},
	}
	if !r.isPlaceholder() {
		s.FirstLog = r.log.FirstIndex()
	}
	in := g.instance.Load()
	if in == nil {
		if s.Damage != nil {
			s.Role = RoleDamaged
		}
		return s
	}
	s.Term, s.Commit = in.raft.CurrentTerm(), in.raft.CommitIndex()
	if leader, _ := in.raft.LeaderWithID(); leader != "" {
		s.Leader, _ = transport.NodeOf(leader)
	}
	s.Members = membersOf(in.raft.GetConfiguration().Configuration())
	switch in.raft.State() {
	case raft.Leader:
		t := in.term.Load()
		s.Role, s.Replicating = RoleLeader, t != nil && t.ready.Load()
	case raft.Candidate:
		s.Role = RoleCandidate
	case raft.Follower:
		s.Role, s.Replicating = RoleFollower, s.Leader != ""
	case raft.Shutdown:
	}
	return s
}

func membersOf(c raft.Configuration) []Member {
	out := make([]Member, 0, len(c.Servers))
	for _, s := range c.Servers {
		node, _ := transport.NodeOf(s.Address)
		out = append(out, Member{Server: string(s.ID), Node: node, Voter: s.Suffrage == raft.Voter})
	}
	return out
}

// Watch returns a channel that receives after Status, or the rows of the metadata group, may have changed. Several
// changes may arrive as one. stop ends the watch.
func (g *Group) Watch() (changes <-chan struct{}, stop func()) { return g.watchers.watch() }

// notifier tells any number of watchers that something changed, never blocking.
type notifier struct {
	mu       sync.Mutex // guards what follows
	watchers map[chan struct{}]struct{}
}

func (n *notifier) watch() (changes <-chan struct{}, stop func()) {
	ch := make(chan struct{}, 1)
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.watchers == nil {
		n.watchers = make(map[chan struct{}]struct{})
	}
	n.watchers[ch] = struct{}{}
	return ch, func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.watchers, ch)
	}
}

func (n *notifier) notify() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for ch := range n.watchers {
		select {
		case ch <- struct{}{}:
		default:
		}
	}
}

// Leader returns the node ID of the known leader, or "", and the time at which this replica last finished an append
// from a leader. If node is another node, it was alive shortly before that time. Leader is cheaper than Status.
func (g *Group) Leader() (node string, heard time.Time) {
	in := g.instance.Load()
	if in == nil {
		return "", time.Time{}
	}
	// Read the time first, so that the leader returned is never older than the contact.
	heard = in.raft.LastContact()
	if leader, _ := in.raft.LeaderWithID(); leader != "" {
		node, _ = transport.NodeOf(leader)
	}
	return node, heard
}

// LogStats returns the counters and sizes of the replica's log, or zeros if the replica is corrupt.
func (g *Group) LogStats() seglog.Stats {
	r := g.replica.Load()
	if r.isPlaceholder() {
		return seglog.Stats{}
	}
	return r.log.Stats()
}
