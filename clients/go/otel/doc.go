// Package holdfastotel traces the jobs of a Holdfast client with OpenTelemetry:
//
//	c, err := holdfast.Connect("", holdfast.WithMiddleware(holdfastotel.Middleware(nil)))
//
// Each call that enqueues jobs gets a producer span, and each run a consumer span that is its child, also in another
// process or language. The trace travels in the W3C headers traceparent and tracestate.
package holdfastotel
