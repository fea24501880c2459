package testenv

import (
	"testing"

	"github.com/holdfast-mq/holdfast/testenv/internal/freeport"
)

// ErrNoPort says that every port of the range is reserved or in use.
var ErrNoPort = freeport.ErrNoPort

// Ports reserves loopback ports with its methods Reserve and Address, until Release. No other Ports gets them, also in
// another process. Its zero value is ready, and it may be used from any goroutine.
type Ports = freeport.Ports

// NewPorts returns Ports whose reservations last until the test ends. Those of any other Ports end when it is garbage
// collected, which may be before its addresses are used.
func NewPorts(tb testing.TB) *Ports {
	tb.Helper()
	return freeport.New(tb)
}
