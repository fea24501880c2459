// Package conn is an account's client connection to the hub. It receives publishes, API requests and acks.
//
// It implements the client protocol itself, because a stream must keep header blocks exactly as they were sent. nats.go
// parses them into a map, which loses order, duplicates and spacing, and allocates for each key.
//
// # Contract
//
// One goroutine reads and calls the handlers in wire order, so a client's publishes, acks and requests stay ordered. A
// handler must not block. Another goroutine writes everything queued in one call. A Conn reconnects until Close, and
// first restores its subscriptions. While it is down, publishing fails with ErrDown.
//
// A cancelled subscription still gets the messages that arrive before the PONG that follows its UNSUB. No message is
// dropped for a slow reader: the handler replies "too many requests", and the hub pauses publishers.
//
// The server rejects a subscription with an error line that does not identify it, and keeps the connection. Status
// counts these errors and the lost connections.
package conn
