package transport

import (
	"errors"
	"fmt"
)

// Errors of this package; each is wrapped with what happened. Test with errors.Is.
var (
	// ErrClosed: the transport or the group's transport was closed, or is not running yet.
	ErrClosed = errors.New("transport closed")
	// ErrGroupExists: the group has a transport that was not closed.
	ErrGroupExists = errors.New("group already has a transport")
	// ErrUnreachable: there is no connection to the peer. Its address is unknown, the dial or the handshake failed, or
	// the connection was lost before the reply came.
	ErrUnreachable = errors.New("peer unreachable")
	// ErrTimeout: the peer did not reply in time; it may still act on the request.
	ErrTimeout = errors.New("peer did not reply in time")
	// ErrRefused: the peer received the frame and rejected it, because of an unknown or quarantined group, another
	// incarnation, a rejected hello or a full queue.
	ErrRefused = errors.New("refused by peer")
	// ErrNoGroup: an ErrRefused because the peer holds no replica of the group.
	ErrNoGroup = errors.New("unknown group")
	// ErrEmbargo: this replica, or the peer, may not request or grant votes yet.
	ErrEmbargo = errors.New("voting is suspended after a restart")
	// ErrStalled: a log write of this leader has been in flight for too long.
	ErrStalled = errors.New("log write stalled")
	// ErrQuarantined: the group is quarantined on this node.
	ErrQuarantined = errors.New("group quarantined")
	// ErrProtocol: bytes that are not a frame of this protocol.
	ErrProtocol = errors.New("protocol error")
	// ErrTooLarge: a frame or payload beyond its limit.
	ErrTooLarge = errors.New("too large")
	// ErrBelow: a replica is below its acknowledged high-water mark; see HelloSource.CheckHello.
	ErrBelow = errors.New("acknowledged log entries are missing")
	// ErrOtherCluster: the other side of a connection belongs to another cluster.
	ErrOtherCluster = errors.New("another cluster")
	// ErrWrongNode: the other side of a connection is not the node that was dialed.
	ErrWrongNode = errors.New("wrong node")
	// ErrTooManyConnections: Config.MaxInbound connections are open.
	ErrTooManyConnections = errors.New("too many inbound connections")
	// ErrTwin: the node ID of one side of a connection belongs to another live process.
	ErrTwin = errors.New("two live processes with one node id")
	// ErrHello: the hello of a peer was not accepted here.
	ErrHello = errors.New("hello not accepted")
)

// RemoteError is an error that the peer's handler, or the peer's Raft instance,
// returned. Its text is the peer's.
type RemoteError struct {
	NodeID string
	Text   string
}

// Error names the node and repeats its text.
func (e *RemoteError) Error() string { return fmt.Sprintf("%s: %s", e.NodeID, e.Text) }

// rejectionError is ErrRefused with the status that gives the reason.
type rejectionError struct {
	node   string
	status status
	text   string
}

func (r *rejectionError) Error() string {
	return fmt.Sprintf("%v: %s: %s", ErrRefused, r.node, r.status.describe(r.text))
}

func (r *rejectionError) Unwrap() error { return ErrRefused }

func (r *rejectionError) Is(target error) bool {
	return target == ErrNoGroup && r.status == statusNoGroup
}
