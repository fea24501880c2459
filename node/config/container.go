package config

import (
	"cmp"
	"net"
	"slices"
)

// A published port does not reach a container's loopback interface, so Config.Container changes the default hosts.
const everyInterface = "0.0.0.0"

// clientHost returns the default host of the client listener, or "" for loopback.
func (c *Config) clientHost() string {
	if c.Container {
		return cmp.Or(c.Bind, everyInterface)
	}
	return c.Bind
}

// expandAdminListen returns AdminListen as host:port. Without a token its default host is always loopback.
func (c *Config) expandAdminListen() string {
	value, host := c.AdminListen, loopbackHost
	if c.Container && HasAdminToken(c) {
		host = everyInterface
		if value == net.JoinHostPort(loopbackHost, defaultAdminPort) &&
			!slices.Contains(c.ExplicitListeners, "admin-listen") {
			value = defaultAdminPort
		}
	}
	return expandAddress(value, host, defaultAdminPort, "http")
}

// containerNodeID returns the default ID of a single node in a container, whose host name is random, and otherwise "".
func (c *Config) containerNodeID() string {
	if c.Container && !c.secretConfigured() && len(c.Join)+len(c.Peers) == 0 && c.BootstrapExpect < 2 {
		return "n1"
	}
	return ""
}
