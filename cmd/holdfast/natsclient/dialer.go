package natsclient

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	// firstTimeout bounds each try in the first round of a reconnect, so that a frozen node does not hold up the others.
	// Each further round allows a second more, up to the command's timeout.
	firstTimeout = 2 * time.Second
	// tryPause precedes each try, and up to as much again is added at random.
	tryPause = 25 * time.Millisecond
)

// A dialer opens the sockets of one connection, chooses the server of each reconnect, and remembers why tries have failed.
type dialer struct {
	config *Dial
	// refresh updates the connection's options before each reconnect.
	refresh nats.Option

	mu         sync.Mutex
	nc         *nats.Conn // nil during the first connect
	socket     *socket
	departures departures
	order      serverOrder
	tryTimeout time.Duration
	failures   map[string]string // of this outage, by address
}

func newDialer(config *Dial, refresh nats.Option) *dialer {
	return &dialer{config: config, refresh: refresh, tryTimeout: config.Timeout, failures: map[string]string{}}
}

// setConnection takes the connection once it is open.
func (d *dialer) setConnection(nc *nats.Conn) {
	d.rememberServers(nc)
	all, announced := nc.Servers(), nc.DiscoveredServers()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.nc = nc
	d.departures.usualTLS = nc.Opts.TLSConfig
	for _, url := range all {
		if _, host, _ := strings.Cut(url, "://"); !slices.Contains(announced, url) {
			d.order.configured = append(d.order.configured, host)
		}
	}
}

// nextServer is the nats.ReconnectToServerHandler. nats.go holds the connection's lock during the call.
func (d *dialer) nextServer(pool []nats.Server, _ nats.ServerInfo) (*nats.Server, time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.nc == nil {
		return nil, 0
	}
	last := findServer(pool, d.order.last)
	wasConnected := last != nil && last.Reconnects == 0
	if wasConnected {
		d.order.restart()
		clear(d.failures)
	} else {
		// A failed handshake reaches no callback. Its error can be read while nats.go pauses before the next try.
		nc, host := d.nc, d.order.last
		go func() { d.noteFailure(host, nc.LastError()) }()
	}
	if err := d.refresh(&d.nc.Opts); err != nil {
		go d.noteFailure(d.config.Prefix+"nkey", err)
	}
	pause := tryPause + rand.N(tryPause) //nolint:gosec // jitter
	d.nc.Opts.TLSConfig = d.departures.usualTLS
	sentAway := wasConnected && errors.Is(d.socket.closeCause(), errSentAway)
	if sentAway && d.departures.planDetour(pool, d.order.configured[0], &d.nc.Opts) {
		d.tryTimeout = min(d.config.Timeout, firstTimeout)
		return last, pause
	}
	server, round, first := d.order.nextServer(pool)
	if first && round > 0 {
		pause += d.nc.Opts.ReconnectWait
	}
	d.tryTimeout = min(d.config.Timeout, firstTimeout+time.Duration(round)*time.Second)
	if !slices.Contains(d.order.configured, server.URL.Host) {
		d.tryTimeout = min(d.config.Timeout, firstTimeout) // it may never have been reachable
	}
	return server, pause
}

// Dial implements nats.CustomDialer.
func (d *dialer) Dial(network, address string) (net.Conn, error) {
	d.mu.Lock()
	timeout, previous := d.tryTimeout, d.socket
	d.order.last = address
	address = cmp.Or(d.departures.detour, address)
	d.departures.detour = ""
	d.mu.Unlock()
	if previous != nil {
		_ = previous.Close() // nats.go leaves it open after a failed handshake
	}
	conn, err := d.dialAny(network, address, timeout)
	if err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.socket = newSocket(conn, timeout, d.config.Uploading)
	return d.socket, nil
}

// dialAny tries the addresses of a host in random order. They share the timeout.
func (d *dialer) dialAny(network, address string, timeout time.Duration) (conn net.Conn, err error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	ctx := context.Background() //nolint:forbidigo // nats.go passes none
	ips := []string{""}         // this host
	if host != "" {
		ips, err = net.DefaultResolver.LookupHost(ctx, host)
		d.noteFailure(address, err)
	}
	for _, i := range rand.Perm(len(ips)) { //nolint:gosec // spreads the load
		target, tcp := net.JoinHostPort(ips[i], port), net.Dialer{Timeout: timeout / time.Duration(len(ips))}
		conn, err = tcp.DialContext(ctx, network, target)
		if err == nil {
			break
		}
		d.noteFailure(target, err)
	}
	return conn, err
}

// noteFailure records an error unless it is nil, and reports it if it is new in this outage.
func (d *dialer) noteFailure(address string, err error) {
	if err == nil {
		return
	}
	cause := err.Error() // without the local port, which differs in each try
	if lookup, ok := errors.AsType[*net.DNSError](err); ok && !lookup.IsNotFound {
		cause = "the DNS lookup failed"
	} else if op, ok := errors.AsType[*net.OpError](err); ok {
		cause = op.Err.Error()
	}
	d.mu.Lock()
	report := d.failures[address] != cause && d.nc != nil && d.config.OnFailure != nil
	d.failures[address] = cause
	d.mu.Unlock()
	if report {
		d.config.OnFailure(d.describeFailures())
	}
}

// describeFailures lists the last error of each address.
func (d *dialer) describeFailures() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	texts := slices.Sorted(maps.Keys(d.failures))
	for i, address := range texts {
		texts[i] += ": " + d.failures[address]
	}
	return strings.Join(texts, ", ")
}

// A serverOrder tries servers in rounds. A round has every configured server, and then one of those that the cluster has
// announced, because these may all be unreachable, as behind a load balancer. The lost server is the last of its kind.
type serverOrder struct {
	configured []string // as HOST:PORT
	last, lost string   // the server of the latest try, and of the latest connection
	rounds     int
	todo       []string // the rest of the round
	announced  []string // those that later rounds try
}

func (o *serverOrder) restart() { *o = serverOrder{configured: o.configured, lost: o.last} }

// nextServer returns a server of a pool that is not empty, its round from 0, and whether it begins that round.
func (o *serverOrder) nextServer(pool []nats.Server) (server *nats.Server, round int, first bool) {
	for server == nil {
		if len(o.todo) == 0 {
			o.planRound(pool)
			first = true
		}
		server, o.todo = findServer(pool, o.todo[0]), o.todo[1:]
	}
	return server, o.rounds - 1, first
}

func (o *serverOrder) planRound(pool []nats.Server) {
	refill := len(o.announced) == 0
	start := slices.IndexFunc(pool, func(s nats.Server) bool { return s.URL.Host == o.lost }) + 1
	for _, server := range slices.Concat(pool[start:], pool[:start]) {
		if host := server.URL.Host; slices.Contains(o.configured, host) {
			o.todo = append(o.todo, host)
		} else if refill {
			o.announced = append(o.announced, host)
		}
	}
	o.rounds++
	if len(o.announced) > 0 {
		o.todo, o.announced = append(o.todo, o.announced[0]), o.announced[1:]
	}
}

func findServer(pool []nats.Server, host string) *nats.Server {
	for i := range pool {
		if pool[i].URL.Host == host {
			return &pool[i]
		}
	}
	return nil
}
