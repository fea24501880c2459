package hub

import (
	"fmt"
	"math"
	"reflect"
	"sync"

	"github.com/nats-io/nats-server/v2/server"
)

// ClientActivity describes what a connection is used for.
type ClientActivity struct {
	// ID identifies the connection. A later connection has a higher one.
	ID      uint64
	Account string
	// Name is what the client calls itself.
	Name string
	// Identity is equal for the connections of one client, and for clients that differ in nothing that they have sent.
	Identity string
	// Published has some of the latest subjects, including those without a subscriber.
	Published  []string
	Subscribed []string
}

// ObserveClients returns the activity of all clients but ours. The first call that finds a connection starts to record its
// publishes, which slows them down a little.
func (h *Hub) ObserveClients() ([]ClientActivity, error) {
	all, err := h.srv.Connz(&server.ConnzOptions{Limit: math.MaxInt32})
	if err != nil {
		return nil, fmt.Errorf("hub: list the clients: %w", err)
	}
	var clients []ClientActivity
	for _, listed := range all.Conns {
		connection := h.srv.GetClient(listed.Cid)
		if connection == nil || h.own.isClient(listed.Cid) { // ours can have a subscription for each stream
			continue
		}
		published, err := recordPublishes(connection)
		if err != nil {
			return nil, err
		}
		one, err := h.srv.Connz(&server.ConnzOptions{CID: listed.Cid, Subscriptions: true, Username: true})
		if err != nil || len(one.Conns) != 1 {
			continue // it has just closed
		}
		c := one.Conns[0]
		account := c.Account
		if account == "" {
			account = globalAccount
		}
		clients = append(clients, ClientActivity{
			ID: c.Cid, Account: account, Name: c.Name, Published: published, Subscribed: c.Subs,
			Identity: fmt.Sprintf("%q", []string{c.IP, account, c.AuthorizedUser, c.Name, c.Lang, c.Version}),
		})
	}
	return clients, nil
}

// AdviseClientToLeave sends one client the notice of lame duck mode. The connection stays open.
func (h *Hub) AdviseClientToLeave(id uint64) {
	_ = h.srv.LDMClientByID(id) // fails for a client that has left or takes no notices
}

// DisconnectClient closes a connection without an error message, so that its client reconnects.
func (h *Hub) DisconnectClient(id uint64) {
	_ = h.srv.DisconnectClientByID(id) // fails for a client that has left
}

// recordPublishes returns the subjects in a connection's cache of permitted publishes. That cache is the only record of who
// published a message without a subscriber; a subscription of ours would suppress the "no responders" reply. The server
// fills it only if publishes are restricted, so an unrestricted connection gets an empty deny list, which denies nothing.
func recordPublishes(connection any) (subjects []string, err error) {
	client := fieldsOf(connection)
	mu := field[sync.RWMutex](client, "mu")
	pointer := client.of.FieldByName("perms")
	if client.err != nil || pointer.Kind() != reflect.Pointer {
		return nil, fmt.Errorf("%w: no permissions of a client", errLayout)
	}
	pointer = reflect.NewAt(pointer.Type(), pointer.Addr().UnsafePointer()).Elem()

	mu.Lock()
	defer mu.Unlock()
	if pointer.IsNil() {
		pointer.Set(reflect.New(pointer.Type().Elem()))
	}
	permissions := &fields{of: pointer.Elem()}
	allow := field[*server.Sublist](permissions, "pub", "allow")
	deny := field[*server.Sublist](permissions, "pub", "deny")
	cache := field[sync.Map](permissions, "pcache")
	if permissions.err != nil {
		return nil, permissions.err
	}
	if *allow == nil && *deny == nil {
		*deny = server.NewSublistNoCache()
	}
	for key, permitted := range cache.Range {
		if subject, ok := key.(string); ok && permitted == true {
			subjects = append(subjects, subject)
		}
	}
	return subjects, nil
}
