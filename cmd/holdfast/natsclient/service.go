package natsclient

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/nats-io/nats.go"
)

const reconnectWait = 250 * time.Millisecond

// Validate is called by the parser.
func (f *ServiceFlags) Validate() error { return f.Access.Check("--") }

// Client returns the flags of a connection that reconnects forever.
func (f *ServiceFlags) Client() *ClientFlags {
	return &ClientFlags{Server: f.Server, Access: f.Access, Timeout: f.Timeout, Persistent: true}
}

// PersistentOptions leave it to the socket to decide when pings have gone unanswered, or a write has blocked, for too long.
func PersistentOptions() []nats.Option {
	options := []nats.Option{
		nats.MaxReconnects(-1), nats.ReconnectWait(reconnectWait),
		nats.PingInterval(pingEvery), nats.MaxPingsOutstanding(math.MaxInt), nats.FlusherTimeout(maxTransfer),
		nats.NoCallbacksAfterClientClose(),
	}
	return append(options, nats.IgnoreAuthErrorAbort())
}

// Watch logs the outages of a persistent connection, with each new cause, and the errors that the server reports on its own.
// A permissions violation goes to denied instead.
func (c *Client) Watch(log func(format string, args ...any), denied func(error)) {
	c.outage.setLog(log)
	c.Conn.SetErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) {
		if errors.Is(err, nats.ErrPermissionViolation) {
			denied(fmt.Errorf("%w; check the user's permissions and --inbox-prefix", err))
		} else if c.Outage() == nil { // each try to reconnect would repeat it
			log("Warning: %s", err.Error())
		}
	})
}

// Outage returns why a persistent connection is down, or nil. Unlike the connection's methods, it does not wait for a try
// to reconnect.
func (c *Client) Outage() error { return c.outage.currentError() }
