// Package inboxes remembers, on every node, where the local workers of a group wait for messages, so that the next
// leader can wake them after a crash.
//
// A pull request lives in the leader's memory. When the leader dies, or a request is sent while there is none, a
// client such as nats.go's Consume sends no new request until it has missed two heartbeats, 30 s by default. The
// worker's own node sees each of its requests, even one that no leader received. A worker whose node dies reconnects
// and pulls again through another node. So the nodes that are alive know all waiting workers between them, and nothing
// has to be replicated or stored. The requests of a worker behind an uplink reach every attached node.
//
// The registry also keeps each inbox's subscription, whose message count shows whether a delivery arrived.
//
// An inbox is forgotten Grace after its subscriber has gone, or after no request has named it for Pull.Keep. A Registry
// holds at most Max inboxes. It has no clock and no goroutine of its own.
//
// A node remembers 131,072 inboxes of up to 512 bytes per group, for an hour after their last pull, and the last 32 pulls
// of a coalescing worker. A node that has just restarted may not know a stream's group yet. It then keeps up to 8,192
// inboxes until its directory is current, and a new leader keeps asking it for up to 30 s. Other workers resume at their
// own timeout, 30 s by default.
package inboxes
