// Package deliver is the state machine of a consumer: it takes events and returns actions, without goroutines, clocks,
// I/O or locks. Its owner is package ingress/stream/consumer, which runs on the engine of the stream's Raft group.
// The owner passes in the cluster time and executes the actions. It makes these calls:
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
// # A message, from pull to ack
//
//  1. PullFrom (request.go) validates the request, adds it to the requestQueue and makes the consumer Ready.
//  2. Wake (serve.go) takes a message from the redelivery queue (redeliverNext), or else at the cursor (deliverNext).
//  3. offerDelivery (outlet.go) picks a request with selectRequest, and sends the message through the Outlet.
//  4. trackPending (serve.go) starts the ack wait in the pendingTable (table.go), and chargeRequest counts the
//     delivery against the request. If the ack wait expires, Tick queues the message for step 2 again.
//  5. Ack (ack.go) calls handleAck, which settles the message and raises the ack floor.
//  6. TakeChange (change.go) gives the rows changed by steps 4 and 5 to an envelope. Applied confirms the ack.
//
// # A job, from pull to ack
//
// After ServeJobs a consumer keeps only the pull requests. Package ingress/jobqueue is its JobSource, and
// keeps the jobs and their leases. Unlike a message, a job is sent only after its delivery is replicated.
//
//  1. PullFrom (request.go) queues the request, as above.
//  2. Dispatch (jobs.go) runs while jobqueue plans an envelope. It asks for the next job (JobSource.Peek), picks a
//     request, has the job leased (JobSource.Take), and holds the delivery in the dispatcher's outbox.
//  3. ReleaseJobs (jobs.go) sends the delivery through the Outlet once the envelope is applied. If sending fails,
//     JobSource.Return undoes the lease. If the envelope fails, UndoJobs restores the requests.
//  4. The owner passes the worker's ack straight to jobqueue (its ack.go). This package does not see it.
//
// The deliveries of a request that asks for coalescing go to the Outlet together. The sections on replication, acks and
// retention below do not apply to jobs.
//
// # Terms
//
//	envelope   one Raft entry, which carries the changes of many operations; its tag is its number
//	cursor     the next stream sequence to deliver for the first time (ConsumerState.Next)
//	pending    delivered and not yet acked; only JetStream's NumPending counts undelivered messages instead
//	settled    no longer needed by this consumer: acked, terminated, or delivered under ack policy none
//	ahead      settled at or above the cursor, because an earlier leader delivered it without recording that
//	exhausted  delivered max_deliver times without an ack
//	recorded   stored in a row by an envelope
//	room       a receiver's capacity to take another delivery now
//
// # Replication
//
// Deliveries and acks take effect in memory at once and are never undone. TakeChange gives the changed rows to an
// envelope. Applied releases the replies that depend on it, and Failed marks its rows as changed again. Rows hold
// absolute values, so a retry neither loses nor repeats anything.
//
// A double ack (an ack with a reply subject), or a repeat of one, is confirmed once all of the consumer's changes are
// applied. After Limits.HoldTimeout the reply is dropped, because the outcome is unknown. An unknown ack payload has no
// effect and gets its reply at once.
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
// Policy explicit: with Config.AckAnyDelivery, which ingress sets, the ack of any delivery settles the message, as in
// JetStream. Without it, the ack of a delivery known to be superseded is rejected (503), so that the newer worker
// decides. If that worker's ack wait expires, the rejected ack settles the message after all; otherwise a worker that
// is slower than its ack wait would get the message forever. Naks and progress count only for the latest delivery, but
// always get a reply. An exhausted message can still be acked.
//
// Policy all: an ack settles every pending, matching message up to its sequence. Policy none: delivery settles a
// message, and acks are rejected.
//
// An ack at or above the cursor settles the message if it exists and matches, and under policy all the earlier ones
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
// A consumer that has not delivered yet takes about half a kilobyte.
package deliver
