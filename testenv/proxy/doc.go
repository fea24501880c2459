// Package proxy is a network path to one TCP listener. A test can slow it, freeze it, drop its connections and count its bytes.
//
// It serves this repository's tests of clients. For the links between the nodes of a cluster, see package netcut.
package proxy
