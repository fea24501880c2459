// Package link is one account's leafnode connection to the hub. It sends what a client connection may not: messages
// whose reply subject starts with $JS., and messages that are routed by one subject but shown under another. It also
// tracks the account's subscriptions. Run dials and reads, and starts one writer per connection.
//
// # Wire
//
//	direction  line                                               meaning
//	hub → us   INFO {json}                                        first, and again at any time
//	us → hub   CONNECT {json}, PING                               once
//	hub → us   LS+ subject [queue weight] / LS- subject [queue]   interest of the account, cluster-wide
//	both       PING / PONG
//	us → hub   LMSG subject [reply] size                          message
//	           HMSG subject [reply] hdrsize size                  message with headers
//	           LMSG subject | queue size                          to the members of a queue group, too
//	           LMSG subject + reply queue size                    same with a reply (HMSG alike)
//	hub → us   LMSG, HMSG                                         not expected: skipped and counted
//	hub → us   -ERR 'text'                                        kept for Status; the hub may close then
//
// A delivery has the reply subject ack@subject. The hub routes it to an inbox, and shows the part after the @ as the
// subject and the part before it as the reply. It splits at the first @ after the eighth dot, so ack must have at least
// eight dots and start with $JS.ACK.
//
// A subscriber in a queue group gets a message only if the message names its group; plain subscribers get
// either form. With Config.QueueGroups a message names every group that the interest table has for its subject. If
// the table has no subscriber at all, the message waits for one PING round trip, because the subscription may be in
// transit. The hub does not report a message without subscribers.
//
// A hub without JetStream denies routing subjects under $JS.API, $KV and $OBJ on leafnode connections; shown subjects
// are not restricted. Version 2.15.4 enforces this only by hiding their subscriptions. Send such messages on a client
// connection anyway.
//
// # Sending
//
// Send and Deliver copy the message into a buffer and never wait for the network. The writer sends all
// buffered messages at once, and messages to one subject stay in order. Beyond Config.PendingLimit, messages fail with
// ErrOverflow and are counted: deliveries first, then large replies, so that small replies keep their space. Subjects,
// replies and queue names are checked for whitespace, and sizes against the hub's limits, because the hub closes the
// connection on a violation.
//
// Send buffers messages for Config.HoldFor after the link goes down. Deliveries and Fenced messages fail with ErrDown
// instead, because the lease that allowed them may expire. Messages in the buffer or the kernel are lost when a
// connection breaks.
//
// A hub that stops reading delays the buffer for up to Config.WriteTimeout, after which the connection is closed. Call
// Flush before Run's context ends, or buffered messages are lost.
//
// # Interest
//
// The link assumes that a subject has a subscriber in these cases:
//
//   - After each connect, until the hub has sent its subscriptions (the PONG after CONNECT) plus Config.Grace. A
//     request and its reply subscription may travel on different connections.
//   - The request is younger than Config.Grace, and the hub has not withdrawn the subscription since it arrived.
//   - The subject is under _R_., the replies of service imports.
//   - The table outgrew Config.MaxInterest since the last connect.
//
// TakeResubscribed reports that the subscription of a subject has ended within the last 10 s.
//
// Push consumers use Subscribed instead, which counts only subscriptions to exactly their subject and has no grace.
// WatchSubscribers reports its changes.
package link
