// Package node assembles a Holdfast node from its parts. cmd/holdfast and the test harness both start it this way.
//
// Start validates the Config and the files that it names, as Check does, and claims the data directory. It then builds
// the node from the bottom up: the replicas of the groups, the embedded NATS server, ingress, gossip, and the admin
// listener. Node.Stop transfers the node's vote and leaderships, and then stops Raft, gossip, ingress, the NATS server
// and the admin listener. Node.Reload reads the credential files and the NATS configuration again.
//
// A node that must not run reports a ConfigError through Node.Failed: one with the ID of another live node, one that was
// removed, and one that does not support the cluster's feature level.
//
// The parts are in internal/; this package holds their wiring, the health checks, and aliases of their public types.
// The routes of the admin listener are listed in internal/admin.
package node
