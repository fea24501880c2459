// Package ingresstest is the harness for the tests of ingress and of its job queue. Run starts a Cluster in virtual time:
// real servers on a real store in memory, with fakes in place of Raft (group.go) and of the NATS server (hub.go). The
// servers have the callbacks that a node sets (callbacks.go).
package ingresstest
