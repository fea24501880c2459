// Package nodetest provides settings and a single-node Raft host to the tests of the packages that make up a node.
package nodetest
