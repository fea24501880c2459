// Package groupcommit decides when a leader proposes an envelope that is not full.
//
// The leader writes one batch of entries at a time, and each follower receives one append at a time. Small envelopes
// that are proposed one after another therefore queue for an fsync each, on the leader and again on the followers, and a
// request waits for all of them. A Policy avoids that with four rules, which need no setting because they follow the
// measured duration of a commit.
//
// # One partial envelope at a time
//
// A partial envelope is proposed only when no other envelope is in flight. Followers are idle then, so they fsync it at
// the same time as the leader, and a request waits for at most two fsyncs. Large envelopes stay pipelined. An envelope
// with a publish at the ack level leader waits only for the leader's own writes, never for a follower.
//
// # Waiting for callers
//
// Callers that send their next request as soon as they have a reply would form two groups under the first rule, each of
// which waits for the other's commit. After a commit the leader therefore waits briefly for as many requests as it has just
// replied to, and all callers share the next commit. It does so only while such requests have recently arrived in time,
// which it observes whether or not it waits. A single caller, and callers that pause, are not delayed.
//
// # Bursts after slow commits
//
// The requests of workflows do not follow the number of replies, so the second rule does not apply to them. If a commit
// takes so long that a millisecond costs little, the leader instead waits for a pause in the requests that follow it
// (burst.go). The ack of a short child and its parent's wait then share a commit.
//
// # Acks among steady enqueues
//
// An envelope that only finishes jobs would make the next enqueue wait for its commit. While most envelopes store a job, it
// therefore waits briefly for that enqueue (acks.go). An envelope that leases a job never does.
package groupcommit
