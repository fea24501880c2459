package natsclient

import (
	"time"

	"github.com/nats-io/nats.go"
)

const (
	// pingEvery makes a client leave a host that has vanished within half the default ack_wait.
	pingEvery     = 5 * time.Second
	reconnectWait = 250 * time.Millisecond
)

// Validate is called by the parser.
func (f *ServiceFlags) Validate() error { return f.Access.Check("--") }

// Client returns the flags of a connection that reconnects for ever.
func (f *ServiceFlags) Client() *ClientFlags {
	return &ClientFlags{Server: f.Server, Access: f.Access, Timeout: f.Timeout, Options: []nats.Option{
		nats.MaxReconnects(-1), nats.ReconnectWait(reconnectWait), nats.PingInterval(pingEvery),
		nats.NoCallbacksAfterClientClose(),
	}}
}
