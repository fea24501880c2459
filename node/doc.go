// Package node assembles a Holdfast node from its parts. cmd/holdfast and the test harness both start it this way.
//
// Start validates the Config and the files that it names, as Check does, and claims the data directory. It then builds
// the node from the bottom up: the replicas of the groups, the embedded NATS server, ingress, gossip, and the admin
// listener. Node.Stop transfers the node's vote and leaderships, and then stops Raft, gossip, ingress, the NATS server
// and the admin listener. Node.Reload reads the credential files and the NATS configuration again.
//
// A node that must not run reports a config.Error through Node.Failed: one with the ID of another live node, one that was
// removed, and one that does not support the cluster's feature level.
//
// This package holds the wiring of the parts, and the health checks. The parts are below it:
//
//	config, datadir   the settings, and the data directory with its lock
//	cluster           the groups of a running node: bootstrap, membership, placement and calls between nodes
//	frontend          the embedded NATS server and ingress, whose ports it implements
//	admin             the admin listener, with its routes and the console
//	metrics, monitor  the Prometheus metrics and the monitoring reports; sysreport serves those over NATS
//	backup            backups, restores and the continuous archive
//	verify, recovery  comparing replicas, and continuing without a majority
//	secret, peerauth  the cluster secret, and the keys between nodes
//	host              what a process needs of its machine, such as systemd and file limits
package node
