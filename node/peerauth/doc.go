// Package peerauth applies the cluster secret to the Raft, gossip and route connections between nodes, and records why
// a peer was rejected. The keys and handshakes are in package secret.
package peerauth
