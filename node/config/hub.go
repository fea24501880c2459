package config

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/hub"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/node/secret"
)

const (
	// lameDuckGrace is how long the clients of a stopping node stay connected after the lame duck notice, so that
	// replies from other nodes still reach them.
	lameDuckGrace = 500 * time.Millisecond
	// lameDuckSpread is the time over which they are then disconnected.
	lameDuckSpread = 100 * time.Millisecond
)

// HubConfig returns the part of the hub's configuration that follows from the settings alone. keyring is nil
// without a cluster secret.
func (s *Settings) HubConfig(log *zap.Logger, keyring *secret.Keyring) hub.Config {
	uplinks, _ := s.leafURLs() // validated
	cfg := hub.Config{
		UplinkURLs: uplinks, UplinkCredentials: s.NATSCreds, UplinkMaxPayload: s.NATSMaxPayload, Domain: s.JSDomain,
		ServerName: s.NodeID, NodeID: nodeIDOf, Listen: s.Listen, ConfigFile: s.NATSConfig,
		DefaultHost: s.clientHost(), AdvertiseHost: s.Advertise,
		RouteListen: s.RouteListen, RouteAdvertise: s.RouteAdvertise,
		DefaultMaxPayload: jsapi.DefaultMaxPayload, Log: log.Named("nats"),
		LameDuck: lameDuckGrace + lameDuckSpread, LameDuckGrace: lameDuckGrace,
		DefaultClusterName: "holdfast", RequireLogins: !s.AllowAnonymous, Uploads: s.uploads(),
	}
	if s.clientTokenSetting() != "" {
		cfg.ClientTokens = s.readClientTokens
	}
	if keyring != nil {
		cfg.RouteTLS = keyring.TLS(secret.Routes)
	}
	return cfg
}

// clientListener is hub.ClientListener without the check of logins, which CheckNATSConfig makes last.
func (s *Settings) clientListener(keyring *secret.Keyring) (address string, logins bool, err error) {
	cfg := s.HubConfig(zap.NewNop(), keyring)
	cfg.RequireLogins = false
	address, logins, err = hub.ClientListener(cfg)
	return address, logins, natsConfigError(err)
}

const natsConfigFlag = "--nats-config"

// hubConfigError is an Error that also matches hub.ErrConfig, as all errors in the server's file do.
type hubConfigError struct{ err *Error }

// Error implements error.
func (e *hubConfigError) Error() string { return e.err.Error() }

// Unwrap implements errors.Unwrap.
func (e *hubConfigError) Unwrap() []error { return []error{e.err, hub.ErrConfig} }

// natsConfigError attributes an error of the hub to the flag that names its file.
func natsConfigError(err error) error {
	if err == nil {
		return nil
	}
	if open, ok := errors.AsType[*hub.OpenError](err); ok {
		setting := natsConfigFlag
		if open.Key == "" {
			setting = "--listen"
		}
		return &hubConfigError{NewError(setting, open.Problem, open.Remedy)}
	}
	problem := strings.TrimSpace(strings.TrimPrefix(err.Error(), hub.ErrConfig.Error()+": "))
	remedy := "give a valid nats-server configuration file"
	if i := strings.LastIndex(problem, "; "); i >= 0 { // the hub names its own remedy
		problem, remedy = problem[:i], problem[i+2:]
	}
	return &hubConfigError{NewError(natsConfigFlag, problem, remedy)}
}

func (c *Config) inspectNATSConfig() (hub.FileSettings, error) {
	if IsPipe(c.NATSConfig) { // a second read would find it empty, and so without users
		return hub.FileSettings{}, &hubConfigError{NewError(
			natsConfigFlag, c.NATSConfig+" is a pipe, which can be read only once", "give a regular file",
		)}
	}
	file, err := hub.Inspect(c.NATSConfig)
	return file, natsConfigError(err)
}

// expandAndValidate prepares the configuration for use. The cluster block of the nats-server file is the default of
// RouteListen.
func (c *Config) expandAndValidate(file *hub.FileSettings) error {
	fromFile := file.Cluster != "" && c.RouteListen == net.JoinHostPort(loopbackHost, defaultRoutePort) &&
		!slices.Contains(c.ExplicitListeners, "route-listen")
	if fromFile {
		c.RouteListen = strings.TrimPrefix(file.Cluster, ":") // a bare port follows Bind
		c.ExplicitListeners = slices.Concat(c.ExplicitListeners, []string{"route-listen"})
	}
	c.expandShorthands()
	errs := c.collectErrors()
	for _, err := range errs {
		if e, ok := errors.AsType[*Error](err); ok && fromFile && e.Setting == "--route-listen" {
			e.Setting, e.Problem = natsConfigFlag, fmt.Sprintf(`"cluster.listen" in %s: %s`, c.NATSConfig, e.Problem)
		}
	}
	return errors.Join(errs...)
}

// CheckNATSConfig validates the embedded server's file and logins against the other settings, and notes its listeners.
func (s *Settings) CheckNATSConfig(keyring *secret.Keyring, log *zap.Logger) error {
	c, file := &s.Config, &s.file
	conflict := func(key, value, problem, remedy string) error {
		problem = fmt.Sprintf("%q is %s in %s, %s", key, value, c.NATSConfig, problem)
		return &hubConfigError{NewError(natsConfigFlag, problem, remedy)}
	}
	if id := nodeIDOf(file.ServerName); id != "" && id != c.NodeID {
		return conflict("server_name", file.ServerName, "but the node id is "+c.NodeID,
			"remove it from the file, or give a new node --node-id "+id)
	}
	clients, _, err := s.clientListener(keyring)
	if err != nil {
		return err
	}
	if c.Listen != "" || c.NATSConfig == "" {
		clients = "" // Config.enabledListeners has it
	}
	for _, l := range []listener{
		{key: "listen", value: clients},
		{key: file.MonitorKey, value: file.Monitor},
		{key: "leafnodes", value: file.Leafnodes},
		{key: "websocket", value: file.Websocket},
		{key: "gateway", value: file.Gateway},
	} {
		if l.value == "" {
			continue
		}
		a, err := parseAddress(l.value)
		if err != nil {
			return conflict(l.key, l.value, "and "+err.Error(), "give host:port")
		}
		for _, other := range slices.Concat(c.enabledListeners(), s.fileListeners) {
			if b, _ := parseAddress(other.value); a.conflictsWith(b) {
				return conflict(l.key, l.value, "which "+other.settingName()+" uses too",
					"change the port in the file, or give "+other.settingName()+" another one")
			}
		}
		l.setting = natsConfigFlag
		if l.key == "listen" && file.Listen == "" {
			l.setting, l.key = "--listen", "" // the default address
		}
		s.fileListeners = append(s.fileListeners, l)
	}
	s.WarnIfReadable(c.ClientTokenFile)
	return natsConfigError(hub.Check(s.HubConfig(log, keyring)))
}
