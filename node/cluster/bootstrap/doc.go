// Package bootstrap creates the first configuration of a cluster.
//
// The initial voters come from --peers, or from gossip once --bootstrap-expect nodes are present. Only the lowest node ID
// writes the configuration, and only if no node knows of an existing cluster and all have the same number of groups.
// If that node is lost, the metadata leader finishes with the same voters, which stay fixed until the cluster has its ID.
//
// Bootstrapper.Start (bootstrap.go) chooses between a single-node cluster, runBootstrap, and doing nothing. The last is for
// a node that joins an existing cluster: the metadata leader finds it in gossip and adds it (package controller).
// runBootstrap polls until the initial voters are known (voters.go) and no other node objects, and then calls createCluster.
// A node that names no other node first listens for a cluster that it may belong to (seedless.go).
//
// The package also reports what a node is waiting for, for /readyz.
package bootstrap
