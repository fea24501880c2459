package hub

import "github.com/nats-io/nats-server/v2/server"

// Check validates cfg and its configuration file as Start does, and logs the same warnings, but it does not listen,
// connect or write. An error wraps ErrConfig.
func Check(cfg Config) error {
	p, routes, err := prepare(cfg)
	if err != nil {
		return err
	}
	opts, err := p.options(routes)
	if err != nil {
		return err
	}
	// NewServer is the only way to nats-server's validation. It would fetch and store OCSP staples.
	opts.OCSPConfig = &server.OCSPConfig{Mode: server.OCSPModeNever}
	if _, err := server.NewServer(opts); err != nil {
		return fileError(cfg.ConfigFile, err)
	}
	p.warn()
	return nil
}

// FileSettings are the settings of a configuration file that can conflict with those of the node.
type FileSettings struct {
	// ServerName and ClusterName are server_name and cluster.name, or empty.
	ServerName, ClusterName string
	// Monitor is the address of the HTTP or HTTPS monitoring listener, or empty.
	Monitor string
	// MonitorKey is the key that sets Monitor, as written: http, http_port, https and so on.
	MonitorKey string
	// Listen, Cluster, Leafnodes, Websocket and Gateway are the addresses of the other listeners, or empty. The host
	// is empty if the file names none. Ephemeral ports are left out.
	Listen, Cluster, Leafnodes, Websocket, Gateway string
	// Routed reports whether the cluster block lists routes to other servers, or has TLS for them.
	Routed bool
}

// Inspect reads and validates a configuration file without starting a server. An error wraps ErrConfig.
func Inspect(path string) (FileSettings, error) {
	f, err := readFile(path, "")
	if err != nil {
		return FileSettings{}, err
	}
	o := f.opts
	fixed := func(host string, port int) string {
		if port <= 0 {
			return ""
		}
		return addr{host: host, port: port}.String()
	}
	monitorKey, _, _ := lookup(f.raw, "http", "https", "http_port", "monitor_port", "https_port")
	return FileSettings{
		ServerName: o.ServerName, ClusterName: o.Cluster.Name,
		Monitor: fixed(o.HTTPHost, max(o.HTTPPort, o.HTTPSPort)), MonitorKey: monitorKey,
		Listen: fixed(o.Host, o.Port), Cluster: fixed(o.Cluster.Host, o.Cluster.Port),
		Leafnodes: fixed(o.LeafNode.Host, o.LeafNode.Port), Websocket: fixed(o.Websocket.Host, o.Websocket.Port),
		Gateway: fixed(o.Gateway.Host, o.Gateway.Port), Routed: len(o.Routes) > 0 || o.Cluster.TLSConfig != nil,
	}, nil
}
