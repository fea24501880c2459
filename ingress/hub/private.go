package hub

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"reflect"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// nats-server copies its limits into every connection and account, and has no call that changes one copy. This file
// reaches those unexported fields; receivers.go reads others. Each is looked up by name and type, so a release that
// changes one yields errLayout and a failing test, never a stray write. Callers hold the object's own lock.

// errLayout means that a field was not found.
var errLayout = errors.New("this nats-server release stores its limits differently")

// fields looks up the fields of one struct.
type fields struct {
	of  reflect.Value
	err error
}

func fieldsOf(pointer any) *fields { return &fields{of: reflect.ValueOf(pointer).Elem()} }

// field returns the address of a nested field, or nil after setting f.err.
func field[T any](f *fields, path ...string) *T {
	v := f.of
	for _, name := range path {
		if v.Kind() == reflect.Struct {
			v = v.FieldByName(name)
		} else {
			v = reflect.Value{}
		}
	}
	if !v.IsValid() || v.Type() != reflect.TypeFor[T]() {
		f.err = fmt.Errorf("%w: no field %v of type %v", errLayout, path, reflect.TypeFor[T]())
		return nil
	}
	return (*T)(unsafe.Pointer(v.UnsafeAddr())) //nolint:gosec // the type was checked above
}

// connState is the part of a server-side connection that holds its limits and its backlog.
type connState struct {
	mu                           *sync.RWMutex
	maxPayload, maxSubs, maxLine *int32
	maxPending, pending          *int64
	writeDeadline                *time.Duration
	pingTimer                    **time.Timer
	stall                        *chan struct{} // publishers wait while it is set; a completed write closes it
}

// stateOf takes the non-nil result of Server.GetClient or Server.GetLeafNode.
func stateOf(connection any) (*connState, error) {
	f := fieldsOf(connection)
	s := &connState{
		mu:         field[sync.RWMutex](f, "mu"),
		maxPayload: field[int32](f, "mpay"), maxSubs: field[int32](f, "msubs"), maxLine: field[int32](f, "mcl"),
		maxPending: field[int64](f, "out", "mp"), pending: field[int64](f, "out", "pb"),
		writeDeadline: field[time.Duration](f, "out", "wdl"), pingTimer: field[*time.Timer](f, "ping", "tmr"),
		stall: field[chan struct{}](f, "out", "stc"),
	}
	return s, f.err
}

// uplinkState is the part of a dialed leafnode connection that the hub measures. Its methods take the lock themselves.
type uplinkState struct {
	*connState

	conn                      *net.Conn
	pingsOut                  *int
	pingSent                  *time.Time
	rtt                       *time.Duration
	inMsgs, outMsgs, outBytes *int64
	subs                      reflect.Value // a map whose keys are the subjects of the other side's subscriptions
}

// uplinkStateOf takes the non-nil result of Server.GetLeafNode.
func uplinkStateOf(connection any) (*uplinkState, error) {
	base, err := stateOf(connection)
	f := fieldsOf(connection)
	s := &uplinkState{
		connState: base, conn: field[net.Conn](f, "nc"), subs: f.of.FieldByName("subs"),
		pingsOut: field[int](f, "ping", "out"), pingSent: field[time.Time](f, "rttStart"),
		rtt: field[time.Duration](f, "rtt"), inMsgs: field[int64](f, "inMsgs"),
		outMsgs: field[int64](f, "outMsgs"), outBytes: field[int64](f, "outBytes"),
	}
	if s.subs.Kind() != reflect.Map || s.subs.Type().Key() != reflect.TypeFor[string]() {
		f.err = fmt.Errorf("%w: no map of subscriptions", errLayout)
	}
	return s, cmp.Or(err, f.err)
}

// routeState is the part of a route that holdRoutes and keepBusyRoutes need.
type routeState struct {
	mu       *sync.RWMutex
	pingsOut *int
	heard    *time.Time
	inBytes  *int64
	heldAt   int64 // inBytes at the last hold, or at the start
}

// routeStatesOf returns the server's routes: those of the pools, and those of single accounts. It takes the server's lock.
func routeStatesOf(s *server.Server) ([]*routeState, error) {
	f := fieldsOf(s)
	mu := field[sync.RWMutex](f, "mu")
	if f.err != nil {
		return nil, f.err
	}
	mu.RLock()
	defer mu.RUnlock()
	var routes []*routeState
	for _, name := range []string{"routes", "accRoutes"} {
		lists := f.of.FieldByName(name)
		if lists.Kind() != reflect.Map || !lists.Type().Elem().CanSeq2() {
			return nil, fmt.Errorf("%w: no map %s", errLayout, name)
		}
		for _, list := range lists.Seq2() {
			for _, c := range list.Seq2() {
				if c.Kind() == reflect.Pointer && c.IsNil() { // a free slot of a pool
					continue
				}
				route := &fields{of: reflect.Indirect(c)}
				r := &routeState{
					mu: field[sync.RWMutex](route, "mu"), inBytes: field[int64](route, "inBytes"),
					pingsOut: field[int](route, "ping", "out"), heard: field[time.Time](route, "lastIn"),
				}
				if route.err != nil {
					return nil, route.err
				}
				r.heldAt = atomic.LoadInt64(r.inBytes)
				routes = append(routes, r)
			}
		}
	}
	return routes, nil
}

// accountLimits are an account's max_connections and max_leafnodes; noLimit means none.
type accountLimits struct{ conns, leafs int }

const noLimit = -1

func limitsOf(a *server.Account) accountLimits {
	return accountLimits{a.MaxActiveConnections(), a.MaxActiveLeafNodes()}
}

func setLimits(a *server.Account, limits accountLimits) error {
	f := fieldsOf(a)
	mu, conns, leafs := field[sync.RWMutex](f, "mu"), field[int32](f, "mconns"), field[int32](f, "mleafs")
	if f.err != nil {
		return f.err
	}
	mu.Lock()
	defer mu.Unlock()
	*conns, *leafs = int32(limits.conns), int32(limits.leafs)
	return nil
}

// setListener sets the server's listener for clients. Start uses it in place of opening its own.
func setListener(s *server.Server, l net.Listener) error {
	f := fieldsOf(s)
	mu, listener := field[sync.RWMutex](f, "mu"), field[net.Listener](f, "listener")
	if f.err != nil {
		return f.err
	}
	mu.Lock()
	defer mu.Unlock()
	*listener = l
	return nil
}
