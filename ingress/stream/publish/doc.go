// Package publish validates a message on a stream's subject, plans its storage and replies to the publisher.
//
// To plan a change is to write it into the open envelope, the batch of commands that becomes the group's next Raft entry
// (package plan). The planned state of a stream is its applied state plus the changes of the open envelope and of those in
// flight. This package commits nothing itself, and it runs on the goroutine of the group's engine.
//
// Envelopes are numbered in order, and a reply waits until the envelope that it depends on is applied. In package plan,
// Planner.OpenEnvelope returns the number of the open envelope, and Stream.Rests returns the number of the last envelope
// that changes a stream.
//
// # The path of a publish
//
//  1. On the leader, ingress/engine/publish.go receives the message (onPublish) and queues it for the engine.
//     handlePublish wraps it in an Op (New) and passes that to plan.Planner.Submit.
//  2. The planner calls Op.Plan (op.go), which runs JetStream's checks in JetStream's order (check.go). prepareMessage
//     needs only the message and the configuration, and resolves the ack level. resolveAgainstState uses the planned state:
//     expected sequences, duplicates, job rules, quotas and limits. The first failure becomes the reply.
//  3. planMessage (store.go) plans a message that has passed. Through storeAndEvict and addToStoreBatch it calls
//     plan.Stream.Store, which assigns the sequence and calls command.Builder.Store. That appends the message to the
//     envelope's StoreBatch command. Messages that the stream's limits evict are deleted by the same envelope.
//  4. Plan returns the number of the envelope that the reply depends on. plan.Planner.Flush proposes the envelope to Raft.
//  5. When the leader has fsynced the entry, the engine calls Op.Durable (reply.go).
//  6. When a majority has fsynced it, the entry is committed. The leader writes its StoreBatch to Pebble
//     (replication/fsm), and the planner then calls Op.Done (reply.go). Followers may defer that write: the
//     message is durable because it is in their Raft logs.
//
// If the envelope is rejected, the planner calls Plan again on a rebuilt state. If the term ends or the publish times out,
// it calls Op.Fail, which tells the client whether the message may have been stored.
//
// # Ack levels
//
//	level   sent by  when                                   PubAck
//	none    Plan     the message is planned (step 3)        sequence 0, and the header "Holdfast-Ack: none"
//	leader  Durable  the leader has fsynced it (step 5)     the planned sequence, and "Holdfast-Ack: leader"
//	quorum  Done     it is committed and applied (step 6)   the final sequence
//
// The first two are provisional, because the message can still be lost. They are sent only while the node holds the
// leader's lease. Otherwise the reply is left to Done or Fail.
//
// An error that depends only on the message and the configuration is sent at once. A duplicate, and a rejection by a
// sequence or limit, depend on planned state, and are sent by Done when that state is applied. At every level, a publish
// with a reply subject outside a batch gets exactly one reply.
//
// # Other writers
//
// These use the same checks and planMessage:
//
//   - An Atomic (atomic.go) is an atomic batch. It checks all its messages, and then stores them in one envelope.
//   - A Coalesced (coalesced.go) is one NATS message that carries many jobs, each with an outcome of its own.
//   - An Appender (append.go) stores the messages that the server writes: those of mirrors and sources (copy.go), dead
//     letters and job records (move.go), and the firings of schedules (schedule_fire.go).
//
// A Target (target.go) holds the stream's configuration and the engine's callbacks for all of them.
//
// # Names
//
// A method named check… changes nothing, unless its name has a second verb. One named prepare… also adjusts the message,
// and one named resolve… sets fields of the Op, such as its outcome (Op.err and Op.ack).
//
// # Terms
//
//	rollup        a message with Nats-Rollup, which removes the earlier messages of its subject or stream (rollup.go)
//	schedule      a stored message with Nats-Schedule; each firing of its timer stores a new message (schedule*.go)
//	atomic batch  messages that are stored all or not at all; a fast batch shares only its acks (batch.go)
//	digest        a job that gets the messages of the publishes with its unique name (digest.go)
//	job batch     a group of jobs whose completion a queue tracks; each of those jobs is a member (members.go)
package publish
