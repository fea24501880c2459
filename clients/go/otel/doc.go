// Package holdfastotel traces the jobs of a Holdfast client with OpenTelemetry:
//
//	c, err := holdfast.Connect("", holdfast.WithMiddleware(holdfastotel.Middleware(nil)))
//
// Each call that enqueues jobs gets a producer span, and each run a consumer span that is its child, also in another
// process or language. The context travels in the headers of the global propagator, or if none is set, in the W3C
// headers traceparent, tracestate and baggage.
package holdfastotel
