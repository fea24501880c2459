// Package natspool is the NATS side of the HTTP gateway. A [Pool] keeps one [Session] for each login, so that NATS applies
// that user's account, permissions and revocation. A session repeats requests through elections, and enqueues with the Go
// library's publisher.
//
// An operation that fails has changed nothing, unless its error is [ErrUnconfirmed].
package natspool
