package hub

import (
	"cmp"
	"fmt"
	"net"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// Receivers finds the subscription that a message would reach, and counts the messages that have reached it. The
// server reports nothing to a leafnode about a message that nobody received, so this is the only way to know.
//
// It reads unexported fields of nats-server. Unlike private.go it looks them up once, because it is used for every
// delivery. It is safe for concurrent use.
type Receivers struct {
	hub *Hub
	// Offsets within an account, a match result, a subscription, a connection and a route.
	sublist, plain, queues, client, count, lock, kind, route, remote, options, subject, host, port uintptr
	fromLeaf, origin                                                                               uintptr
}

// NewReceivers returns an error if this release of nats-server lacks one of the fields.
func (h *Hub) NewReceivers() (*Receivers, error) {
	var err error
	offset := func(of reflect.Type, name, wantType string) (uintptr, reflect.Type) {
		if err != nil {
			return 0, of
		}
		f, ok := of.FieldByName(name)
		if !ok || len(f.Index) != 1 || f.Type.String() != wantType {
			err = fmt.Errorf("%w: no field %s of type %s in %v", errLayout, name, wantType, of)
			return 0, of
		}
		inner := f.Type
		for inner.Kind() == reflect.Pointer || inner.Kind() == reflect.Slice {
			inner = inner.Elem()
		}
		return f.Offset, inner
	}
	r, result := &Receivers{hub: h}, reflect.TypeFor[server.SublistResult]()
	var subscription, client, route reflect.Type
	r.sublist, _ = offset(reflect.TypeFor[server.Account](), "sl", "*server.Sublist")
	r.plain, subscription = offset(result, "psubs", "[]*server.subscription")
	r.queues, _ = offset(result, "qsubs", "[][]*server.subscription")
	r.count, _ = offset(subscription, "nm", "int64")
	r.client, client = offset(subscription, "client", "*server.client")
	r.lock, _ = offset(client, "mu", "sync.RWMutex")
	r.kind, _ = offset(client, "kind", "int")
	r.options, _ = offset(client, "opts", "server.ClientOpts")
	r.subject, _ = offset(subscription, "subject", "[]uint8")
	r.fromLeaf, _ = offset(subscription, "leaf", "bool")
	r.origin, _ = offset(subscription, "origin", "[]uint8")
	r.host, _ = offset(client, "host", "string")
	r.port, _ = offset(client, "port", "uint16")
	r.route, route = offset(client, "route", "*server.route")
	r.remote, _ = offset(route, "remoteID", "string")
	return r, err
}

// at returns the field at an offset that NewReceivers has checked.
func at[T any](object unsafe.Pointer, offset uintptr) *T {
	return (*T)(unsafe.Add(object, offset))
}

// Find reports whether a message to subject may reach anybody, on this server or behind its routes and leafnodes. If
// exactly one subscription matches, it also returns a comparable handle for Received.
//
//nolint:gosec // the offsets were checked by NewReceivers
func (r *Receivers) Find(account, subject string) (subscription any, reachable bool) {
	// The interest of gateways and of service imports is in no subscription list.
	if r.hub.opts.Gateway.Port != 0 || strings.HasPrefix(subject, "_R_.") {
		return nil, true
	}
	a, err := r.hub.srv.LookupAccount(account)
	if err != nil {
		return nil, true
	}
	result := unsafe.Pointer((*at[*server.Sublist](unsafe.Pointer(a), r.sublist)).Match(subject))
	plain, queues := *at[[]unsafe.Pointer](result, r.plain), *at[[][]unsafe.Pointer](result, r.queues)
	switch {
	case len(plain) == 1 && len(queues) == 0:
		return plain[0], true
	case len(plain) == 0 && len(queues) == 1 && len(queues[0]) == 1:
		return queues[0][0], true
	}
	return nil, len(plain)+len(queues) > 0
}

// LeafLimit returns the size of the largest message that the leafnodes of an account accept, or 0 if the hub accepts no
// leafnodes. A leafnode does not announce its max_payload, and closes its connection at a larger message.
func (r *Receivers) LeafLimit(account string) int {
	p := r.hub.plan
	if !p.file.acceptsLeafnodes() || p.file.hasUplink(account) { // the limit of an uplink applies to every message
		return 0
	}
	return cmp.Or(p.cfg.UplinkMaxPayload, server.MAX_PAYLOAD_SIZE)
}

// BehindLeaf reports whether a message to an inbox would cross a leafnode connection of this server or of another node.
//
//nolint:gosec // the offsets were checked by NewReceivers
func (r *Receivers) BehindLeaf(account, inbox string) bool {
	a, err := r.hub.srv.LookupAccount(account)
	if err != nil {
		return false
	}
	result := unsafe.Pointer((*at[*server.Sublist](unsafe.Pointer(a), r.sublist)).Match(inbox))
	return slices.ContainsFunc(*at[[]unsafe.Pointer](result, r.plain), func(sub unsafe.Pointer) bool {
		isDirect := *at[int](*at[unsafe.Pointer](sub, r.client), r.kind) == server.LEAF
		isRouted := *at[bool](sub, r.fromLeaf) || len(*at[[]byte](sub, r.origin)) > 0
		return isDirect || isRouted
	})
}

// Received returns how many messages the server has passed to a subscription, which may have ended.
func (r *Receivers) Received(subscription any) uint64 {
	sub, _ := subscription.(unsafe.Pointer)
	mu := at[sync.RWMutex](*at[unsafe.Pointer](sub, r.client), r.lock)
	mu.RLock()
	defer mu.RUnlock()
	return uint64(*at[int64](sub, r.count))
}

// Name returns the connection name of a subscription's client. It is empty unless the client connected to this server.
func (r *Receivers) Name(subscription any) string { return r.clientOptions(subscription).Name }

// Language is Name for the language of the client's library.
func (r *Receivers) Language(subscription any) string { return r.clientOptions(subscription).Lang }

// Client describes the client of this server that subscribes to an inbox. It ignores wider wildcards, which belong to
// monitors. All results are empty if there is none, and the address for a connection within this process.
//
//nolint:gosec // the offsets were checked by NewReceivers
func (r *Receivers) Client(account, inbox string) (address, user, name string) {
	a, err := r.hub.srv.LookupAccount(account)
	if err != nil || inbox == "" {
		return "", "", ""
	}
	result := unsafe.Pointer((*at[*server.Sublist](unsafe.Pointer(a), r.sublist)).Match(inbox))
	for _, sub := range *at[[]unsafe.Pointer](result, r.plain) {
		client, subject := *at[unsafe.Pointer](sub, r.client), string(*at[[]byte](sub, r.subject))
		if *at[int](client, r.kind) != server.CLIENT || !isInboxOf(subject, inbox) {
			continue
		}
		options := r.clientOptions(sub) // its lock also orders the reads of the address, which does not change
		if host := *at[string](client, r.host); host != "" {
			address = net.JoinHostPort(host, strconv.Itoa(int(*at[uint16](client, r.port))))
		}
		return address, cmp.Or(options.Username, options.Nkey), options.Name
	}
	return "", "", ""
}

// recentlyClosed is the age up to which ClosedClient considers a connection. An older one may have used the same inbox for
// another request.
const recentlyClosed = 10 * time.Second

// ClosedClient is Client for the connections that have just closed. It is slow, because it copies the server's whole list of
// closed connections.
func (r *Receivers) ClosedClient(account, inbox string) (address, user, name string) {
	// The server's own filters do not help: the subject's skips closed connections, and the account's misses the global one.
	closed, err := r.hub.srv.Connz(&server.ConnzOptions{
		State: server.ConnClosed, Sort: server.ByStop, Subscriptions: true, Username: true,
	})
	if err != nil || inbox == "" {
		return "", "", ""
	}
	awaited := func(subject string) bool { return isInboxOf(subject, inbox) && server.SubjectsCollide(subject, inbox) }
	for _, c := range closed.Conns {
		if time.Since(*c.Stop) > recentlyClosed {
			break
		}
		if c.Kind != "Client" || cmp.Or(c.Account, globalAccount) != account || !slices.ContainsFunc(c.Subs, awaited) {
			continue
		}
		if c.IP != "" {
			address = net.JoinHostPort(c.IP, strconv.Itoa(c.Port))
		}
		if c.AuthorizedUser != "[REDACTED]" { // the server's placeholder for a token
			user = c.AuthorizedUser
		}
		return address, user, c.Name
	}
	return "", "", ""
}

// isInboxOf reports whether a subscription that matches an inbox is narrow enough to belong to the request's client.
func isInboxOf(subject, inbox string) bool {
	return strings.HasPrefix(inbox, strings.TrimSuffix(subject, "*"))
}

func (r *Receivers) clientOptions(subscription any) server.ClientOpts {
	sub, _ := subscription.(unsafe.Pointer)
	client := *at[unsafe.Pointer](sub, r.client)
	if *at[int](client, r.kind) != server.CLIENT {
		return server.ClientOpts{}
	}
	mu := at[sync.RWMutex](client, r.lock)
	mu.RLock()
	defer mu.RUnlock()
	return *at[server.ClientOpts](client, r.options)
}

// Server returns the ID of the server that a subscription comes from: this one for a client's, or the other end of a
// route. It is empty for any other subscription.
func (r *Receivers) Server(subscription any) (id string, routed bool) {
	sub, _ := subscription.(unsafe.Pointer)
	client := *at[unsafe.Pointer](sub, r.client)
	switch *at[int](client, r.kind) {
	case server.CLIENT:
		return r.hub.srv.ID(), false
	case server.ROUTER:
		mu := at[sync.RWMutex](client, r.lock)
		mu.RLock()
		defer mu.RUnlock()
		return *at[string](*at[unsafe.Pointer](client, r.route), r.remote), true
	}
	return "", false
}
