// Package ingress is the NATS side of a node: it receives publishes, API requests
// and acks on the CLIENT connection of each account, hands them to the engine of
// the group that owns the stream, and sends replies and deliveries over the
// account's LEAF link.
//
// # Who answers
//
// A Server runs on every node. Control verbs are subscribed on every node, and
// exactly one answers, by the stream's row in the directory (group 0): absent,
// creating or deleting → the leader of group 0; live → the leader of the
// stream's group. Stream subjects, $JS.ACK and MSG.NEXT are subscribed by the
// group's leader only, so NATS interest is the forwarding to the leader. A direct get reaches the leader,
// which serves it with package internal/direct, and the node of its client, which holds it for the next leader
// (direct.go, relay.go).
//
// INFO, LIST, NAMES and creates that find no leader are held by every node and
// answered by the one that leads then. A leader that has died is still named as one
// for a second or two, so every node also keeps, as a spare, what another one has to
// answer, until it heard of that leader request.SureAfter after the request came. Whoever
// leads the group next answers what it keeps (see holder for why that is once). A
// request stays with the group that had to answer when it came. Updates, purges and
// deletes are kept too, but never executed again: the next leader answers them 10008.
//
// # One goroutine per led group
//
// An engine is one leadership term of one group. Its goroutine owns the plan
// (package plan), the consumers (package deliver) and their timers; everything
// else talks to it through a bounded queue that is never blocked on: a full
// queue is answered 10167. Publishes and changing requests that one connection sends to
// one stream are planned in their order. Each phase of a turn has a slice of time, and
// streams take turns in it (see engine.turn). The consumers run in internal/consumer, the
// background tasks in internal/maintenance, and both share the state of internal/leader.
//
// # Effects
//
// Right before anything leaves that only a leader may say (delivery, status, read,
// leader ack, none ack) whoever writes it asks whether this node still leads, and the
// link refuses it while it is down instead of keeping it for later. A read that can
// not be answered so is held again. Answers that rest on what is applied (PubAcks,
// results of calls that changed something, double acks) stay true and need no lease.
//
// # Answers
//
// Every publish that asked for a reply is answered once. One that arrives without
// a valid lease may have reached the next leader too: it is not planned, and is
// answered after the timeout with "outcome unknown". API calls, too, are answered
// once, and show what is applied: a consumer whose creation is in flight delivers
// nothing and is in no answer, one whose removal is in flight still is.
//
// After a rebuild of the plan the engine takes back what was planned of descriptions
// and consumers; their operations are planned again. What consumers delivered and
// what was acked are facts and are proposed again.
//
// # Long work
//
// Expiry, purges of a part, lowered limits, dead rows of a purge and message ids past
// their window go in bounded steps, each an entry of its own. A due row or a sweep row
// stands for what is left, written in the entry of the step before, so the next leader
// goes on from there without being asked. The row of a purge holds its reply subject:
// whoever finishes it answers. The deletion of a stream is a phase of its directory
// row, that of a consumer one entry.
//
// # Leader changes
//
// A planned transfer goes through Transfer (handoff.go). The engine parks new publishes, acks and pulls and lets what
// is in flight commit. Its subscriptions outlive the term until the successor serves. Then acks are passed on, pulls
// are ended with "409 Leadership Change", and publishes go to the successor, which stores each once (handover.go).
//
// After any other change the new leader wakes the workers (wake.go). It learns of them from the other nodes, each of
// which watches the pulls of its own clients (watch.go). A node also wakes its own workers when it can reach a
// leader again after it could reach none (probe.go).
//
// Push consumers have no request that would load their stream, so a new leader looks for them (push.go).
//
// # Graceful shutdown without a successor
//
// Settle comes before the end of a term that no other node takes over. Each engine closes the subjects of
// its streams, takes what the server had sent until then, and waits until no operation
// is open: those publishes get their PubAck, later ones find no responders and are
// tried again by the client. Then the terms end. Acks, pulls and requests are served
// up to that.
//
// # Subscriptions that end
//
// What the server had sent for a subscription before it knew of its end still comes
// (package conn) and finds the queue of its engine closed: publishes are told "outcome
// unknown" after the timeout, pulls "409 Leadership Change". Only acks are dropped:
// their messages come again.
package ingress
