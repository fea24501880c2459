// Package plan is the leader's plan of one event group: what the state will be
// when everything in flight has been applied, and the envelopes that make it so.
//
// # Contract
//
// A Planner belongs to one leadership term of one group and to one goroutine. It
// is fed operations (Op) in arrival order; each judges itself against the plan
// state and writes its consequences into the envelope that is forming. The
// envelope is proposed when the owner calls Flush and fewer than
// Config.InFlight are on their way: an envelope forms while earlier ones are in
// flight, nobody waits for a timer. When the window is full or the owner's time is up,
// operations wait in one lane per stream, and the lanes take turns by bytes and count.
//
// Plan state = applied state + overlay of changes in flight. An overlay entry
// leaves when the envelope that made it is applied here (Overlay), and nothing
// that has one is read from the store.
//
// # Answers
//
// Op.Plan returns the tick of the envelope that the operation's answer rests on;
// Op.Done is called when that envelope is applied, so no answer ever shows a state
// that is not committed. Tick 0, or one already applied, is answered at once.
//
// # Rebuild
//
// A refusal, a stale plan or a proposal in doubt means that later envelopes were
// planned on something that may not be. The Planner then stops planning, waits
// until every proposal in flight has ended, runs a Barrier, forgets all planned
// state, starts the next epoch on the fence that is applied now, and plans the
// operations of failed envelopes again, in arrival order. Verdicts are redone;
// facts (deliveries sent, acks received) are proposed again by whoever holds
// them: Listener.Failed tells.
//
// # Bounded work
//
// All streams of a group share the goroutine, so no call on it may grow with a stream. Search, Sweep and SubjectsAbove
// take one bounded step. A Finder searches in such steps and switches to the subject index where matches are rare.
// The counts, lists and searches that cannot stop halfway (AppliedCount, AppliedNext, NthFromEnd and the like) are
// called inside a Read, which moves to a snapshot on another goroutine if it needs more than a few thousand rows.
//
// # Lookups
//
// A lookup in the store costs as much as the rest of a publish. Recently read subject rows and job rows are therefore
// remembered (memo), and a stream that gets many new message IDs or subjects has a Bloom filter of them (keyFilter).
//
// # Message IDs
//
// From feature level 5 on, a stream stores its message IDs in generations. One takes new IDs until it is full or its oldest
// ID leaves the duplicate window, and is deleted as a whole when its newest ID has left. Compactions therefore rewrite
// only the current generation, and there is no delete per ID. A lookup searches the generations from newest to oldest, and
// then the rows of earlier levels, which are trimmed one by one.
//
// # Timers of messages
//
// A stream's timer rule names at most one timer for each message. Its row is written and deleted in the envelopes that
// store and remove the message, and a purge deletes the stream's rows as one range, so no row outlives its message. In
// memory a stream has only a floor, below which it has no timer. Scans start there, and its sweep row tells the next
// leader when to load the stream. The exception is a timer that its handler has moved (MoveTimer): if its message is removed
// first, the row stays until it falls due.
//
// # Job queues
//
// A stream with an Indexer tells it of every message that is stored or removed, and it changes the stream's JobRows in
// the same envelope. JobRows is an ordered overlay with range deletes, and reads ahead into a bounded cache.
//
// # End of a term
//
// Stop answers every operation that is still open: certain (its envelope was
// refused, stale, or never proposed) or not.
//
// # Sweep rows
//
//	kind     work                       cursor: strings are uvarint length and bytes
//	1        dead rows of a purge       after string, subject string, seq uvarint; empty = the begin,
//	                                    a seq without a subject = the index of subjects is done
//	2        lowered limits             the same; seq 1 = the limits of subjects are applied
//	3        timers of messages         time uvarint: no timer of the stream is earlier
//	4        messages without interest  as 1; seq = the lowest sequence left to look at
//	5        redrive of a job queue     see package deadletter
//	64..191  purge of a part, one each  filter string, from, up to, purged uvarint, reply string, deadline uvarint
package plan
