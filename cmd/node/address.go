package node

import (
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/hub"
)

// address is host:port in one spelling: lower case, addresses as numbers, localhost as 127.0.0.1.
type address struct {
	host string
	port int
}

// parseAddress reads host:port. An empty host means every interface; port 0 an ephemeral one.
func parseAddress(s string) (address, error) {
	host, text, err := net.SplitHostPort(s)
	if err != nil || strings.Contains(s, "://") {
		return address{}, fmt.Errorf("%q is not host:port", s)
	}
	port, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return address{}, fmt.Errorf("%q has no port from 0 to 65535", s)
	}
	a := address{host: strings.ToLower(host), port: int(port)}
	if ip, err := netip.ParseAddr(host); err == nil {
		a.host = ip.Unmap().String()
	} else if host != "" && !validHost(host) {
		return address{}, fmt.Errorf("%q is not an IP address or a host name", host)
	}
	if a.host == "localhost" {
		a.host = "127.0.0.1"
	}
	return a, nil
}

// String is host:port.
func (a address) String() string { return net.JoinHostPort(a.host, strconv.Itoa(a.port)) }

// unspecified: every interface, which is nothing others could dial.
func (a address) unspecified() bool {
	ip, err := netip.ParseAddr(a.host)
	return a.host == "" || err == nil && ip.IsUnspecified()
}

// loopback: only this machine can dial it. A name other than localhost may mean anything.
func (a address) loopback() bool {
	ip, err := netip.ParseAddr(a.host)
	return err == nil && ip.IsLoopback()
}

// clash: both cannot be listened on.
func (a address) clash(b address) bool {
	return a.port == b.port && a.port != 0 && (a.host == b.host || a.unspecified() || b.unspecified())
}

// canonical returns an address in one spelling; what is none, as it is.
func canonical(s string) string {
	if a, err := parseAddress(s); err == nil {
		return a.String()
	}
	return s
}

// dialable reads the address of another node, and says what is wrong with it.
func dialable(v *verdict, setting, s, port string) (address, bool) {
	a, err := parseAddress(s)
	switch {
	case err != nil:
		v.add(setting, err.Error(), "give host:port, such as 10.0.0.1:"+port)
	case a.unspecified():
		v.add(setting, s+" means every interface and cannot be dialed", "give the address of the node")
	case a.port == 0:
		v.add(setting, s+" has port 0 and cannot be dialed", "give the port of the node")
	default:
		return a, true
	}
	return a, false
}

// listener is an address that the node listens on.
type listener struct {
	setting   string
	key       string // in the nats-server file, if the address comes from there
	value     string
	advertise string // setting of the address that others dial; empty: nobody is told one
	dialed    string // its value
	udp       bool   // beside TCP
	port      string // the default port
	bound     bool   // the host is that of --bind
}

// name returns the flag or the key that sets the address.
func (l *listener) name() string {
	if l.key != "" {
		return strconv.Quote(l.key)
	}
	return l.setting
}

// listeners returns what the node listens on; client and admin first, where it is
// open to others, then the three ports between nodes.
func (c *Config) listeners() []listener {
	plane := func(name, value, dialed, port string) listener {
		return listener{
			setting: "--" + name + "-listen", value: value,
			advertise: "--" + name + "-advertise", dialed: dialed, port: port,
		}
	}
	out := []listener{plane("raft", c.RaftListen, c.RaftAdvertise, defaultRaftPort)}
	if len(c.Peers) == 0 && c.SerfListen != "" {
		serf := plane("serf", c.SerfListen, c.SerfAdvertise, defaultGossipPort)
		serf.udp = true
		out = append(out, serf)
	}
	if c.RouteListen != "" {
		out = append(out, plane("route", c.RouteListen, c.RouteAdvertise, defaultRoutePort))
	}
	client := c.Listen
	if client == "" && c.NATSConfig == "" {
		client = hub.DefaultListen
	}
	if client != "" {
		out = append(out, listener{setting: "--listen", value: client, port: defaultClientPort})
	}
	for i := range out {
		host, _, _ := net.SplitHostPort(out[i].value)
		out[i].bound = c.Bind != "" && host == c.Bind
	}
	if c.AdminListen != "" {
		out = append(out, listener{setting: "--admin-listen", value: c.AdminListen, port: defaultAdminPort})
	}
	return out
}

// checkListeners judges every address that is listened on, and what is advertised of it.
func (c *Config) checkListeners(v *verdict) {
	var taken []listener
	for _, l := range c.listeners() {
		a, err := parseAddress(l.value)
		if err != nil {
			v.add(l.setting, err.Error(), "give host:port, such as 127.0.0.1:"+l.port)
			continue
		}
		for _, t := range taken {
			if b, _ := parseAddress(t.value); a.clash(b) {
				v.add(l.setting, fmt.Sprintf("%s is taken by %s %s", l.value, t.setting, t.value),
					"give each its own port")
			}
		}
		taken = append(taken, l)
		if l.advertise != "" {
			c.checkPlane(v, l, a)
		}
		if l.setting == "--admin-listen" && !a.loopback() && c.AdminTokenFile == "" {
			v.add(l.setting, l.value+" can be reached from the network, and anybody could remove nodes there",
				"give --admin-token-file, or a loopback address such as 127.0.0.1:8222")
		}
	}
}

// checkPlane validates a listener that other nodes connect to.
func (c *Config) checkPlane(v *verdict, l listener, a address) {
	setting, value, advertise := l.setting, l.value, l.advertise
	if l.bound {
		setting, value, advertise = "--bind", c.Bind, "--advertise"
	}
	if !a.loopback() && !c.secretConfigured() {
		v.add(setting, value+" can be reached from the network, and there is no cluster secret",
			"make one with `holdfast secret new` and give it to every node with --cluster-secret-file, "+
				"or use a loopback address (a single node needs only --listen to serve remote clients)")
	}
	switch {
	case l.dialed != "":
		dialable(v, l.advertise, l.dialed, l.port)
	case c.Advertise != "" && (!validHost(c.Advertise) || hostAddress(c.Advertise).unspecified()):
		// checkHosts reports it.
	case c.Advertise != "" && a.port == 0:
		v.add(l.setting, l.value+" has no fixed port for --advertise to announce", "give a port other than 0")
	case c.Advertise != "":
		v.add("--advertise", c.Advertise+" cannot reach a node that listens for other nodes on loopback",
			"add --bind with an address of this machine, or 0.0.0.0")
	case a.unspecified():
		v.add(setting, value+" means every interface, which other nodes cannot dial",
			"give "+advertise+" with the address at which they reach this node")
	}
}
