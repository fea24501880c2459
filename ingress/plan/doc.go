// Package plan batches the changes of a stream group's leader into Raft entries, and tracks the state that will exist once
// they are applied.
//
// An envelope is a batch of commands that becomes one Raft entry. To plan a change is to write it into the open envelope.
// Sealing that envelope proposes it and opens the next. An envelope is in flight from then until this node has applied it.
// A Planner numbers its envelopes 1, 2, 3 and so on; some exported names call this envelope number a tick.
//
// The planned state of a stream is its applied state plus the changes of the open envelope and of those in flight, which
// are kept in Overlays. Requests are validated against it, so they need not wait for earlier ones to commit.
//
// A Planner belongs to one leadership term of one group, and to one goroutine: that of its owner, ingress/engine.
//
// # The path of a publish
//
//  1. The owner counts the request against the memory budget (admit.go), and passes it as an Op to Planner.Submit
//     (backlog.go).
//  2. planOp (planner.go) calls Op.Plan. A publish (package publish) validates itself there and calls Stream.Store
//     (stream.go), which assigns the sequence and updates the planned counters. Its addToStoreBatch appends the message to
//     the open envelope's StoreBatch command. Stream.Remove likewise collects removals for a DeleteBatch command.
//  3. Op.Plan returns the number of the envelope that its reply depends on, and planOp adds the Op to that envelope. If the
//     number is 0 or that envelope is already applied, Op.Done is called at once.
//  4. At the end of its turn the owner calls Planner.Flush, which reaches sealAndPropose (planner.go) through proposeReady
//     (batching.go). Each changed stream adds its DeleteBatch and its counters (Stream.sealChanges, apply.go), and
//     Term.Propose passes the encoded envelope to Raft.
//  5. When the leader has fsynced the entry, Notify.Durable fires. The owner calls Planner.Durable (outcome.go), which
//     returns the operations that may now be acknowledged at the ack level leader.
//  6. When the entry is committed and written to this node's store, Notify.Ended fires. The owner calls Planner.Ended
//     (outcome.go). Its applyEnvelope advances the applied state of each stream, notifies the Listener, and calls Op.Done,
//     which replies. So Done never shows uncommitted state.
//
// If the term ends (Stop), Op.Fail is called instead. It is also called after a timeout (Expire), but the operation then
// stays planned, so Done may still follow.
//
// # When an envelope is proposed
//
// At most Config.InFlight envelopes are in flight. Within that window, a full envelope is proposed as soon as another
// operation needs space. A partial one is proposed by Flush, unless the commit policy (batching.go, and package
// ingress/plan/groupcommit) holds it open so that more requests share its fsync. The policy holds a small envelope
// while another is in flight, and briefly after a commit whose callers are expected to send again. The owner calls Flush
// again when that wait is over. Without a policy, Flush proposes whenever the window allows.
//
// If both the open envelope and the window are full, or the owner's time slice is over, operations wait in the backlog. It
// has one lane per stream, and the lanes take turns by bytes and count. Queries have lanes of their own.
//
// # Rebuild
//
// Each envelope carries a fence (record.Fence): its term, its epoch and its ordinal in that epoch. Replicas apply an
// envelope only if it directly follows the one that it was planned on, and otherwise treat it as a stale no-op.
//
// If a proposal is rejected or stale, later envelopes depend on changes that do not exist. The Planner then waits for all
// proposals, runs a Barrier, discards the planned state, and starts a new epoch on the applied fence. It plans the
// operations of the failed envelopes again, in arrival order. Deliveries sent and acks received cannot be undone, so their
// owners propose them again after Listener.Failed. After any other failure of a proposal, or a failed read of the store,
// the Planner plans nothing more (Fatal), and the owner ends the term.
//
// # Reads
//
// A stream keeps its newest messages in memory (tail.go), and reads ahead of consumers that lag behind (readahead.go).
// Get, Search and the methods whose names start with Applied read the applied state. Most others read the planned state.
//
// # Bounded work
//
// All streams of a group share the goroutine, so no call on it may grow with a stream. Search, Sweep and SubjectsAbove
// take one bounded step. A Finder searches in such steps and switches to the subject index where matches are rare.
// The counts, lists and searches that cannot stop halfway (AppliedCount, AppliedNext, NthFromEnd and the like) are
// called inside a Read, which moves to a snapshot on another goroutine if it needs more than a few thousand rows.
//
// A removal has to find the stream's next message and its subject's previous one at once. A stream with many holes
// therefore counts its messages by block (occupancy), and those searches skip the empty blocks.
//
// A lookup in the store costs as much as the rest of a publish. Recently read subject rows and job rows are therefore
// cached (memo), and a stream that gets many new message IDs, job IDs or subjects has a Bloom filter of them (keyFilter).
//
// # Message IDs
//
// From feature level 5 on, a stream stores its message IDs in generations, each of which is deleted as a whole (see
// docs/contributing/architecture.md). A lookup searches them from newest to oldest, and then the rows of earlier
// levels, which are deleted one by one.
//
// # Message timers
//
// A stream's timer rule names at most one timer for each message. Its row is written and deleted in the envelopes that
// store and remove the message, and a purge deletes the stream's rows as one range, so no row outlives its message. In
// memory a stream has only a floor, below which it has no timer. Scans start there, and its sweep row tells the next
// leader when to load the stream. The exception is a timer that its handler has moved (MoveTimer): if its message is removed
// first, the row stays until it falls due.
//
// # Job queues
//
// A stream notifies its Indexer of every message that is stored or removed, and the Indexer changes the stream's
// JobRows in the same envelope. JobRows is an ordered overlay with range deletes, and reads ahead into a bounded cache.
//
// # Packs
//
// The messages that StorePacked adds to one envelope share a row, and are rendered only when they are read. Removing a
// stream's first message changes no row until its pack is empty. Any other removal writes the rest of the pack again.
//
// # Sweep rows
//
// A sweep is a background task that runs in steps. Its row holds a cursor, from which the next leader continues. A dead
// row is a row of the subject index or a subject's counters that a purge has left below the stream's first sequence.
//
//	kind     work                       cursor: strings are uvarint length and bytes
//	1        dead rows of a purge       after string, subject string, seq uvarint; empty = the start,
//	                                    a seq without a subject = the subject index is done
//	2        lowered limits             the same; seq 1 = the limits of subjects are applied
//	3        timers of messages         time uvarint: no timer of the stream is earlier
//	4        messages without interest  as 1; seq = the lowest sequence left to look at
//	5        redrive of a job queue     see package deadletter
//	6        mirror or sources          see package source
//	7, 8     moves; of stream 0         see package move
//	64..191  purge of a part, one each  filter string, from, up to, purged uvarint, reply string, deadline uvarint
package plan
