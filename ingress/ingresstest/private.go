package ingresstest

import (
	"reflect"

	"github.com/holdfast-mq/holdfast/ingress/accounts"
	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/ingress/engine/directory"
	"github.com/holdfast-mq/holdfast/ingress/engine/unload"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/ingress/stream/consumer"
)

// Engine returns the engine of the one group, or nil.
func (n *Node) Engine() *engine.Engine { return Field[*engine.Manager](n.Server, "engines").Engine(1) }

func (n *Node) Accounts() *accounts.Set { return Field[*accounts.Set](n.Server, "accounts") }
func (n *Node) Config() ports.Config    { return Field[ports.Config](n.Server, "cfg") }

func (n *Node) Directory() *directory.Directory { return Field[*directory.Directory](n.Server, "dir") }

// Field returns a private field of the struct that owner points to. A few whole-server tests use it to check an engine
// for leaks, or to unload a stream at a chosen moment.
func Field[T any](owner any, name string) T {
	f := reflect.ValueOf(owner).Elem().FieldByName(name)
	return reflect.NewAt(f.Type(), f.Addr().UnsafePointer()).Elem().Interface().(T) //nolint:errcheck // a panic fails the test
}

// EngineStream is a stream of an engine. Use it only on the engine's goroutine, or while that is idle.
type EngineStream struct{ unload.Stream }

func (s EngineStream) Loaded() bool { return Field[bool](s.Stream, "loaded") }
func (s EngineStream) Loading() bool {
	return !reflect.ValueOf(Field[any](s.Stream, "loading")).IsNil()
}

func (s EngineStream) Consumers() *consumer.Set { return Field[*consumer.Set](s.Stream, "consumers") }

// StreamsOf returns the streams in one of an engine's two indexes, "streams" or "byName", by name.
func StreamsOf(e *engine.Engine, index string) map[string]EngineStream {
	out := make(map[string]EngineStream)
	for _, v := range reflect.ValueOf(Field[any](e, index)).Seq2() {
		st, _ := v.Interface().(unload.Stream)
		out[Field[string](st, "name")] = EngineStream{st}
	}
	return out
}

// WithStream runs f with stream S on the engine's goroutine.
func (n *Node) WithStream(f func(EngineStream)) {
	e := n.Engine()
	e.Post(func() { f(StreamsOf(e, "byName")["S"]) })
	Wait()
}
