package hub

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"go.uber.org/zap"
)

// placeholderAccount is registered so that the server never has only $G and the system account: in that
// state, with routes, nats-server imports the JetStream API of its system account into $G.
const placeholderAccount = "HOLDFAST_PLACEHOLDER"

// readyPoll is how long one look at the server's readiness may take; nats-server polls every 25 ms.
const readyPoll = 26 * time.Millisecond

// Hub is a running embedded nats-server. Its methods may be called from any goroutine.
type Hub struct {
	plan *plan // as at start; a reload keeps its accounts and logins
	log  *zap.Logger
	out  *logger
	srv  *server.Server
	opts *server.Options // as at start, with the ports nats-server chose; read only

	live   atomic.Pointer[server.Options] // as of the last reload; read only
	quotas atomic.Pointer[Quotas]         // likewise
	// imports are Account.Imports by account, as of the last reload.
	imports atomic.Pointer[map[string][]string]
	gate    *gate

	certificates atomic.Pointer[certificates] // as of the last reload

	reloading sync.RWMutex // see KeepExempt
	own       ownConns
	room      room
	throttle  throttle
	listener  clientListener
	pauses    clientPauses
	turns     uploadTurns
	uplinks   uplinks

	ctx    context.Context //nolint:containedctx // the scope of the goroutines in wg; ended by Stop
	cancel context.CancelFunc
	wg     sync.WaitGroup
	pings  sync.WaitGroup // keepBusyRoutes, which runs with or without peers

	mu      sync.Mutex
	current *plan      // as of the last reload
	routes  []*url.URL // explicit routes in force
	peers   map[string]peer
	stopped bool
}

// Start starts the server and returns when it accepts connections. It fails if ctx ends or
// Config.StartTimeout passes first, with ErrConfig or with ErrStart; then nothing is left running. The
// caller owns the Hub and must call Stop; ctx does not end the server.
func Start(ctx context.Context, cfg Config) (*Hub, error) {
	p, urls, err := prepare(cfg)
	if err != nil {
		return nil, err
	}
	p.warn()
	h := &Hub{
		plan: p, log: cfg.Log, out: newLogger(cfg.Log, cfg.OnFatal), gate: newGate(),
		routes: urls, peers: map[string]peer{}, pauses: clientPauses{targets: map[pauseKey]*pauseTarget{}},
	}
	if !cfg.HoldClients {
		h.gate.open()
	}
	h.opts, err = p.options(urls)
	if err != nil {
		return nil, err
	}
	limits := h.prepareRoom(h.opts)
	h.srv, err = p.newServer(h.opts)
	if err != nil {
		return nil, fileError(cfg.ConfigFile, err)
	}
	h.live.Store(h.opts)
	h.useRoom(limits)
	h.uplinks.init(p)
	h.usePlan(p)
	h.ctx, h.cancel = context.WithCancel(context.WithoutCancel(ctx))
	if err := h.run(ctx); err != nil {
		h.abortStart()
		return nil, err
	}
	if p.hasUplinks() {
		h.wg.Go(h.watchUplinks)
	}
	if h.opts.Cluster.Port != 0 {
		h.pings.Go(h.keepBusyRoutes)
	}
	return h, nil
}

// prepare validates cfg and returns its plan and its first routes.
func prepare(cfg Config) (*plan, []*url.URL, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, nil, err
	}
	p, err := newPlan(cfg)
	if err != nil {
		return nil, nil, err
	}
	if len(cfg.Routes) > 0 && !p.routing {
		return nil, nil, fmt.Errorf("%w: %w", ErrConfig, ErrNoRoutes)
	}
	urls, err := parseRoutes(cfg.Routes)
	return p, urls, err
}

// run starts the server and waits until it is ready.
func (h *Hub) run(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, h.plan.cfg.StartTimeout)
	defer cancel()
	lg := h.out
	h.setLogLevel(h.opts)
	if _, err := h.srv.RegisterAccount(placeholderAccount); err != nil {
		return fmt.Errorf("%w: account %s: %w", ErrConfig, placeholderAccount, err)
	}
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("%w: %w", ErrStart, err)
	}
	if err := h.listenForClients(ctx); err != nil {
		return fmt.Errorf("%w: %w", ErrStart, err)
	}
	h.srv.Start()
	for {
		if err := lg.failed(); err != nil {
			return fmt.Errorf("%w: %w", ErrStart, err)
		}
		if h.srv.ReadyForConnections(readyPoll) {
			break
		}
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("%w: not ready: %w", ErrStart, err)
		}
	}
	if err := lg.setReady(); err != nil {
		return fmt.Errorf("%w: %w", ErrStart, err)
	}
	return nil
}

// Stop ends the server at once: clients are disconnected, listeners closed. It returns when that is done
// and may be called more than once.
func (h *Hub) Stop() {
	h.beginStop()
	h.srv.Shutdown()
	h.srv.WaitForShutdown()
}

