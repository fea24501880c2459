package transport

import (
	"slices"
	"time"
)

// embargo decides whether a new Raft instance may request and grant votes. It is pure and not safe for concurrent use.
// Voting is forbidden until two conditions hold:
//
//   - One heartbeat timeout of CLOCK_BOOTTIME has passed. A new instance does not know when it last heard from the
//     leader, whose lease may depend on it.
//   - Hellos were exchanged with the current leader, or with enough voters of the latest configuration to form a
//     majority with this replica. A disk that was restored from an old copy has then been detected.
//
// With one voter, or without a configuration, only the first applies. A sole voter's vote for itself does not pass
// through the transport. Appends alone do not lift the embargo, because a heartbeat succeeds against any log. Once
// lifted, it stays lifted.
type embargo struct {
	created time.Duration
	wait    time.Duration
	self    string
	voters  []string
	hellos  map[string]bool // peers with whom checked hellos were exchanged since created
	leader  string          // sender of the last append that Raft accepted
	lifted  bool
}

func newEmbargo(now, wait time.Duration, self string) *embargo {
	return &embargo{created: now, wait: wait, self: self, hellos: map[string]bool{}}
}

// setVoters replaces the voters of the latest configuration.
func (e *embargo) setVoters(voters []string) { e.voters = slices.Clone(voters) }

// recordHello records that hellos were exchanged with peer and accepted.
func (e *embargo) recordHello(peer string) { e.hellos[peer] = true }

// forgetHello records that the exchange of hellos with peer was rejected.
func (e *embargo) forgetHello(peer string) { delete(e.hellos, peer) }

// setLeader records that Raft has accepted peer as the leader of the current term. An empty peer means no leader.
func (e *embargo) setLeader(peer string) { e.leader = peer }

// hasEnoughHellos reports whether the embargo's second condition holds.
func (e *embargo) hasEnoughHellos() bool {
	if len(e.voters) <= 1 {
		return true
	}
	if e.leader != "" && e.hellos[e.leader] {
		return true
	}
	n := 0
	for _, v := range e.voters {
		if v == e.self || e.hellos[v] {
			n++
		}
	}
	return n > len(e.voters)/2
}

// liftIfDue lifts the embargo if both conditions hold at now, and reports whether it is lifted.
func (e *embargo) liftIfDue(now time.Duration) bool {
	if !e.lifted && now-e.created >= e.wait && e.hasEnoughHellos() {
		e.lifted = true
	}
	return e.lifted
}
