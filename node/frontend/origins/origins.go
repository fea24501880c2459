package origins

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/maphash"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/hub"
	"github.com/holdfast-mq/holdfast/node/cluster"
)

// remembered is the least number of requests whose origins a node keeps.
const remembered = 2048

// searchDelay lets a node finish closing a connection. Until then, the connection is listed as neither open nor closed.
const searchDelay = 250 * time.Millisecond

// maxSearches bounds the searches that a node has under way, because every request from another NATS server causes one.
// Beyond it, an origin stays unknown.
const maxSearches = 8

// consoleInboxes begins the reply subjects of a node's own requests; see ingress.Server.Request.
const consoleInboxes = "$JSC.HOLDFAST."

type origin struct {
	Address string `json:"address,omitempty"`
	User    string `json:"user,omitempty"`
	Name    string `json:"name,omitempty"`
	Node    string `json:"node"`
}

// Finder implements ports.Origins.
type Finder struct {
	node      string
	view      *cluster.View
	hub       *hub.Hub
	receivers *hub.Receivers
	seed      maphash.Seed
	searches  chan struct{} // has one element per search

	mu            sync.Mutex
	recent, older map[uint64]*origin // by the hash of requestKey
}

// Start returns the Finder of a node, which also replies to the other nodes.
func Start(node string, view *cluster.View, h *hub.Hub, receivers *hub.Receivers) *Finder {
	f := &Finder{
		node: node, view: view, hub: h, receivers: receivers,
		seed: maphash.MakeSeed(), searches: make(chan struct{}, maxSearches),
	}
	f.serve(cluster.CallOrigin, f.findNoted)
	f.serve(cluster.CallOriginSearch, f.search)
	return f
}

func (f *Finder) serve(kind uint8, find func(key string) *origin) {
	f.view.Host.Transport().Handle(kind, func(_ context.Context, _ string, _ uint32, key []byte) ([]byte, error) {
		return json.Marshal(find(string(key)))
	})
}

func requestKey(account, inbox string) string { return account + " " + inbox }

func clip(text string) string { return fmt.Sprintf("%.128s", text) }

// lookUp returns the origin that a method of hub.Receivers finds, or nil.
func (f *Finder) lookUp(client func(account, inbox string) (address, user, name string), account, inbox string) *origin {
	address, user, name := client(account, inbox)
	if address == "" && name == "" {
		return nil
	}
	if address == "" && strings.HasPrefix(inbox, consoleInboxes) {
		return &origin{Name: "admin listener", Node: f.node}
	}
	return &origin{Address: address, User: clip(user), Name: clip(name), Node: f.node}
}

// Note remembers the connection that waits for a reply, if that belongs to this node.
func (f *Finder) Note(account, inbox string) {
	o := f.lookUp(f.receivers.Client, account, inbox)
	if o == nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.recent == nil || len(f.recent) >= remembered {
		f.older = f.recent
		f.recent = map[uint64]*origin{}
	}
	f.recent[maphash.String(f.seed, requestKey(account, inbox))] = o
}

func (f *Finder) findNoted(key string) *origin {
	hash := maphash.String(f.seed, key)
	f.mu.Lock()
	defer f.mu.Unlock()
	if o := f.recent[hash]; o != nil {
		return o
	}
	return f.older[hash]
}

// search finds a client whose request this node has noted late, or not before the client left.
func (f *Finder) search(key string) *origin {
	if o := f.findNoted(key); o != nil {
		return o
	}
	account, inbox, _ := strings.Cut(key, " ")
	if o := f.lookUp(f.receivers.Client, account, inbox); o != nil {
		return o
	}
	return f.lookUp(f.receivers.ClosedClient, account, inbox)
}

// Describe returns the log fields of a request's origin.
func (f *Finder) Describe(ctx context.Context, account, inbox string) (fields []zap.Field) {
	key := requestKey(account, inbox)
	o := f.ask(ctx, cluster.CallOrigin, f.findNoted, key)
	if o == nil && inbox != "" {
		o = f.searchAllNodes(ctx, key)
	}
	if o == nil {
		prefix, _, _ := strings.Cut(inbox, ".")
		return []zap.Field{zap.String("client", "unknown"), zap.String("claimed_inbox", clip(prefix))}
	}
	for _, field := range [][2]string{
		{"client", o.Address}, {"client_node", o.Node}, {"claimed_user", o.User}, {"claimed_name", o.Name},
	} {
		if field[1] != "" {
			fields = append(fields, zap.String(field[0], field[1]))
		}
	}
	return fields
}

// searchAllNodes returns the origin that any node's search finds, or nil.
func (f *Finder) searchAllNodes(ctx context.Context, key string) *origin {
	select {
	case f.searches <- struct{}{}:
		defer func() { <-f.searches }()
	default:
		return nil
	}
	select {
	case <-time.After(searchDelay):
	case <-ctx.Done():
	}
	return f.ask(ctx, cluster.CallOriginSearch, f.search, key)
}

// ask returns the origin that this node finds, or else the first that another node reports, or nil.
func (f *Finder) ask(ctx context.Context, kind uint8, findLocally func(key string) *origin, key string) *origin {
	if o := findLocally(key); o != nil {
		return o
	}
	peers, _ := f.hub.RouteNames() // without routes, no other node has had the client
	replies := make(chan *origin, len(peers))
	var calls sync.WaitGroup
	defer calls.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, peer := range peers {
		calls.Go(func() {
			var o *origin
			if reply, err := f.view.Ask(ctx, peer, kind, []byte(key)); err == nil {
				_ = json.Unmarshal(reply, &o) // an unreadable reply names nobody
			}
			replies <- o
		})
	}
	for range peers {
		if o := <-replies; o != nil {
			return o
		}
	}
	return nil
}
