// Package plan builds the envelopes of a stream group's leader, and tracks the state that will exist once they are
// applied.
//
// # Contract
//
// A Planner belongs to one leadership term of one group, and to one goroutine. It takes operations (Op) in arrival
// order. Each validates itself against the planned state and writes its changes into the open envelope. Flush proposes
// that envelope if fewer than Config.InFlight are in flight, so batching needs no timer. When that window is full or
// the owner's turn is over, operations wait in one lane per stream, and the lanes take turns by bytes and count.
// Queries have lanes of their own.
//
// The planned state is the applied state plus an Overlay of the changes in flight. An overlay entry hides the stored
// row until its envelope is applied on this node.
//
// Op.Plan returns the number (tick) of the envelope that the operation's reply depends on. Op.Done is called when that
// envelope is applied, so no reply shows uncommitted state. For tick 0, or one already applied, it is called at once.
// Stop fails every open operation, with a known outcome if its envelope was rejected, stale or never proposed.
//
// # Rebuild
//
// If a proposal is rejected, is stale or has an unknown outcome, later envelopes depend on changes that may not exist.
// The Planner then waits for all proposals, runs a Barrier, discards the planned state, and starts a new epoch on the
// applied fence. It plans the operations of the failed envelopes again, in arrival order. Deliveries sent and acks
// received cannot be undone, so their owners propose them again after Listener.Failed.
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
