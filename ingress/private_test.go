package ingress

import (
	"reflect"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/internal/consumer"
	"github.com/holdfast-mq/holdfast/ingress/internal/engine"
	"github.com/holdfast-mq/holdfast/ingress/internal/unload"
)

// Private limits of the server's parts, as clients observe them.
const (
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

// engine returns the engine of the one group, or nil.
func (n *node) engine() *engine.Engine { return n.srv.engines.Engine(1) }

// field returns a private field of the struct that owner points to. A few whole-server tests use it to check an engine
// for leaks, or to unload a stream at a chosen moment.
func field[T any](owner any, name string) T {
	f := reflect.ValueOf(owner).Elem().FieldByName(name)
	return reflect.NewAt(f.Type(), f.Addr().UnsafePointer()).Elem().Interface().(T) //nolint:errcheck // a panic fails the test
}

// engineStream is a stream of an engine. Use it only on the engine's goroutine, or while that is idle.
type engineStream struct{ unload.Stream }

func (s engineStream) loaded() bool { return field[bool](s.Stream, "loaded") }
func (s engineStream) loading() bool {
	return !reflect.ValueOf(field[any](s.Stream, "loading")).IsNil()
}

func (s engineStream) consumers() *consumer.Set { return field[*consumer.Set](s.Stream, "consumers") }

// streamsOf returns the streams in one of an engine's two indexes, "streams" or "byName", by name.
func streamsOf(e *engine.Engine, index string) map[string]engineStream {
	out := make(map[string]engineStream)
	for _, v := range reflect.ValueOf(field[any](e, index)).Seq2() {
		st, _ := v.Interface().(unload.Stream)
		out[field[string](st, "name")] = engineStream{st}
	}
	return out
}

// withS runs f with stream S on the engine's goroutine.
func (n *node) withS(f func(engineStream)) {
	e := n.engine()
	e.Post(func() { f(streamsOf(e, "byName")["S"]) })
	wait()
}
