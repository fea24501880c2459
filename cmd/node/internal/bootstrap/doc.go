// Package bootstrap creates the first configuration of a cluster.
//
// The initial voters come from --peers, or from gossip once --bootstrap-expect nodes are present. Only the lowest node ID
// writes the configuration, and only if no node knows of an existing cluster and all have the same number of groups.
// If that node is lost, the metadata leader finishes with the same voters, which stay fixed until the cluster has its ID.
// The package also reports what a node is waiting for, for /readyz.
package bootstrap
