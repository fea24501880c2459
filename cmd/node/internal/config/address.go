package config

import (
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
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

// IsLoopback reports whether only this machine can dial the address host:port.
func IsLoopback(hostPort string) bool {
	a, _ := parseAddress(hostPort)
	return a.loopback()
}

// HasPort reports whether an address is host:port, with a port other than 0.
func HasPort(hostPort string) bool {
	a, err := parseAddress(hostPort)
	return err == nil && a.port != 0
}
