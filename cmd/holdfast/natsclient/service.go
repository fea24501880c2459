package natsclient

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
)

// Validate is called by the parser.
func (f *ServiceFlags) Validate() error { return f.Access.Check("--") }

// Client returns the flags of the command's connection.
func (f *ServiceFlags) Client() *ClientFlags {
	return &ClientFlags{Server: f.Server, Access: f.Access, Timeout: f.Timeout}
}

// Watch logs the outages of the connection, and the errors that the server reports on its own. A permissions violation goes
// to denied instead, and no longer ends the command.
func (c *Client) Watch(log func(format string, args ...any), denied func(error)) {
	c.onEvent.Store(new(LogOutages(log)))
	c.onError.Store(new(func(err error) {
		if errors.Is(err, nats.ErrPermissionViolation) {
			denied(fmt.Errorf("%w; check the user's permissions and --inbox-prefix", err))
		} else if c.Outage() == nil { // each try to reconnect would repeat it
			log("Warning: %s", err.Error())
		}
	}))
}

// LogOutages returns a function for [Dial.OnEvent] that logs each outage, each new cause of it, and its end.
func LogOutages(log func(format string, args ...any)) func(transport.Event) {
	var outage transport.Outage
	return func(event transport.Event) {
		switch event.Kind {
		case transport.Disconnected, transport.Replaced:
			log("Disconnected from NATS: %s. Reconnecting.", event.Err.Error())
		case transport.DialFailed:
			if outage.IsNew(event.Err) {
				log("Warning: cannot connect to NATS: %s; retrying", event.Err.Error())
			}
		case transport.Connected:
			outage.End()
			log("Reconnected to %s.", event.Server)
		case transport.ServerError: // it goes to Dial.OnError
		}
	}
}

var errDisconnected = errors.New("disconnected from NATS")

// Outage returns why the connection is down, or nil.
func (c *Client) Outage() error {
	if c.Conn.Status() == nats.CONNECTED {
		return nil
	}
	return fmt.Errorf("%w: %s", errDisconnected, cmp.Or(c.Conn.LastError(), nats.ErrConnectionClosed).Error())
}
