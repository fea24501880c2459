// Package deliver is the state machine of a consumer: it takes events and returns actions, without goroutines, clocks,
// I/O or locks. Its owner, the engine of the stream's group, passes in the cluster time and executes the actions.
//
// # Use
//
//	Pull, Ack                a pull request or an ack arrived
//	Stored, Removed, …       the stream's applied state changed
//	Tick                     call at NextDue
//	Wake                     call when Ready; delivers at most MaxTurn messages
//	TakeChange               returns the changed rows for the next envelope
//	Applied, Failed          report the result of that envelope
//	Deleted, LeadershipChange, Shutdown   end every waiting request
//
// Events only update state, and Wake delivers. A burst of acks therefore costs one Wake.
//
// # Replication
//
// Deliveries and acks take effect in memory at once and are never undone. TakeChange gives the changed rows to an
// envelope. Applied releases the replies that depend on it, and Failed marks its rows as changed again. Rows hold
// absolute values, so a retry neither loses nor repeats anything.
//
// A double ack, or a repeat of one, is confirmed once all of the consumer's changes are applied. After
// Limits.HoldTimeout the reply is dropped, because the outcome is unknown. An unknown ack payload has no effect and is
// answered at once.
//
// With max_deliver 1, a delivery is recorded before it is sent, and statuses queue behind it. If its request is gone by
// then, the record is reverted.
//
// The cursor row is a record.ConsumerState. Ack waits continue from these rows after a failover:
//
//	PendingAck, PendingNak  delivered, and not yet acked
//	PendingSettled          acked at or above the cursor, after an earlier leader's unrecorded delivery;
//	                        removed when the cursor skips it
//	PendingExhausted        reached max_deliver
//
// # Order of delivery
//
// Redeliveries come first and ignore max_ack_pending: those due together in stream order, naks in arrival order. The
// next matching message follows if fewer than max_ack_pending are unacked. As in JetStream, a delayed nak counts as
// unacked.
//
// Waiting requests are served round robin. A request ends when its client is gone, it expires, or the next message
// exceeds its byte budget, which is charged only for messages sent. With Config.Priority, the first request that the
// policy allows is served, at a cost linear in the number of requests. Pins are not replicated: the next leader ends
// requests that carry one with 423.
//
// A push consumer has no requests. It delivers between Bind and Unbind, within its flow control window. Tick sends its
// heartbeats and FlowReply opens the window. For either kind, a rate limit or a replay at the original pace delays the
// next delivery until a later Tick.
//
// # Back-pressure
//
// With an Outlet, a delivery counts only if sending it succeeded. A request whose receiver is full keeps waiting while
// others are served. If all are full, the consumer is Paused. The owner calls Unreceived if it learns that a delivery
// reached no client.
//
// # Acks
//
// Policy explicit: with Config.AckAnyDelivery, which ingress sets, the ack of any delivery completes the message, as in
// JetStream. Without it, the ack of a delivery known to be superseded is rejected (503), so that the newer worker
// decides. If that worker's ack wait expires, the rejected ack completes the message after all; otherwise a worker that
// is slower than its ack wait would get it forever. Naks and progress count only for the latest delivery, but always
// get a reply. An exhausted message can still be acked.
//
// Policy all: an ack completes every pending, matching message up to its sequence. Policy none: delivery completes a
// message, and acks are rejected.
//
// An ack at or above the cursor completes the message if it exists and matches, and under policy all the earlier ones
// too. Otherwise it has no effect and gets no reply.
//
// The ack floor lies just before the lowest pending message, or at the last delivery if none is pending. Under policy
// all it is the ack's position. An exhausted message holds the floor until it leaves the stream, or until an ack leaves
// nothing pending.
//
// # Interest retention
//
// ActSettle reports that this consumer no longer needs a message. The owner removes the message unless another consumer
// Needs it; on a work queue there is no other. An exhausted message is still needed. Needs is a binary search of the
// pending messages, and reads the stream only while a last_per_subject consumer delivers its initial messages.
//
// # Job queues
//
// After ServeJobs a consumer keeps only its requests. Dispatch takes deliveries from a JobSource and holds them until
// their record is applied. Each is held with its request as it was before, so that the request waits again if the
// envelope fails or the delivery cannot be sent. The deliveries of a request that asks for coalescing go to the Outlet
// together.
//
// # Bounds
//
//	pending messages     max_ack_pending, else Limits.MaxUnacked; 100 bytes each
//	waiting requests     max_waiting; 112 bytes each, the reply subject and the worker's name
//	acked ahead          max_ack_pending, else Limits.MaxAhead; 8 bytes each
//	exhausted            Limits.MaxExhausted; 8 bytes each; further ones exist only as rows
//	held replies         Limits.MaxHeld
//	one Wake             MaxTurn deliveries or 512 KiB and one message, MaxScan further reads
//	one Tick             MaxDue ack waits, every waiting request
//
// After Trim, an idle consumer takes about half a kilobyte.
package deliver
