// Package transport carries the traffic of all Raft groups, and calls between nodes, on one port. It replaces the
// transport of hashicorp/raft, because some of that library's bugs can only be avoided here;
// a section below lists them. A GroupTransport belongs to one Raft instance: to restart the instance,
// close it and open another.
//
// # The path of an append
//
//  1. Raft calls GroupTransport.AppendEntries (rpc.go). If SendEarly (early.go) has already sent the entries, it
//     returns the reply to that. Otherwise it dials the peer if necessary (outbound.go), exchanges hellos, and queues
//     the frame (wire_raft.go) for the connection's writer (conn.go).
//  2. The peer reads the frame and queues it for the group's worker (inbound.go). The worker checks its addresses,
//     passes it to Raft through Consumer, and sends Raft's reply (serve.go).
//  3. The leader records the reply for the follower's progress, the lease and the marks (progress.go).
//
// Votes take the same path, restricted by embargo.go, tail.go and stall.go. Snapshots have connections of their own
// (snapshot.go, snapshot_serve.go), and service.go has the calls between nodes.
//
// # Terms
//
//	hello       a replica's term and end of log, with a beat; sent once per connection and group
//	beat        the clocks and the marks; sent with every append and heartbeat
//	mark        how far a replica is known to have acknowledged the log (package marks)
//	twin        a second live process with the same node ID (process.go)
//	boot nonce  a random number that identifies one process of a node
//	embargo     the time after its start in which a Raft instance takes no part in elections (embargo.go)
//	tail        the end of a log, which is unconfirmed after a crash; the tail guard then restricts votes (tail.go)
//	lease       the time for which a leader knows that no other can be elected; void means suspended (package lease)
//	quarantine  the rejection of all frames of a group whose replica is corrupt on this node
//	owner       the caller that runs the Raft instance, package replication
//
// # Guarantees
//
//   - Identity. A replica's Raft server ID and address are both "nodeID/incarnation"; Config.Resolve supplies network
//     addresses. A frame is rejected and counted if it is for another incarnation, if its sender differs from the
//     connection's hello, or if its group is unknown or quarantined.
//   - One process per node ID. Each peer accepts one boot nonce for a node ID at a time. It rejects another with
//     ErrTwin while the current process has an open connection and has sent a whole frame within ProcessSilence. If all
//     connections are closed, as after a kill, the next process is accepted at once. If they are open but silent, it is
//     accepted after trying for half of ProcessSilence, and they are closed. Twin reports that a peer has rejected this
//     process for TwinPatience. Two processes that talk to different peers go unnoticed until one peer hears both.
//   - Order. The sender of requests dials one control connection per peer, for all groups. A group's frames reach Raft
//     one at a time, in the order sent. A newer connection replaces the older one, whose frames are dropped, and is
//     welcomed only when none of them is still being passed to Raft. Calls run concurrently, in no order.
//   - Early appends. SendEarly sends entries to idle followers while the leader is still writing them. The replies
//     count only when Raft requests the same append, after its own fsync.
//   - Slow disks. A log write may take 5.5 heartbeat timeouts without costing the leader its term or lease. While a
//     follower's Raft handles an append, the transport acknowledges that leader's heartbeats itself, and blocks votes
//     for other candidates for one heartbeat timeout after each. A leader whose own write takes longer stops sending.
//   - Hello. On each connection, before a group's other frames, both replicas send their term, last entry, latest
//     truncation term, marks and clocks, and check the other's (HelloSource). If either is below its mark, the hello is
//     still answered, and later frames are rejected. A restarted instance repeats the hello on open connections.
//   - Vote embargo. A new GroupTransport neither requests nor grants votes and pre-votes, and rejects TimeoutNow, until
//     one heartbeat timeout of CLOCK_BOOTTIME has passed and it has exchanged hellos with the leader or a majority.
//   - Unconfirmed tail. A replica that may have lost the end of its log (GroupConfig.Tail) requests and grants votes
//     and pre-votes only for a log that is not behind a leader's hello, or, once all voters have been heard, not behind
//     any of theirs. That ends when it has caught up with a leader, and is suspended after a wait without one
//     (tailGuard). Peers see only the embargo's status.
//   - Lease. The transport records the send times of acknowledged appends for package lease. The lease is void from
//     before TimeoutNow is queued until its target acknowledges a later append. The target accepts TimeoutNow only from
//     the current leader, in its term, on the connection of its appends. It then acknowledges no more appends of that
//     or an older term.
//   - Deadlines. Heartbeats, votes, hellos and TimeoutNow get one heartbeat timeout, appends 10 s, and snapshots 10 s
//     without progress. Every read and write has a deadline, and every connection is pinged. If a connection closes
//     during the vote request of a leadership transfer, the request is repeated once, within the same deadline.
//   - Limits. Config bounds every queue, frame, window and number of connections. Any excess gets an error reply.
//
// # Workarounds for Raft
//
// These are for hashicorp/raft v1.8.0, and the numbers refer to its issue tracker. The owner and its log store apply some
// of them.
//
//   - Heartbeats handled beside the main loop let replicas diverge (695), so the transport passes them through Consumer.
//   - With pipelining, one rejection can leave a follower without entries forever (612), so only one append and one
//     heartbeat are in flight.
//   - A leader with a hung disk keeps sending heartbeats (503), so the transport stops them.
//   - A follower commits its own entries beyond those that an append covers, so the transport limits the commit index
//     (commitOf).
//   - A candidate that receives a snapshot remembers that leader forever, so the transport follows each snapshot with a
//     heartbeat from its sender.
//   - An install over a log that reaches the snapshot deletes later, possibly acknowledged entries, and leaves the last
//     index wrong (697). The log store keeps those entries, and the instance is restarted.
//   - A transfer to a peer that stops replying can reject every proposal forever (696), so the instance is restarted.
//   - A follower looks for an append's previous entry only in its log, so the snapshot's own entry stays there. After an
//     install, the instance is restarted.
//   - A bootstrap that crashes between storing term 1 and the configuration refuses to run again, so the log store
//     reports no term while the log is empty in term 1.
//   - Shutdown leaves futures unanswered, so releaseOn ends their waits.
//   - Raft panics if it cannot read an entry or store its term, so the log store takes the replica out of service or
//     stops the node.
//   - Raft reads entries by count, hence logstore.Lazy.
//
// One limit remains: a replica does not vote for a server outside its own latest configuration. If only the leader and a
// new voter have that configuration and the leader fails, no election succeeds until it returns. A change is therefore
// complete only when every voter has it.
//
// # Wire format, version 1
//
// Integers are big-endian. "str" is a one-byte length and bytes, "long" a four-byte
// length and bytes, "flag" a byte 0 or 1. A frame:
//
//	size  field
//	4     length of what follows
//	1     type
//	4     group, or 0 if the frame has none
//	8     request id, chosen by the dialer, repeated in the reply
//	rest  payload
//
// Payloads by type; the dialer sends all but welcome, pong, reply and snapshot ack:
//
//	 1 handshake      "HFRT", u16 version, u8 kind (1 control, 2 snapshot), str cluster id,
//	                  str from, str to (node ids), u64 boot nonce, u64 dial number
//	 2 welcome        "HFRT", u16 version, str cluster id, str node id, u64 boot nonce, str address
//	                  of another process with the dialer's id (empty = not the reason),
//	                  str reason for a rejection (empty = accepted)
//	 3 ping  4 pong   nothing
//	 5 reply          u8 status, then the result (status 0) or a text
//	 6 hello          route, hello; reply: hello
//	 7 append         route, u64 term, u64 previous index, u64 previous term, u64 commit
//	                  index, beat, u32 count, entries; reply: u8 version, u64 term,
//	                  u64 last index, flag success, flag no backoff, i64 wall clock
//	 8 vote           route, u64 term, u64 last index, u64 last term, flag transfer;
//	                  reply: u8 version, u64 term, flag granted
//	 9 pre-vote       route, u64 term, u64 last index, u64 last term; reply as for vote
//	10 timeout now    route, u64 term; reply: u8 version
//	11 snapshot open  route, 16 bytes stream id (0 = none), u8 snapshot version, u64 term,
//	                  u64 last index, u64 last term, u64 configuration index, i64 size,
//	                  long configuration; reply: u8 version, u64 term, flag success
//	12 snapshot chunk bytes
//	13 snapshot ack   i64 bytes of the stream that the receiver has
//	14 call           u8 kind, payload; reply: payload
//
//	route   u8 Raft protocol version, str from, str to (addresses "nodeID/incarnation")
//	hello   u64 term, u64 last index, u64 last term, u64 truncation term, beat
//	beat    i64 cluster clock, i64 age wait, i64 wall clock, long marks
//	entry   u64 index, u64 term, u8 type, i64 appended at (nanoseconds since 1970, least
//	        value = none), long extensions, long data
//
// The handshake and the welcome are the first frames, at most 4 KiB each. The welcome has the same form in all
// versions. The other side must be the intended node of the same cluster. A node that does not know its cluster yet is
// accepted, until it learns the ID and the connection ends. A handshake with the request id 1 is no Claim (claim.go).
//
// After its handshake, a snapshot connection carries one hello, one snapshot open, an ack with the number of bytes that
// the receiver already holds, and the remaining chunks. At most one window is unacknowledged, which bounds what a
// broken connection loses. The receiver repeats its last ack while Raft restores. Raft gets a request with the
// remaining size.
//
// An entry shares the buffer into which its frame was read.
package transport
