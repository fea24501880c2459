package scenarios_test

import "time"

// Private limits of the server's parts, as clients observe them.
const (
	// Package ingress.
	attractAfter = 5 * time.Second

	// Package request.
	keepFor      = 30 * time.Second
	overflowWait = 2 * time.Second
	maxHeldBytes = 32 << 20

	// Package metaapi.
	manyStreams  = 128
	maxMetaCalls = 4096

	// Packages engine and unload.
	blockedWait     = 10 * time.Millisecond
	checkEvery      = 250 * time.Millisecond
	claimWait       = 100 * time.Millisecond
	collectFor      = time.Second
	keepParts       = time.Minute
	maxBarrierWait  = time.Second
	mergeFor        = 50 * time.Millisecond
	resignEvery     = 5 * time.Second
	retryStep       = time.Second
	routeGrace      = 50 * time.Millisecond
	statusRoundTrip = 250 * time.Millisecond
	unknownAfter    = 500 * time.Millisecond
	wakeEvery       = 50 * time.Millisecond
	unloadAfter     = time.Second
)
