// Package replication keeps each group's state identical on all replicas. A Host runs a node's Raft groups, each on a
// segment log and a Pebble store. Only this folder imports hashicorp/raft. These packages adapt it:
//
//	fsm         applies entries
//	logstore    stores entries, term, vote and marks; bounds compaction
//	snapshot    takes, sends and installs snapshots
//	raftlogger  adapts Raft's log lines
//	planted     switches for injected bugs
//
// Package transport lists the workarounds for Raft's bugs.
//
// # Types
//
// A Host (host.go) has one Group (group.go) for each Raft group that the node holds. Group 0 is the metadata group,
// whose rows Meta (meta.go) reads and writes. The others are stream groups, also called event groups. A Group outlives
// three things that it replaces:
//
//	replica   the files and the stores on them; replaced when they are corrupt (replica.go)
//	instance  one raft.Raft with its transport; restarted when the library is stuck (instance.go)
//	Term      one period of leadership, passed to the Handler (term.go, leadership.go)
//
// A replica's incarnation is a random ID that changes whenever its files are created again. Its Raft server ID is
// "nodeID/incarnation", so Raft never mistakes an empty replica for the one that it replaces.
//
// # Vocabulary
//
//	row       a key and a JSON value with a version, which is 0 if the row is missing; rows.go lists the metadata group's
//	registry  the metadata group's rows about nodes (NodeRow) and groups (GroupRow)
//	envelope  a log entry with a batch of commands (package command)
//	fence     an envelope's position in its leader's sequence; one that does not follow the last applied is ignored
//	mark      the highest entry that a replica has acknowledged; its peers remember it, to expose lost writes
//	seal      a log record which proves that the batches before it were written completely (storage/seglog)
//	lease     the time for which a leader knows that no other can be elected (package lease)
//	hello     what two replicas exchange before any Raft traffic; a beat is the part that every append repeats (hello.go)
//	evicted   excluded for good by an operator's recovery from another replica (recover.go, generation.go)
//
// # The path of a proposal
//
//  1. Term.Propose (term.go) calls instance.propose (instance.go), which bounds the proposals in flight, passes the
//     entry to Raft and queues its future in the collector (future.go).
//  2. Raft passes a batch of entries to logstore.Store.StoreLogs. Before it writes them, the store calls
//     replicaEvents.StoringEntries (replica.go), which sends them to idle followers (transport/early.go). These early
//     appends let the followers fsync at the same time as the leader.
//  3. StoreLogs appends the batch to the segment log with one fsync, and calls each Proposal.Durable.
//  4. Raft replicates the batch through sender (sender.go) and the transport. For a follower that accepted the early
//     append, the transport returns the stored reply and sends nothing. A follower stores entries as in step 3.
//  5. Once a majority has the entries, Raft calls fsm.Machine.ApplyBatch: at once on the leader, and on a follower when
//     it learns the commit index. The machine checks each envelope's fence (record.Fence), turns its commands into row
//     changes (fsm/write.go) and commits one storage.Batch. A leader writes it to Pebble at once. A follower
//     of a stream group may defer that write, to combine several batches (storage.Batch.CommitDeferred).
//  6. The collector takes the result from the future and calls Proposal.Done, in the order of the proposals.
//
// # Joining a cluster
//
// A new node opens empty replicas without a configuration, and waits. Package membership decides when each group's
// leader adds and promotes them with Group.Configure (members.go). When the metadata group's rows arrive, the node
// stores the cluster ID (topology.go). This package does not register the node by itself: Member.keepRegistered, in
// node/cluster/lifecycle, calls Host.Register. A replica that gossip cannot name, such as the replacement of a
// corrupt one, is first announced to the metadata leader (announce.go). Only the initial voters of a cluster call
// Bootstrap (bootstrap.go).
//
// # Terms of leadership
//
// When Raft elects this node, the group runs a Barrier and then Handler.Lead, with a context that ends with the term.
// Call Term.Check before every action that only a leader may take. Each proposal gets exactly one Done:
//
//	Raft's result                                        Done
//	applied, and admitted by the fence                   nil
//	applied, not admitted                                record.ErrStalePlan
//	a meta row's version differs                         record.ErrConflict
//	not the leader                                       record.ErrNotLeader
//	a transfer is running, or the queue is full          record.ErrRefused
//	anything else: leadership lost, shutdown, log error  record.ErrUnknownOutcome
//
// Proposal.Durable is called when the entry has been fsynced on this node. An unknown entry or a failed write stops
// the node.
//
// # The cluster clock
//
// Each group has a clock that timestamps messages, survives failovers and never goes back (package clock; clock.go
// connects it to the transport and the log). During a Term, a clockKeeper (timeline.go) starts and corrects it. The
// corrections are committed as the group's timeline (storage/timeline), so that they make no timer fire early.
//
// # Log retention
//
// Retention decides when snapshots are taken and how much log stays after one. A follower affects this only while it
// catches up from a snapshot. While Config.Short reports low disk space, a sixteenth of that log stays and a snapshot is
// taken every ShortAge, because the space of deleted messages is freed only after one.
//
// An archiver reports its position in a row of the metadata group (archivers.go). Every replica keeps the log from there on,
// until the row expires or the node's share of the disk is used up (archivelog.go). The replica then deletes all that it
// kept for this archiver, because a log that does not reach the position is of no use.
//
// # Checks before Raft starts
//
//  1. The state reaches the snapshot that the pointer file names.
//  2. The log reaches the last applied entry, unless an installed snapshot covers it.
//  3. The log reaches the snapshot and has the same term there. If not, the log is dropped after an install, which
//     would have done so next, and is corrupt after a local snapshot.
//  4. The last applied entry has the same term in the log, and the current term is not below that of the last entry.
//  5. The log reaches this replica's acknowledged high-water mark (package marks).
//
// # Corruption
//
// Identifiers say "damage" for corruption. A replica that fails a check or a checksum is taken out of service
// (damage.go): its frames are rejected, its term ends, its Raft instance stops, and reads fail with record.ErrDamaged.
// The node's other groups continue, but without a healthy metadata replica it leads none of them. The replica is
// replaced automatically if a majority is healthy without it (repair.go). Otherwise Damage.Waits tells the operator what
// to do. Corrupt files are quarantined, never deleted.
//
//	DAMAGED, JSON  version 1, group, server, file, reason, found (RFC 3339)
//
// A corrupt replica is replaced in four steps:
//
//  1. The transport stops serving the group, so nothing derived from corrupt data leaves the node.
//  2. The DAMAGED marker is made durable, and Raft stops. A restart that finds the marker opens no other file of the
//     replica.
//  3. The node waits until the group's leader confirms, under its lease, that a majority is healthy without it.
//  4. The files are quarantined, the marker last. An empty replica with a new incarnation joins in their place.
//
// A healthy replica that was removed while another process had its node ID is replaced in the same way, because it may
// not know the votes of its server ID. identity_repair.go does this for all groups when NODE is corrupt.
//
// # Lost quorum
//
// The survivor of holdfast cluster recover records the old replicas in NODE, rejects them, and tries to reach them every
// minute. With --group it instead raises its term to the next multiple of 2^32, and an older replica that sees such a
// term quarantines itself (generation.go). A partitioned majority of the old group keeps serving until it reaches group 0
// again.
//
// # Unconfirmed tails
//
// Corruption of a log's last, unsealed batch looks like a torn write, and a voter that was down has no marks to expose
// it. A log is sealed at shutdown, and after 50 ms without a write.
//
// A replica that finds its log unsealed therefore restricts its votes (see transport) until it has caught up with a
// leader or has committed an entry as the leader. Its log stays unsealed until then, so this survives a restart. After
// Config.RecoveryWait without a leader it votes as usual, and reports the result in Group.ForcedElection.
//
// # Placement
//
// Once the cluster has placement rows, they decide which stream groups a node holds. Its data directory is then called
// sparse, because the group numbers may have gaps. The keeper (keeper.go; unrelated to the clockKeeper) takes these steps:
//
//	create     write the files with a random incarnation, list the group in NODE, register the replica
//	bootstrap  write the replica's name into the row of a new group, then make it the only voter
//	delete     drop the group from NODE, close the replica, rename its directory, delete that
//
// A replica is deleted only if its leader confirms, under its lease and after a barrier, that the node is in no
// configuration, or if the group has no row after this node has caught up with the metadata leader. A directory that NODE
// does not list is opened again and goes through the same checks, so every step can be interrupted. A listed replica that
// is missing is corrupt. Nothing is deleted during a restore. With more than four replicas, an idle leader sends its
// commit index every 500 ms instead of 50 ms.
//
// # Directory
//
//	NODE                        JSON: version 1, node, cluster, incarnation, and
//	                              new       some group has not had its first replica yet
//	                              groups    the number of stream groups that have had one
//	                              held      instead of groups, with version 10: the stream groups that must exist
//	                              lost      the previous file was corrupt, and some group is not replaced yet
//	                              checksum  last field: CRC-32C of the bytes before it, 8 hexadecimal digits
//	damaged-<time>/NODE         a corrupt NODE file
//	damaged-<time>/group-<n>/   the corrupt and quarantined files of a deleted replica
//	groups/<n>.deleted/         a replica that is being deleted
//	groups/<n>/INCARNATION      CRC-32C of the incarnation as 8 hexadecimal digits, a space, the incarnation, a newline
//	groups/<n>/log/             storage/seglog
//	groups/<n>/state/           storage
//	groups/<n>/DAMAGED          marks the replica as corrupt
//	groups/<n>/damaged-<time>/  the files of an earlier, corrupt replica, including its DAMAGED
//
// NODE and INCARNATION files without a checksum are accepted if they match, byte for byte, what older builds wrote.
package replication
