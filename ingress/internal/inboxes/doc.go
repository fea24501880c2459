// Package inboxes records where the workers of a group wait for messages, so that the next leader can wake them
// after a crash.
//
// A pull request lives in the leader's memory. When the leader dies, a client such as nats.go's Consume sends no new
// request until it has missed two heartbeats, 30 s by default, and it ignores "no responders". The leader therefore
// writes the reply subject of each long-lived pull to the metadata group:
//
//	key                                   value, JSON
//	inbox/<group>/<account>/<subject>     Pull: the first request seen on that subject
//
// The account is path-escaped. The rows are hints: a missing row delays one worker until its heartbeat check, and a
// stale row costs one status message that nobody reads. Releases that do not know the prefix ignore it, so the rows
// need no feature level.
//
// # Cost
//
// A worker that keeps its inbox costs one row, written once. Writes are batched, at most one per WriteEvery, and
// skip inboxes that have lost their subscriber by then, so short fetches cost no row. A row is deleted when its
// subscriber is gone or no pull has named it for Pull.Keep. A group has at most MaxRows.
package inboxes
