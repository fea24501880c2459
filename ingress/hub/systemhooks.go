package hub

import (
	"bytes"
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// nats-server serves the system account through an internal client and a send queue, and exports neither. This file
// reaches both under the rules of private.go. A second subscriber would not do: tools take the first reply of each server.

// systemHooks are the subscriptions and the send queue of the internal client.
type systemHooks struct {
	serverMu *sync.RWMutex
	info     *server.Info

	clientMu *sync.RWMutex
	subs     reflect.Value    // a map of subscriptions
	sublist  **server.Sublist // of the client's account

	queueMu *sync.Mutex
	queued  reflect.Value // a slice of outgoing messages
	measure reflect.Value // a function that the queue calls with each new message
	wake    *chan struct{}
}

// settable returns a field whose type cannot be named here, after checking its kind.
func (f *fields) settable(name string, kind reflect.Kind) reflect.Value {
	var v reflect.Value
	if f.of.Kind() == reflect.Struct {
		v = f.of.FieldByName(name)
	}
	if v.Kind() != kind {
		f.err = fmt.Errorf("%w: no %v named %s", errLayout, kind, name)
		return reflect.Value{}
	}
	return reflect.NewAt(v.Type(), unsafe.Pointer(v.UnsafeAddr())).Elem() //nolint:gosec // it keeps the field's type
}

// follow returns the fields of the struct that a field points to.
func (f *fields) follow(name string) *fields {
	return &fields{of: reflect.Indirect(f.settable(name, reflect.Pointer))}
}

// systemHooksOf takes a running server that has a system account.
func systemHooksOf(s *server.Server) (*systemHooks, error) {
	f := fieldsOf(s)
	h := &systemHooks{serverMu: field[sync.RWMutex](f, "mu"), info: field[server.Info](f, "info")}
	if f.err != nil {
		return nil, f.err
	}
	h.serverMu.RLock()
	defer h.serverMu.RUnlock()
	sys := f.follow("sys")
	client, queue := sys.follow("client"), sys.follow("sendq")
	h.clientMu, h.subs = field[sync.RWMutex](client, "mu"), client.settable("subs", reflect.Map)
	field[int](client, "pa", "hdr") // see splitMessage
	account := client.follow("acc")
	h.sublist = field[*server.Sublist](account, "sl")
	h.queueMu, h.wake = field[sync.Mutex](queue, "Mutex"), field[chan struct{}](queue, "ch")
	h.queued, h.measure = queue.settable("elts", reflect.Slice), queue.settable("calc", reflect.Func)
	if err := cmp.Or(f.err, sys.err, client.err, account.err, queue.err); err != nil {
		return nil, err
	}
	message := h.queued.Type().Elem()
	measure := reflect.FuncOf([]reflect.Type{message}, []reflect.Type{reflect.TypeFor[uint64]()}, false)
	if message.Kind() != reflect.Pointer || h.measure.Type() != measure || !h.measure.IsNil() {
		return nil, fmt.Errorf("%w: the send queue has another type", errLayout)
	}
	_, err := outgoingOf(reflect.New(message.Elem()))
	return h, err
}

// serverInfo returns the name and the host by which requests select the server.
func (h *systemHooks) serverInfo() (name, host string) {
	h.serverMu.RLock()
	defer h.serverMu.RUnlock()
	return h.info.Name, h.info.Host
}

// outgoing is a message in the send queue. The server fills in *info just before it encodes *body.
type outgoing struct {
	subject     *string
	info        **server.ServerInfo
	body        *any
	compression reflect.Value
}

func outgoingOf(pointer reflect.Value) (outgoing, error) {
	f := &fields{of: pointer.Elem()}
	m := outgoing{
		subject: field[string](f, "sub"), info: field[*server.ServerInfo](f, "si"), body: field[any](f, "msg"),
		compression: f.settable("oct", reflect.Int8),
	}
	return m, f.err
}

// compression is nats-server's number for a Content-Encoding.
type compression int64

const (
	uncompressed compression = iota
	gzipCompressed
	snappyCompressed
)

// send queues a message of the system account.
func (h *systemHooks) send(subject string, info *server.ServerInfo, body any, c compression) {
	pointer := reflect.New(h.queued.Type().Elem().Elem())
	m, _ := outgoingOf(pointer) // checked by systemHooksOf
	*m.subject, *m.info, *m.body = subject, info, body
	m.compression.SetInt(int64(c))
	h.queueMu.Lock()
	h.queued.Set(reflect.Append(h.queued, pointer))
	h.queueMu.Unlock()
	select {
	case *h.wake <- struct{}{}:
	default:
	}
}

// onSend lets replace change the body of every message that the server queues. It runs under the server's locks.
func (h *systemHooks) onSend(replace func(subject string, body any) any) {
	h.queueMu.Lock()
	defer h.queueMu.Unlock()
	h.measure.Set(reflect.MakeFunc(h.measure.Type(), func(args []reflect.Value) []reflect.Value {
		m, _ := outgoingOf(args[0]) // checked by systemHooksOf
		*m.body = replace(*m.subject, *m.body)
		return []reflect.Value{reflect.ValueOf(uint64(0))}
	}))
}

// systemRequest is a message for a subscription of the internal client.
type systemRequest struct {
	subject, reply string
	header, body   []byte
}

// An interceptor sees a request before the server does, on the sender's goroutine. It returns whether the server still
// gets the request, and may change its body first.
type interceptor func(*systemRequest) (pass bool)

// The parameters of a subscription's callback.
const (
	senderParam  = 1
	subjectParam = 3
	replyParam   = 4
	messageParam = 5
)

// intercept puts the interceptor that choose returns, if any, before each subscription to a request subject.
// The server reads a subscription's callback without a lock, so the subscription is replaced by a changed copy.
func (h *systemHooks) intercept(choose func(subject string) interceptor) error {
	h.clientMu.Lock()
	defer h.clientMu.Unlock()
	for id, sub := range h.subs.Seq2() {
		changed := reflect.New(sub.Type().Elem())
		changed.Elem().Set(sub.Elem())
		f := &fields{of: changed.Elem()}
		subject, callback := field[[]byte](f, "subject"), f.settable("icb", reflect.Func)
		if f.err != nil {
			return f.err
		}
		t, text := callback.Type(), reflect.TypeFor[string]()
		if t.NumIn() != messageParam+1 || t.NumOut() != 0 || t.In(senderParam).Kind() != reflect.Pointer ||
			t.In(subjectParam) != text || t.In(replyParam) != text || t.In(messageParam) != reflect.TypeFor[[]byte]() {
			return fmt.Errorf("%w: a callback has the type %v", errLayout, t)
		}
		first := choose(string(*subject))
		if first == nil {
			continue
		}
		callback.Set(wrapCallback(reflect.ValueOf(callback.Interface()), first))
		h.subs.SetMapIndex(id, changed)
		// In this order a request in between gets two replies, not none.
		if err := cmp.Or(callWith((*h.sublist).Insert, changed), callWith((*h.sublist).Remove, sub)); err != nil {
			return fmt.Errorf("replacing the subscription to %s: %w", *subject, err)
		}
	}
	return nil
}

// callWith calls a function whose parameter has a type that cannot be named here.
func callWith[T any](f func(*T) error, argument reflect.Value) error {
	typed, ok := reflect.TypeAssert[*T](argument)
	if !ok {
		return fmt.Errorf("%w: a subscription has the type %v", errLayout, argument.Type())
	}
	return f(typed)
}

func wrapCallback(callback reflect.Value, first interceptor) reflect.Value {
	return reflect.MakeFunc(callback.Type(), func(args []reflect.Value) []reflect.Value {
		r := &systemRequest{subject: args[subjectParam].String(), reply: args[replyParam].String()}
		r.header, r.body = splitMessage(args[senderParam], bytes.Clone(args[messageParam].Bytes()))
		if first(r) {
			args[messageParam] = reflect.ValueOf(slices.Concat(r.header, r.body))
			callback.Call(args)
		}
		return nil
	})
}

// splitMessage separates the header, whose size the sender's connection holds during a callback.
func splitMessage(sender reflect.Value, message []byte) (header, body []byte) {
	size := field[int](&fields{of: sender.Elem()}, "pa", "hdr")
	if size == nil || *size <= 0 || *size > len(message) {
		return nil, message
	}
	return message[:*size:*size], message[*size:]
}
