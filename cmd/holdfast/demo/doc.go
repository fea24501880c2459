// Package demo implements "holdfast cluster local" and "holdfast demo". Both run several nodes on loopback, as child
// processes of the running program. The demo publishes and consumes with the stock client, kills the leader twice, and
// fails if an acknowledged message is lost, or stored twice in spite of its message ID.
//
// It ships in the binary, so it cannot use the process harness of testenv.
package demo
