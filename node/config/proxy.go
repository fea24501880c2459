package config

import (
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
)

var headerName = regexp.MustCompile(`^[\w-]*$`)

// parseNetwork parses an IP address or a CIDR range.
func parseNetwork(text string) (netip.Prefix, error) {
	text = strings.TrimSpace(text)
	if ip, err := netip.ParseAddr(text); err == nil {
		return ip.Unmap().Prefix(ip.Unmap().BitLen())
	}
	return netip.ParsePrefix(text)
}

// IsAdminProxy reports whether AdminProxy includes the peer of a connection, given as host:port.
func (s *Settings) IsAdminProxy(peer string) bool {
	addr, err := netip.ParseAddrPort(peer)
	return err == nil && slices.ContainsFunc(s.AdminProxy, func(text string) bool {
		network, err := parseNetwork(text)
		return err == nil && network.Contains(addr.Addr().Unmap().WithZone(""))
	})
}

func (c *Config) checkConsoleAccess(v *problems) {
	for _, text := range c.AdminProxy {
		if _, err := parseNetwork(text); err != nil {
			v.add("--admin-proxy", fmt.Sprintf("%q is not an IP address", text),
				"give the address from which the proxy connects, or a range such as 10.1.2.0/24")
		}
	}
	if len(c.AdminProxy) > 0 && !HasAdminToken(c) {
		v.add("--admin-proxy", "is set without "+TokenFlag, "give both, and let the proxy send the token")
	}
	if c.AdminUserHeader != "" && len(c.AdminProxy) == 0 {
		v.add("--admin-user-header", "is set without --admin-proxy", "give the address of the proxy that sets it")
	}
	if !headerName.MatchString(c.AdminUserHeader) || strings.EqualFold(c.AdminUserHeader, "Authorization") {
		v.add("--admin-user-header", fmt.Sprintf("is %q", c.AdminUserHeader), "give a name such as X-Forwarded-Email")
	}
}
