// Package proxy is a network path to one TCP listener that a test can slow, freeze and drop. It counts its bytes.
//
// It serves this repository's tests of clients. For the links between the nodes of a cluster, see package netcut.
package proxy
