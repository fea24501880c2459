// Package lease computes until when a leader can be sure that no other leader has been elected. It does not wait or
// lock; the caller supplies times as durations on CLOCK_BOOTTIME.
//
// # The rule
//
// A follower grants no vote for one heartbeat timeout after it receives an append, and so for at least that long after
// the leader sent it. Take the send time of each voter's newest acknowledged append, with the current time for the
// leader:
//
//	end = (quorum-th newest send time) + 0.8 × heartbeat timeout
//
// The remaining fifth covers clock drift and the time between a check and its effect. A leader that is the only voter
// always holds the lease. A new term resets all state.
//
// # Transfers
//
// Voters elect the target of TimeoutNow even if they have a leader, so the lease is void from before that request is
// written. It is valid again once the target acknowledges an append that was sent later: the transport preserves the
// order, so the request can no longer take effect. If that takes more than two election timeouts (Status.Void,
// Status.Since), the owner restarts the Raft instance, because an election is better than a leader without a lease.
package lease
