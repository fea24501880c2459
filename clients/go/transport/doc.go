// Package transport is the NATS side of Holdfast's Go clients. The library and the holdfast command both use it. It is not
// part of the library's promised API, and may change in any release.
//
// A [Conn] sends requests at the pace of the link, and replaces a frozen connection. [Dial] returns one that reconnects for
// ever, and [Borrow] wraps a connection of the application. A [Publisher] stores jobs once, through leader changes and
// overload. It combines concurrent calls into one message with a [Coalescer].
package transport
