// Package testcluster runs a cluster for one test of this repository, in the test's process and in real time.
//
// [Start] returns nodes that serve, and [New] nodes that the test starts itself. The nodes end with the test. If the test
// has failed, it prints the leader changes of each group.
//
// A busy machine can stall a node for longer than the default Raft timeouts. So the nodes tolerate four seconds of
// silence, or two if the test sets [Options.Failover]. [Publish] and [Retry] outlast a leader change that happens anyway.
package testcluster
