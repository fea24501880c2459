package hub

import (
	"cmp"
	"net"
	"strconv"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
)

// defaultHost moves the client listener to Config.DefaultHost unless Config or the file names a host.
func (p *plan) defaultHost() {
	if p.cfg.DefaultHost != "" && p.cfg.Listen == "" && p.file.opts.Host == "" {
		p.listen.host = p.cfg.DefaultHost
	}
}

// advertise sets the address that the servers of the cluster tell clients for this one.
func (p *plan) advertise(o *server.Options) {
	host := p.cfg.AdvertiseHost
	if host != "" && o.ClientAdvertise == "" && (isLoopback(host) || !isLoopback(p.listen.host)) {
		o.ClientAdvertise = addr{host: host}.String() // port 0 means the listener's port
	}
}

// AdvertisedClientAddr is the address at which clients on other hosts reach this server: the advertised one if
// there is one, else ClientAddr.
func (h *Hub) AdvertisedClientAddr() string {
	if h.opts.ClientAdvertise == "" {
		return h.ClientAddr()
	}
	host, portText, err := net.SplitHostPort(h.opts.ClientAdvertise)
	if err != nil { // client_advertise may leave the port out
		host = strings.Trim(h.opts.ClientAdvertise, "[]")
	}
	port, _ := strconv.Atoi(portText)
	return addr{host: host, port: cmp.Or(max(port, 0), h.opts.Port)}.String()
}
