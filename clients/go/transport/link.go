package transport

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"
)

// A Link is the part of a NATS connection that a [Conn] uses.
type Link interface {
	RequestMsgWithContext(ctx context.Context, m *nats.Msg) (*nats.Msg, error)
	PublishRequest(subject, reply string, data []byte) error
	FlushTimeout(timeout time.Duration) error
	Status() nats.Status
	// Stats has at least Reconnects and InBytes.
	Stats() nats.Statistics
	LastError() error
	MaxPayload() int64
	NewInbox() string
	NewRespInbox() string
	// Listen subscribes, and returns a function that unsubscribes. That waits for messages in flight, up to a limit.
	Listen(subject string, receive nats.MsgHandler) (func(time.Duration), error)
	// SilenceLimit returns how long InBytes may stay the same while a ping is unanswered.
	SilenceLimit() time.Duration
	// Reconnect drops a frozen connection, and reports whether it could.
	Reconnect() bool
}

const (
	// borrowedSilence is longer than the limit of the client's own connection, because nats.go counts a message only once
	// all of it has arrived. A very slow download therefore looks like a frozen connection. From the third recent reconnect
	// on, the limit doubles each time, until the download completes.
	borrowedSilence = 8 * time.Second
	maxDoublings    = 3
	recentReconnect = 5 * time.Minute
)

// A borrowedConn is a connection that the application owns.
type borrowedConn struct {
	*nats.Conn

	// Only the pinger uses these.
	freezes     int
	reconnected time.Time
}

func (c *borrowedConn) Listen(subject string, receive nats.MsgHandler) (func(time.Duration), error) {
	return subscribe(c.Conn, subject, receive)
}

func (c *borrowedConn) SilenceLimit() time.Duration {
	if time.Since(c.reconnected) > recentReconnect {
		c.freezes = 0
	}
	return borrowedSilence << min(max(c.freezes-1, 0), maxDoublings)
}

func (c *borrowedConn) noteFreeze() {
	c.freezes++
	c.reconnected = time.Now()
}

func (c *borrowedConn) Reconnect() bool {
	if !c.Opts.AllowReconnect || c.Opts.MaxReconnect == 0 {
		return false
	}
	c.noteFreeze()
	return c.ForceReconnect() == nil
}

func subscribe(nc *nats.Conn, subject string, receive nats.MsgHandler) (func(time.Duration), error) {
	sub, err := nc.Subscribe(subject, receive)
	if err != nil {
		return nil, err
	}
	closed := make(chan struct{})
	sub.SetClosedHandler(func(string) { close(closed) })
	return func(limit time.Duration) {
		if nc.IsConnected() && sub.Drain() == nil {
			select {
			case <-closed:
			case <-time.After(limit):
			}
		}
		_ = sub.Unsubscribe() // fails if the drain has ended it
	}, sub.SetPendingLimits(-1, -1) // pulls bound the deliveries
}
