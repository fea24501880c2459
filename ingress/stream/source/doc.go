// Package source copies messages from other streams into a mirror or a stream with sources, on the leader of its group.
//
// # Receiving
//
// Each origin has a feed. Its goroutine asks the origin for a push consumer through the ordinary JetStream API, with the
// same requests as nats-server, so the origin may be in any group, account or domain, on Holdfast or on nats-server. One
// consumer and its subscription are a session. A session ends at a gap in the consumer's sequence, after a silence, or
// when the queues are full. The next one continues behind the last message received, so a feed's queue has no gap and no
// repetition.
//
// # Storing
//
// The Scheduler of a group plans the queues in turn, in bounded steps, with few steps in flight. A step writes the feeds'
// cursors in the envelope of its messages, so the next leader continues exactly behind them. A message leaves its queue
// when it is applied; a rebuild plans the queue again from its start. A message that the stream rejects stays first in its
// queue and is retried: nothing is skipped.
//
// Flow control requests wait in the queue too. The reply, which on an interest or work-queue origin acknowledges the
// messages, therefore follows their commit.
//
// # Origins that change
//
// A cursor holds the time of its message, and a session starts with that message. A later time at the same sequence, or
// an origin that ends before it, means that the origin was restored or replaced. A source then continues by time. If the
// origin reports another identity, the source starts over. A mirror cannot reuse sequences, so it stops with an error.
//
// # Cursor row
//
// The sweep row of kind plan.SweepSources holds one entry per origin, removed ones included: a key of 8 bytes (0 for the
// mirror), the sequence and the time as uvarints, and the origin's identity as a uvarint length and bytes.
package source