// beginStop ends the hub's own background work.
func (h *Hub) beginStop() {
	h.cancel()
	h.gate.open()
	h.mu.Lock()
	h.stopped = true
	h.mu.Unlock()
	h.wg.Wait()
	h.pings.Wait()
}

// SetRoutes replaces the explicit routes, host:port or nats-route URLs; those of the configuration file
// stay. New ones are dialed at once and for ever, removed ones are closed if this side dialed them. Its own
// address among them does no harm. It is a no-op if nothing changes; see the package comment for the cost
// if something does.
func (h *Hub) SetRoutes(routes []string) error {
	urls, err := parseRoutes(routes)
	if err != nil {
		return err
	}
	<-h.gate.opened // a reload waits for held clients, and no connection is accepted while it waits
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.stopped:
		return ErrStopped
	case !h.plan.routing:
		return ErrNoRoutes
	case slices.Equal(hosts(h.routes), hosts(urls)):
		return nil
	}
	opts, err := h.current.options(urls)
	if err != nil {
		return err
	}
	if err := h.apply(opts); err != nil {
		return err
	}
	h.routes = urls
	return nil
}

// Accounts lists the accounts the hub serves, ordered by name; the system account is not among them.
func (h *Hub) Accounts() []Account { return slices.Clone(h.plan.accounts) }

// JetStream is what the configuration file said about JetStream.
func (h *Hub) JetStream() JetStream { return h.plan.file.js }

// Domain is the JetStream domain, or empty.
func (h *Hub) Domain() string { return h.plan.file.js.Domain }

// ServerName is the server's name: the node id, unless the configuration file or nats-server chose it.
func (h *Hub) ServerName() string { return h.srv.Name() }

// ServerID is the server's id; it is new at every start.
func (h *Hub) ServerID() string { return h.srv.ID() }

// MaxPayload is the largest message the server takes, header included, in bytes.
func (h *Hub) MaxPayload() int { return int(h.opts.MaxPayload) }

// MaxControlLine is the longest protocol line the server takes on a leafnode connection, in bytes.
func (h *Hub) MaxControlLine() int { return int(h.opts.MaxControlLine) * leafControlLineFactor }

// leafControlLineFactor is how much longer a protocol line of a leafnode may be than max_control_line.
const leafControlLineFactor = 16

// ClientAddr is the address clients connect to, with the port in use.
func (h *Hub) ClientAddr() string { return boundAddr(h.opts.Host, h.opts.Port).String() }

// ClientURL is the URL clients connect to, with the port in use. An unspecified address appears as loopback.
func (h *Hub) ClientURL() string {
	scheme := "nats"
	if h.opts.TLSConfig != nil {
		scheme = "tls"
	}
	return scheme + "://" + h.ClientAddr()
}

// RouteAddr is the address other nodes' routes connect to: the advertised one if there is one, else the
// listen address with the port in use. It is empty without a route listener.
func (h *Hub) RouteAddr() string {
	if !h.plan.routing {
		return ""
	}
	if h.opts.Cluster.Advertise != "" {
		return h.opts.Cluster.Advertise
	}
	a := h.srv.ClusterAddr()
	if a == nil {
		return ""
	}
	return boundAddr(h.opts.Cluster.Host, a.Port).String()
}

// NumClients is the number of connected clients, our own connections included.
func (h *Hub) NumClients() int { return h.srv.NumClients() }

// RouteNames lists the servers with an established route, ordered; see Config.NodeID.
func (h *Hub) RouteNames() ([]string, error) {
	rz, err := h.srv.Routez(nil)
	if err != nil {
		return nil, fmt.Errorf("hub: routes: %w", err)
	}
	var out []string
	for _, r := range rz.Routes {
		if id := h.plan.cfg.nodeID(r.RemoteName); r.RemoteName != introducerName && !slices.Contains(out, id) {
			out = append(out, id)
		}
	}
	slices.Sort(out)
	return out, nil
}

// boundAddr is how to dial a listener: an unspecified host is replaced by loopback.
func boundAddr(host string, port int) addr {
	if ip := net.ParseIP(host); host == "" || (ip != nil && ip.IsUnspecified()) {
		host = "127.0.0.1"
	}
	return addr{host: host, port: port}
}

// hosts returns the routes' URLs as text, to compare sets of routes.
func hosts(urls []*url.URL) []string {
	out := make([]string, 0, len(urls))
	for _, u := range urls {
		out = append(out, u.String())
	}
	slices.Sort(out)
	return out
}

func (h *Hub) leafAddr() string {
	a := boundAddr(h.opts.LeafNode.Host, h.opts.LeafNode.Port)
	return net.JoinHostPort(a.host, strconv.Itoa(a.port))
}
