package ingress

import "time"

// Private limits of the server's parts, as clients observe them.
const (
	keepFor      = 30 * time.Second
	overflowWait = 2 * time.Second
	manyStreams  = 128
	maxMetaCalls = 4096
	maxHeldBytes = 32 << 20
)
