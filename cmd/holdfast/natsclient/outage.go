package natsclient

import (
	"cmp"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats.go"
)

var errDisconnected = errors.New("disconnected from NATS")

// An outage tracks why a connection is down. It is safe for concurrent use.
type outage struct {
	log atomic.Pointer[func(format string, args ...any)]

	mu       sync.Mutex
	lost     error  // nil while connected
	failures string // of the tries to reconnect
}

func (o *outage) setLog(log func(format string, args ...any)) { o.log.Store(&log) }

func (o *outage) logLine(format string, args ...any) {
	if log := o.log.Load(); log != nil {
		(*log)(format, args...)
	}
}

func (o *outage) noteDisconnect(_ *nats.Conn, err error) {
	err = cmp.Or(err, nats.ErrConnectionClosed)
	o.mu.Lock()
	o.lost = err
	o.mu.Unlock()
	o.logLine("Disconnected from NATS: %s. Reconnecting.", err.Error())
}

func (o *outage) noteFailures(failures string) {
	o.mu.Lock()
	o.failures = failures
	o.mu.Unlock()
	o.logLine("Warning: cannot connect to %s; retrying", failures)
}

func (o *outage) noteReconnect(nc *nats.Conn) {
	o.mu.Lock()
	o.lost, o.failures = nil, ""
	o.mu.Unlock()
	o.logLine("Reconnected to %s.", nc.ConnectedAddr())
}

func (o *outage) currentError() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.lost == nil {
		return nil
	}
	return fmt.Errorf("%w: %s", errDisconnected, cmp.Or(o.failures, o.lost.Error()))
}
