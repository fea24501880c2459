// Package frontend is the NATS side of a node. It starts the embedded server (the hub) and ingress, and connects them to
// the replicas and to the other nodes.
//
// Frontend owns both, keeps the routes between the hubs, and holds the clients of a restarted node back until their
// publishes reach a leader. Transfers moves the leadership of a group without a gap for clients. Gate lets the Raft host
// open before ingress exists.
package frontend
