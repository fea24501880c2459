// Package accounts holds the two connections that each account has to this node's hub. The client connection receives
// publishes, API requests, pulls and acks. The link sends replies, deliveries and advisories, and knows who subscribes.
//
// Every subscription on which clients reach Holdfast goes through Account.Serve, which removes a reply subject that would
// turn the reply into a request or a publish.
//
// Sending never blocks. A fenced message is one that only a leader may send: the caller checks its lease first, and the
// link rejects the message while it is down instead of queueing it.
//
// After Account.Open, all methods are safe for concurrent use.
package accounts
