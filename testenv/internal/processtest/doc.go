// Package processtest runs a cluster of real processes for one test.
//
// [Start] returns nodes that serve, and [New] nodes that the test starts itself. The nodes end with the test. If the test
// has failed, it prints the end of each node's log.
//
// A busy machine can stall a node for longer than the default Raft timeouts. So the nodes of a cluster tolerate two seconds
// of silence, as those of package testcluster do in a test of failovers. [NewWithDefaults] is for a test whose subject is
// the default timeouts, or the binary of a release.
package processtest
