package natsclient

import (
	"cmp"
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	// leaveDelay is how long a command stays after the notice of lame duck mode. A node that is shutting down sends its last
	// replies and closes the connection sooner.
	leaveDelay = time.Second
	// After quickLeaves notices in a row, a command stays for slowLeaveDelay. Without a quorum, every node sends it away.
	quickLeaves, slowLeaveDelay = 8, 10 * time.Second
)

var errSentAway = errors.New("the server is cut off from its cluster, or about to stop")

// departures is the state for leaving nodes that are cut off. The dialer's mutex guards it.
type departures struct {
	announced  []string // as HOST:PORT, from when the cluster last announced a new server
	notices    int      // in a row
	lastNotice time.Time
	detour     string      // if set, the next try dials this address in place of its own
	usualTLS   *tls.Config // for tries without a detour
}

// rememberServers is the handler for discovered servers.
func (d *dialer) rememberServers(nc *nats.Conn) {
	urls := nc.DiscoveredServers()
	for i := range urls {
		_, urls[i], _ = strings.Cut(urls[i], "://")
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.departures.announced = urls
}

// leaveServer is the handler for lame duck mode.
func (d *dialer) leaveServer(*nats.Conn) {
	d.mu.Lock()
	defer d.mu.Unlock()
	socket, delay := d.socket, d.departures.countNotice()
	time.AfterFunc(delay, func() { socket.closeWithCause(errSentAway) })
}

// countNotice returns how long to stay after a notice.
func (p *departures) countNotice() time.Duration {
	if time.Since(p.lastNotice) > 3*slowLeaveDelay {
		p.notices = 0
	}
	p.notices++
	p.lastNotice = time.Now()
	if p.notices > quickLeaves {
		return slowLeaveDelay
	}
	return leaveDelay
}

// planDetour directs the next try to a server that is no longer in the pool, and reports whether there is one. A node that
// is cut off withdraws the servers on the other side of the partition, and nats.go then forgets them.
func (p *departures) planDetour(pool []nats.Server, configured string, options *nats.Options) bool {
	withdrawn := slices.DeleteFunc(slices.Clone(p.announced), func(host string) bool {
		return findServer(pool, host) != nil
	})
	if len(withdrawn) == 0 {
		return false
	}
	p.detour = withdrawn[p.notices%len(withdrawn)]
	// As in nats.go, a server that is known only by its IP address must have the certificate of the configured host name.
	name, _, _ := net.SplitHostPort(p.detour)
	if origin, _, _ := net.SplitHostPort(configured); net.ParseIP(name) != nil && net.ParseIP(origin) == nil {
		name = origin
	}
	options.TLSConfig = cmp.Or(p.usualTLS.Clone(), &tls.Config{MinVersion: tls.VersionTLS12})
	options.TLSConfig.ServerName = name
	return true
}
