// Package lifecycle takes this node into its cluster and out of it.
//
// State is the phase of the process: starting, running, stopping or failed. Member joins gossip, keeps the node's row in
// the registry current, and delays readiness and exit until the votes and copies are where they belong. It fails a node
// that must not run: one with a duplicate ID, one that was removed or evicted, one whose directory belongs to another
// cluster, one that has started a second cluster (seedless.go), and one that does not support the cluster's feature level.
package lifecycle
