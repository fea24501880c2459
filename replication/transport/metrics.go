package transport

import "sync/atomic"

// Counters count events since the transport was created. They may be read at any time.
type Counters struct {
	FramesSent, FramesReceived atomic.Uint64
	BytesSent, BytesReceived   atomic.Uint64

	Dials            atomic.Uint64 // attempts
	DialErrors       atomic.Uint64 // failed dials and handshakes
	Accepted         atomic.Uint64 // inbound connections past the handshake
	HandshakeRefused atomic.Uint64 // handshakes that this node rejected
	Replaced         atomic.Uint64 // inbound connections closed for a newer one
	TwinsRefused     atomic.Uint64 // connections rejected for a duplicate node ID
	TwinsReplaced    atomic.Uint64 // silent processes of a peer that another one replaced
	ProtocolErrors   atomic.Uint64 // connections closed for malformed frames

	UnknownGroup     atomic.Uint64 // frames of groups this node does not have
	Quarantined      atomic.Uint64 // frames of quarantined groups
	WrongReceiver    atomic.Uint64 // frames for another incarnation
	WrongSender      atomic.Uint64 // frames from another incarnation, or another node's name
	Busy             atomic.Uint64 // frames rejected because a queue was full
	HelloRefused     atomic.Uint64 // hellos that this node or its peer rejected
	VotesEmbargoed   atomic.Uint64 // votes and pre-votes withheld or rejected
	TransfersRefused atomic.Uint64 // TimeoutNow requests that were not from the current leader
	Stalled          atomic.Uint64 // appends not sent because a log write is stuck
	Timeouts         atomic.Uint64 // requests without a reply in time
	Calls            atomic.Uint64 // served

	SnapshotsSent, SnapshotsReceived         atomic.Uint64
	SnapshotsResumed                         atomic.Uint64 // transfers that resumed an interrupted one
	SnapshotBytesSent, SnapshotBytesReceived atomic.Uint64
}
