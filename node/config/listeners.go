package config

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"syscall"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/hub"
	"github.com/holdfast-mq/holdfast/node/host/task"
)

// listener is an address that the node listens on.
type listener struct {
	setting   string
	key       string // in the nats-server file, if the address comes from there
	value     string
	advertise string // the flag of the advertised address, if the listener has one
	dialed    string // the value of that flag
	udp       bool   // in addition to TCP
	port      string // the default port
	bound     bool   // the host is that of --bind
}

// settingName returns the flag or the key that sets the address.
func (l *listener) settingName() string {
	if l.key != "" {
		return strconv.Quote(l.key)
	}
	return l.setting
}

// enabledListeners returns the node's listeners: Raft, gossip, routes, clients and admin, as far as they are enabled.
func (c *Config) enabledListeners() []listener {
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

// checkListeners validates every listen address and its advertised address.
func (c *Config) checkListeners(v *problems) {
	var taken []listener
	for _, l := range c.enabledListeners() {
		a, err := parseAddress(l.value)
		if err != nil {
			v.add(l.setting, err.Error(), "give host:port, such as 127.0.0.1:"+l.port)
			continue
		}
		for _, t := range taken {
			if b, _ := parseAddress(t.value); a.conflictsWith(b) {
				v.add(l.setting, fmt.Sprintf("%s is taken by %s %s", l.value, t.setting, t.value),
					"give each its own port")
			}
		}
		taken = append(taken, l)
		if l.advertise != "" {
			c.checkPlane(v, l, a)
		}
		if l.setting == "--admin-listen" && !a.isLoopback() && !HasAdminToken(c) {
			v.add(l.setting, l.value+" can be reached from the network, and anybody could remove nodes there",
				"give --admin-token-file, or a loopback address such as 127.0.0.1:8222")
		}
	}
}

// checkPlane validates a listener that other nodes connect to.
func (c *Config) checkPlane(v *problems, l listener, a address) {
	setting := l.setting
	value := l.value
	advertise := l.advertise
	if l.bound {
		setting = "--bind"
		value = c.Bind
		advertise = "--advertise"
	}
	if !a.isLoopback() && !c.secretConfigured() {
		v.add(setting, value+" can be reached from the network, and there is no cluster secret",
			"make one with `holdfast secret new` and give it to every node with --cluster-secret-file, "+
				"or use a loopback address (a single node needs only --listen to serve remote clients)")
	}
	switch {
	case l.dialed != "":
		parseDialAddress(v, l.advertise, l.dialed, l.port)
	case c.Advertise != "" && (!validHost(c.Advertise) || hostAddress(c.Advertise).isUnspecified()):
		// checkHosts reports it.
	case c.Advertise != "" && a.port == 0:
		v.add(l.setting, l.value+" has no fixed port for --advertise to announce", "give a port other than 0")
	case c.Advertise != "":
		v.add("--advertise", c.Advertise+" cannot reach a node that listens for other nodes on loopback",
			"add --bind with an address of this machine, or 0.0.0.0")
	case a.isUnspecified():
		v.add(setting, value+" means every interface, which other nodes cannot dial",
			"give "+advertise+" with the address at which they reach this node")
	}
}

// listenRetry is the pause between two attempts to listen.
const listenRetry = 50 * time.Millisecond

// AwaitListeners returns once every address can be listened on, or an error if one is still in use when ctx ends.
func (s *Settings) AwaitListeners(ctx context.Context) (err error) {
	for _, l := range slices.Concat(s.enabledListeners(), s.fileListeners) {
		task.Every(ctx, listenRetry, func() bool {
			err = l.tryListen(context.WithoutCancel(ctx)) // at least once, even if ctx has ended
			return errors.Is(err, syscall.EADDRINUSE)
		})
		if err != nil {
			return l.explainListenError(err)
		}
	}
	return nil
}

// CheckLocalAddresses reports the listeners whose hosts do not belong to this machine. It opens no port.
func (s *Settings) CheckLocalAddresses(ctx context.Context) error {
	v := &problems{}
	for _, l := range slices.Concat(s.enabledListeners(), s.fileListeners) {
		if err := l.checkLocal(ctx); err != nil {
			e := l.explainListenError(err)
			v.add(e.Setting, e.Problem, e.Cure)
		}
	}
	return errors.Join(v.errs...)
}

// explainListenError explains why the address cannot be listened on.
func (l *listener) explainListenError(err error) *Error {
	e := NewError(l.setting, err.Error(), "give an address of this machine that this user may listen on")
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		e.Problem, e.Cure = l.value+" is in use by another process", "stop it, or give another address"
	case l.bound && !errors.Is(err, syscall.EACCES):
		e.Setting, e.Cure = "--bind", "give an address of this machine; behind NAT, give the outside address to --advertise"
	}
	if l.key != "" {
		e.Problem = l.settingName() + ": " + e.Problem
	}
	return e
}

// tryListen opens the listener and closes it again.
func (l *listener) tryListen(ctx context.Context) error {
	var lc net.ListenConfig
	tcp, err := lc.Listen(ctx, "tcp", l.value)
	if err != nil {
		return err
	}
	if a, _ := parseAddress(l.value); !l.udp || a.port == 0 {
		return tcp.Close()
	}
	udp, err := lc.ListenPacket(ctx, "udp", l.value)
	if err != nil {
		return errors.Join(err, tcp.Close())
	}
	return errors.Join(tcp.Close(), udp.Close())
}

// checkLocal reports a host that does not belong to this machine, without listening on it.
func (l *listener) checkLocal(ctx context.Context) error {
	a, _ := parseAddress(l.value)
	if a.isUnspecified() || a.isLoopback() {
		return nil
	}
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", a.host)
	if err != nil {
		return err
	}
	local, err := net.InterfaceAddrs()
	if err != nil {
		return nil //nolint:nilerr // a sandbox may hide the interfaces
	}
	for _, ip := range ips {
		if ip.IsLoopback() || slices.ContainsFunc(local, func(own net.Addr) bool {
			prefix, _ := netip.ParsePrefix(own.String())
			return prefix.Addr() == ip.Unmap().WithZone("")
		}) {
			return nil
		}
	}
	return fmt.Errorf("%s is not an address of this machine", a.host)
}

// advertiseWait is how long a start waits for the node's own DNS name, which an orchestrator may publish late.
const advertiseWait = 30 * time.Second

// AwaitAdvertisedName waits until the advertised gossip address resolves. Gossip can only announce an IP address.
func (s *Settings) AwaitAdvertisedName(ctx context.Context) error {
	host, _, _ := net.SplitHostPort(s.SerfAdvertise)
	if host == "" || len(s.Peers) > 0 || s.SerfListen == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, advertiseWait)
	defer cancel()
	var failure error
	task.Every(ctx, time.Second, func() bool {
		_, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		if err != nil && failure == nil {
			s.Logger.Warn("the advertised name does not resolve yet; waiting", zap.String("host", host), zap.Error(err))
		}
		failure = err
		return err != nil
	})
	if failure == nil {
		return nil
	}
	setting := "--serf-advertise"
	if host == s.Advertise {
		setting = "--advertise"
	}
	return NewError(setting, failure.Error(), "give an IP address, or a name that resolves on every node")
}
