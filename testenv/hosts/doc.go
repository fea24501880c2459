// Package hosts tests a cluster whose nodes run on separate hosts. It contains only tests; `make hosts` runs them.
//
// A host is a network namespace with its own address, connected to the others by a bridge. The test runs the built
// binary there with the documented commands and default settings, and keeps stock clients busy while it scales,
// restarts, replaces, partitions and kills nodes and rotates their secret.
//
// Further tests run up to nine nodes with --copies and 90 queues. They upgrade, grow, shrink, fill and restore a cluster
// and kill its nodes and zones, with the waiting times of placement shortened. `make bench-scale-out` runs the
// measurements that use the same load.
//
// Another test follows the manual's recipes, and checks from another host that a client without credentials gets nothing.
//
// `make cut-off` isolates a node from its peers while stock clients and the three libraries stay connected to it.
//
// Everything happens inside new user, network and mount namespaces. The test therefore needs no root, cannot reach
// the machine's network, and leaves no interface or mount behind. It needs Linux, util-linux and iproute2.
//
// `make kubernetes` builds the image and installs the Helm chart with a real API server and controllers. A stand-in for the
// kubelet runs each pod on such a host. These tests run pods as another user, so they need root
// in place of the user namespace.
package hosts
