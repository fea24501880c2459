package link

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"strings"
	"time"
)

// Defaults and limits of Config.
const (
	// DefaultPendingLimit is how many bytes may wait to be written.
	DefaultPendingLimit = 64 << 20
	// DefaultHoldFor is how long messages are kept while the link is down.
	DefaultHoldFor = time.Second
	// DefaultGrace is the default of Config.Grace.
	DefaultGrace = 2 * time.Second
	// DefaultMaxInterest bounds the interest table, in subscriptions. Each queue group of a subject counts once.
	DefaultMaxInterest = 1_000_000
	// DefaultMaxControlLine is the longest protocol line, in bytes, that a nats-server with default settings accepts from a
	// leafnode.
	DefaultMaxControlLine = 64 << 10
	// DefaultPingInterval is the time between pings. The link closes a connection whose PONG is two intervals late.
	DefaultPingInterval = 5 * time.Second
	// DefaultConnectTimeout bounds dialing and, separately, the handshake.
	DefaultConnectTimeout = 5 * time.Second
	// DefaultWriteTimeout bounds the write of maxWrite bytes.
	DefaultWriteTimeout = 10 * time.Second
	// DefaultBackoffMin and DefaultBackoffMax bound the wait before a reconnect, which doubles with each attempt.
	DefaultBackoffMin = 20 * time.Millisecond
	DefaultBackoffMax = time.Second
)

// Config holds the hub connection and the limits of a Link. Zero durations and numbers mean the default.
type Config struct {
	// Dial opens a connection to the hub's leafnode listener, from which the INFO line is read first. It is required.
	Dial func(ctx context.Context) (net.Conn, error)
	// Name identifies the link on the hub, and is also its server ID. It must differ from the hub's cluster name and from
	// every server's ID. It is required.
	Name string
	// User and Password are sent in the CONNECT unless User is empty.
	User, Password string

	// MaxPayload bounds a message, header included, in bytes, if it is lower than the hub's own limit. Zero means the hub's
	// limit.
	MaxPayload int
	// CurrentMaxPayload, if set, is a further bound that may change at any time. It must be cheap.
	CurrentMaxPayload func() int
	// MaxControlLine is the longest protocol line that the hub accepts, in bytes. Zero means DefaultMaxControlLine.
	MaxControlLine int
	// PendingLimit bounds the bytes that wait to be written. A message is accepted while the buffer is below the limit.
	// Deliveries stop at half of it, and messages of up to 4 KiB have a separate reserve of the same size.
	PendingLimit int
	// MaxInterest bounds the interest table, in subscriptions.
	MaxInterest int

	// QueueGroups sends a message to every queue group that subscribes to its subject.
	QueueGroups bool

	// Exempt, if set, is called after each handshake with the hub's ID of the connection. If it returns true, the hub
	// accepts messages of any size, and MaxExempt, if larger, replaces MaxPayload.
	Exempt func(id uint64) bool
	// MaxExempt is derived from the hub's max_pending, above which it disconnects a receiver.
	MaxExempt int
	// KeepExempt, if set, is called before a message above MaxPayload is written. The link calls release once the hub has
	// read the message. The exemption must hold in between.
	KeepExempt func() (release func())

	// HoldFor is how long after the link went down Send keeps messages for the next connection.
	HoldFor time.Duration
	// Grace is how long interest stays unknown after the hub has sent its subscriptions. For the same time after a request,
	// InterestYoung assumes a subscriber.
	Grace time.Duration
	// PingInterval is the time between pings to the hub.
	PingInterval time.Duration
	// ConnectTimeout bounds dialing, and the handshake.
	ConnectTimeout time.Duration
	// WriteTimeout bounds a write. A write has at most maxWrite bytes, so this bounds the time without progress.
	WriteTimeout time.Duration
	// BackoffMin is the wait after a broken connection or a first failed attempt, and BackoffMax the longest wait. Jitter
	// shortens each wait by up to a fifth.
	BackoffMin, BackoffMax time.Duration

	// OnStatus, if set, is called when the link goes up or down. It runs on the goroutine of Run and must not block.
	OnStatus func(Status)
}

// Status is the state of a Link.
type Status struct {
	// Up reports whether the hub has accepted the link.
	Up bool
	// Since is when the link last went up or down. A new link is down since the call of New.
	Since time.Time
	// Hub is the hub's server name. While the link is down, it is the last known name.
	Hub string
	// Err is why the link is down, or why the last attempt to connect failed; nil while it is up.
	Err error
	// Losses counts the accepted connections that have ended.
	Losses uint64
}

func (c Config) withDefaults() Config {
	c.MaxControlLine = cmp.Or(c.MaxControlLine, DefaultMaxControlLine)
	c.PendingLimit = cmp.Or(c.PendingLimit, DefaultPendingLimit)
	c.MaxInterest = cmp.Or(c.MaxInterest, DefaultMaxInterest)
	c.HoldFor = cmp.Or(c.HoldFor, DefaultHoldFor)
	c.Grace = cmp.Or(c.Grace, DefaultGrace)
	c.PingInterval = cmp.Or(c.PingInterval, DefaultPingInterval)
	c.ConnectTimeout = cmp.Or(c.ConnectTimeout, DefaultConnectTimeout)
	c.WriteTimeout = cmp.Or(c.WriteTimeout, DefaultWriteTimeout)
	c.BackoffMin = cmp.Or(c.BackoffMin, DefaultBackoffMin)
	c.BackoffMax = cmp.Or(c.BackoffMax, max(DefaultBackoffMax, c.BackoffMin))
	return c
}

func (c Config) validate() error {
	switch {
	case c.Dial == nil:
		return fmt.Errorf("%w: Dial is nil", ErrConfig)
	case c.Name == "" || strings.ContainsAny(c.Name, " \t\r\n"):
		return fmt.Errorf("%w: Name %q must be one word", ErrConfig, c.Name)
	case c.BackoffMax < c.BackoffMin:
		return fmt.Errorf("%w: BackoffMax %v is below BackoffMin %v", ErrConfig, c.BackoffMax, c.BackoffMin)
	}
	for _, n := range []struct {
		name  string
		value int64
	}{
		{"MaxPayload", int64(c.MaxPayload)},
		{"MaxControlLine", int64(c.MaxControlLine)},
		{"PendingLimit", int64(c.PendingLimit)},
		{"MaxInterest", int64(c.MaxInterest)},
		{"HoldFor", int64(c.HoldFor)},
		{"Grace", int64(c.Grace)},
		{"PingInterval", int64(c.PingInterval)},
		{"ConnectTimeout", int64(c.ConnectTimeout)},
		{"WriteTimeout", int64(c.WriteTimeout)},
		{"BackoffMin", int64(c.BackoffMin)},
	} {
		if n.value < 0 {
			return fmt.Errorf("%w: %s must not be negative", ErrConfig, n.name)
		}
	}
	return nil
}
