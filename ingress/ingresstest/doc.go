// Package ingresstest is the harness for the tests of ingress and of its job queue. Run starts a Cluster in virtual time:
// real servers on a real store in memory, with fakes in place of Raft (group.go) and of the NATS server (hub.go). The
// servers call each other as nodes do (peers.go), and a test can replace any such call (config.go).
package ingresstest
