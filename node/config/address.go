package config

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// address is a normalized host:port: names in lower case, IP addresses in canonical form, localhost as 127.0.0.1.
type address struct {
	host string
	port int
}

// parseAddress parses host:port. An empty host means every interface, and port 0 an ephemeral port.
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

// String returns host:port.
func (a address) String() string { return net.JoinHostPort(a.host, strconv.Itoa(a.port)) }

// isUnspecified reports whether a means every interface, which other nodes cannot dial.
func (a address) isUnspecified() bool {
	ip, err := netip.ParseAddr(a.host)
	unspecified := err == nil && ip.IsUnspecified()
	return a.host == "" || unspecified
}

// isLoopback reports whether only this machine can dial a. Host names other than localhost are not resolved.
func (a address) isLoopback() bool {
	ip, err := netip.ParseAddr(a.host)
	return err == nil && ip.IsLoopback()
}

// conflictsWith reports whether a and b cannot both be listened on.
func (a address) conflictsWith(b address) bool {
	return a.port == b.port && a.port != 0 && (a.host == b.host || a.isUnspecified() || b.isUnspecified())
}

// normalizeAddress returns the normalized form of s, or s itself if it is not an address.
func normalizeAddress(s string) string {
	if a, err := parseAddress(s); err == nil {
		return a.String()
	}
	return s
}

// parseDialAddress parses the address of another node. If it cannot be dialed, the reason is added to v.
func parseDialAddress(v *problems, setting, s, port string) (address, bool) {
	a, err := parseAddress(s)
	switch {
	case err != nil:
		v.add(setting, err.Error(), "give host:port, such as 10.0.0.1:"+port)
	case a.isUnspecified():
		v.add(setting, s+" means every interface and cannot be dialed", "give the address of the node")
	case a.port == 0:
		v.add(setting, s+" has port 0 and cannot be dialed", "give the port of the node")
	default:
		return a, true
	}
	return a, false
}

// IsLoopback reports whether only this machine can dial the address host:port.
func IsLoopback(hostPort string) bool {
	a, _ := parseAddress(hostPort)
	return a.isLoopback()
}

// HasPort reports whether an address is host:port, with a port other than 0.
func HasPort(hostPort string) bool {
	a, err := parseAddress(hostPort)
	return err == nil && a.port != 0
}

// Default host and ports of the listeners.
const (
	loopbackHost      = "127.0.0.1"
	defaultClientPort = "4222"
	defaultRoutePort  = "6222"
	defaultRaftPort   = "7222"
	defaultGossipPort = "7223"
	defaultAdminPort  = "8222"
)

var hostNamePattern = regexp.MustCompile(`^([A-Za-z0-9_][A-Za-z0-9_-]*\.)*[0-9_-]*[A-Za-z][A-Za-z0-9_-]*\.?$`)

// expandShorthands applies Bind and Advertise to the listeners, and turns every address into host:port. Invalid values
// are left for Validate to report.
func (c *Config) expandShorthands() {
	c.Bind, c.Advertise = trimHost(c.Bind), trimHost(c.Advertise)
	c.MinAck, c.Profile = strings.ToLower(c.MinAck), strings.ToLower(c.Profile)
	host := loopbackHost
	if validHost(c.Bind) {
		host = c.Bind
	}
	clientHost := host
	if validHost(c.clientHost()) {
		clientHost = c.clientHost()
	}
	c.Listen = expandAddress(c.Listen, clientHost, defaultClientPort, "nats")
	if c.Listen == "" && c.NATSConfig == "" && c.clientHost() != "" { // otherwise the hub reads the file first
		c.Listen = net.JoinHostPort(clientHost, defaultClientPort)
	}
	c.AdminListen = c.expandAdminListen()
	for _, l := range []struct {
		flag, port        string
		schemes           []string
		listen, advertise *string
	}{
		{"raft-listen", defaultRaftPort, nil, &c.RaftListen, &c.RaftAdvertise},
		{"serf-listen", defaultGossipPort, nil, &c.SerfListen, &c.SerfAdvertise},
		{"route-listen", defaultRoutePort, []string{"nats-route", "nats"}, &c.RouteListen, &c.RouteAdvertise},
	} {
		if *l.listen == net.JoinHostPort(loopbackHost, l.port) && !slices.Contains(c.ExplicitListeners, l.flag) {
			*l.listen = l.port
		}
		*l.listen = expandAddress(*l.listen, host, l.port, l.schemes...)
		a, err := parseAddress(*l.listen)
		if err != nil {
			continue
		}
		if *l.advertise == "" && c.advertiseApplies(a) {
			*l.advertise = c.Advertise
		}
		*l.advertise = expandAddress(*l.advertise, cmp.Or(c.Advertise, a.host), strconv.Itoa(a.port), l.schemes...)
	}
	c.Join, c.Peers = slices.Clone(c.Join), slices.Clone(c.Peers)
	for i, seed := range c.Join {
		c.Join[i] = expandAddress(seed, "", defaultGossipPort)
	}
	for i, peer := range c.Peers {
		if id, addr, ok := strings.Cut(peer, "="); ok {
			c.Peers[i] = strings.TrimSpace(id) + "=" + expandAddress(addr, "", defaultRaftPort)
		}
	}
}

