package hub

import "cmp"

// nodeID returns the node ID of the server with that name.
func (c Config) nodeID(serverName string) string {
	if c.NodeID == nil {
		return serverName
	}
	return c.NodeID(serverName)
}

// clusterName returns the name that the file gives the cluster, or "". nats-server requires the two keys to be equal.
func (f *file) clusterName() string { return cmp.Or(f.opts.Cluster.Name, f.opts.Gateway.Name) }

// ClusterName is the name of the NATS cluster. It cannot change in a reload.
func (h *Hub) ClusterName() string { return h.opts.Cluster.Name }
