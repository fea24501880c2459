package link

import "errors"

var (
	// ErrTooLarge rejects a message that exceeds the hub's max_payload or its longest protocol line.
	ErrTooLarge = errors.New("link: message exceeds the hub's size limit")

	// ErrOverflow rejects a message because Config.PendingLimit bytes already wait to be written.
	ErrOverflow = errors.New("link: the send buffer is full")

	// ErrDown rejects a message because the link is down: a delivery at once, another message after Config.HoldFor. Flush
	// returns it if the connection breaks before the hub replies.
	ErrDown = errors.New("link: not connected")

	// ErrBadSubject rejects a message whose subject is empty, or whose subject, reply or queue name contains a space, tab,
	// CR or LF.
	ErrBadSubject = errors.New("link: subject, reply or queue name is not one token")

	// ErrBadHeader rejects a header block that does not start with NATS/1.0 or does not end with an empty line.
	ErrBadHeader = errors.New("link: header block is malformed")

	// ErrNoHeaders rejects a message with headers because the hub has them switched off.
	ErrNoHeaders = errors.New("link: the hub does not support headers")

	// ErrConfig reports an invalid Config.
	ErrConfig = errors.New("link: configuration")

	// ErrProtocol means that the hub violated the protocol or exceeded a size limit of this package. The connection is
	// closed.
	ErrProtocol = errors.New("link: protocol")

	// ErrStale means that the hub did not reply to pings. The connection is closed.
	ErrStale = errors.New("link: the hub does not reply")

	// ErrHub carries the text of an -ERR line.
	ErrHub = errors.New("link: error from the hub")
)