// expandAddress removes tcp:// or one of schemes, adds port to a bare host, and adds host, if any, to a bare port.
func expandAddress(value, host, port string, schemes ...string) string {
	value = strings.TrimSpace(value)
	if scheme, rest, _ := strings.Cut(value, "://"); strings.TrimSuffix(rest, "/") != "" {
		scheme = strings.ToLower(scheme)
		if scheme == "tcp" || slices.Contains(schemes, scheme) {
			value = strings.TrimSuffix(rest, "/")
		}
	}
	if _, err := strconv.ParseUint(value, 10, 64); err == nil && host != "" {
		return net.JoinHostPort(host, value)
	}
	if bare := trimHost(value); validHost(bare) {
		return net.JoinHostPort(bare, port)
	}
	return value
}

// trimHost removes blanks and the brackets of an IPv6 address.
func trimHost(host string) string {
	host = strings.TrimSpace(host)
	if strings.HasPrefix(host, "[") && strings.HasSuffix(host, "]") {
		return host[1 : len(host)-1]
	}
	return host
}

// validHost reports whether host is an IP address or a DNS name, without a port.
func validHost(host string) bool {
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.Zone() == "" // gossip cannot carry a zone
	}
	return len(host) <= 254 && hostNamePattern.MatchString(host)
}

// hostAddress returns a host as an address without a port.
func hostAddress(host string) address {
	a, _ := parseAddress(net.JoinHostPort(host, "0"))
	return a
}

// advertiseApplies reports whether Advertise applies to a listener. One on loopback cannot be reached at another host.
func (c *Config) advertiseApplies(listen address) bool {
	advertised := hostAddress(c.Advertise)
	return validHost(c.Advertise) && !advertised.isUnspecified() && listen.port != 0 &&
		(!listen.isLoopback() || advertised.isLoopback())
}

// checkHosts validates Bind and Advertise.
func (c *Config) checkHosts(v *problems) {
	for _, s := range []struct{ setting, host, ports string }{
		{"--bind", c.Bind, "--listen, --raft-listen, --serf-listen and --route-listen"},
		{"--advertise", c.Advertise, "--raft-advertise, --serf-advertise and --route-advertise"},
	} {
		if s.host != "" && !validHost(s.host) {
			v.add(s.setting, fmt.Sprintf("%q is not an IP address or a host name", s.host),
				"give one without a port; ports are set with "+s.ports)
		}
	}
	if validHost(c.Advertise) && hostAddress(c.Advertise).isUnspecified() {
		v.add("--advertise", c.Advertise+" means every interface and cannot be dialed",
			"give the address at which other nodes and clients reach this node")
	}
}

// secretConfigured reports whether a cluster secret was given, valid or not.
func (c *Config) secretConfigured() bool { return c.ClusterSecretFile != "" || c.ClusterSecret != "" }

// AdminAddr is the admin address that other nodes list for this one.
func (s *Settings) AdminAddr() string {
	a, err := parseAddress(s.AdminListen)
	if err != nil || a.isLoopback() {
		return s.AdminListen
	}
	host := s.Advertise
	if host == "" && a.isUnspecified() {
		raft, _ := s.advertisedRaftAddr()
		host, _, _ = net.SplitHostPort(raft)
	}
	return net.JoinHostPort(cmp.Or(host, a.host), strconv.Itoa(a.port))
}
