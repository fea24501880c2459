package node

import (
	"cmp"
	"context"
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/hub"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage"
)

// DefaultNodeID returns the id for a node whose operator gave none: the one stored in DataDir, else server_name of
// NATSConfig, else NodeID. Files that cannot be read are left for Start to report.
func (c *Config) DefaultNodeID() string {
	file, _ := hub.Inspect(c.NATSConfig)
	return cmp.Or(c.storedNodeID(), file.ServerName, c.NodeID)
}

// storedNodeID returns the id in the data directory, or "" if there is none or it cannot be read.
func (c *Config) storedNodeID() string {
	fsys := c.FS
	if fsys == nil {
		fsys = storage.DefaultFS()
	}
	identity, ok, err := replication.ReadIdentity(fsys, c.DataDir)
	if err != nil || !ok {
		return ""
	}
	return identity.Node
}

// checkNodeID rejects the data directory of another node.
func (n *Node) checkNodeID(context.Context) error {
	stored := n.cfg.storedNodeID()
	if stored == "" || stored == n.cfg.NodeID {
		return nil
	}
	return &ConfigError{
		"--node-id", fmt.Sprintf("%s belongs to node %q, this one is %q", n.cfg.DataDir, stored, n.cfg.NodeID),
		"give --node-id " + stored + ", or an empty --data-dir for a new node",
	}
}

// checkNATSConfig validates the embedded server's file before anything is written, so that a rejected start does
// not leave a data directory with the wrong node id behind.
func (n *Node) checkNATSConfig(context.Context) error {
	c := &n.cfg
	file, err := hub.Inspect(c.NATSConfig)
	if err != nil {
		return &hubConfigError{&ConfigError{"--nats-config", err.Error(), "give a valid nats-server configuration file"}}
	}
	conflict := func(key, value, problem, remedy string) error {
		problem = fmt.Sprintf("%q is %s in %s, %s", key, value, c.NATSConfig, problem)
		return &hubConfigError{&ConfigError{"--nats-config", problem, remedy}}
	}
	monitor, monitorErr := parseAddress(file.Monitor)
	admin, adminErr := parseAddress(c.AdminListen)
	switch {
	case file.ServerName != "" && file.ServerName != c.NodeID:
		return conflict("server_name", file.ServerName, "but the node id is "+c.NodeID,
			"remove it from the file, or make the two equal")
	case file.ClusterName != "" && c.RouteListen != "" && file.ClusterName != "holdfast":
		return conflict("cluster.name", file.ClusterName, "but Holdfast names the cluster of its servers itself",
			"remove it from the file")
	case monitorErr == nil && adminErr == nil && monitor.clash(admin):
		return conflict("http", file.Monitor, "which --admin-listen uses too",
			"change the port in the file, or give --admin-listen another one")
	}
	return nil
}

// hubConfigError is a ConfigError that also matches hub.ErrConfig, as all errors in the server's file do.
type hubConfigError struct{ *ConfigError }

// Unwrap implements errors.Unwrap.
func (e *hubConfigError) Unwrap() []error { return []error{e.ConfigError, hub.ErrConfig} }
