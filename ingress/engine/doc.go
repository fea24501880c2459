// Package engine serves the streams of the groups that this node leads.
//
// An Engine is one leadership term of one group. One goroutine owns its planner (package plan), its consumers (package
// consumer), its background tasks (package maintenance) and their timers. Other goroutines reach it through a bounded
// queue that never blocks: a request that finds it full gets error 10167. The publishes and changing requests that one
// connection sends to one stream are planned in order.
//
// The Manager starts an engine for each term, and is safe for concurrent use.
//
// # The path of a request
//
// A subscription's callback puts the request into the queue (queue.go) as an event: onPublish (publish.go), onWorker for
// pulls and acks (subscribe.go), or Offer for API requests (api.go). The loop Engine.run (engine.go) takes all queued events
// and calls runTurn. A turn handles those events (handlePublish, handlePull, handleAck, scheduleCall), runs the due timers,
// lets the consumers deliver, and ends with plan.Planner.Flush, which proposes the changes to Raft. The outcome of the
// proposal comes back as another event, and causes the replies. Each phase of a turn has a time slice, in which the streams
// take turns.
//
// # Replies
//
// Every publish with a reply subject gets one reply. A publish that arrives without a valid lease may have reached the
// next leader too, so it is not planned, and gets "outcome unknown" after the timeout (limbo.go).
//
// Deliveries, statuses, reads, and acks of level leader or none are fenced: the engine checks its lease right before it
// sends one, and the link does not queue it while it is down. A read that fails this check is held for the next leader.
// Replies that depend only on applied state (other PubAcks, results of changes, double acks) need no lease.
//
// API replies show applied state. A consumer whose creation is in flight delivers nothing and is not listed; one whose
// removal is in flight is still listed. When the plan is rebuilt, planned changes to descriptions and consumers are undone
// and planned again. Deliveries and acks have happened, so they are proposed again.
//
// # Streams
//
// A stream's directory row says whether it is being created, live or being deleted, and carries the request in progress.
// Whichever engine leads the group finishes that request and replies (directory.go, lifecycle.go, update.go). A stream is
// loaded at its first use, or at the start of the term if it has push consumers or is a job queue (load.go). One with an
// invalid row stays unloaded for the rest of the term (quarantine.go).
//
// Expiry, partial purges, lowered limits and other background tasks run in bounded steps. Each step stores a row that
// describes the rest, so the next leader continues from there.
//
// # Moves
//
// Package move carries out moves between groups, and uses the engine through transit (moves.go). The source pauses and then
// freezes the streams (departure.go). The target takes them over as soon as the directory names it (arrival.go).
//
// # The end of a term
//
// In a planned transfer (transfer.go) the engine parks new publishes, acks and pulls while the operations in flight commit.
// Its subscriptions stay open until the successor serves. Then it forwards the acks and publishes, and ends the pulls with
// "409 Leadership Change". After any other leader change, the new leader wakes the workers (wake.go).
//
// Before a shutdown without a successor, Manager.Settle unsubscribes from the stream subjects and waits until every
// publish received so far has its reply. Later ones find no responders, and clients retry them.
//
// Messages that the hub sent before it learned of an unsubscribe find the queue closed. Publishes then get "outcome
// unknown" and pulls "409 Leadership Change". Acks are dropped, and their messages are redelivered.
package engine
