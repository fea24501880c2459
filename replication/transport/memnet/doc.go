// Package memnet is an in-memory network for tests in virtual time. It blocks only on channels and timers, so time
// advances in a testing/synctest bubble while all hosts wait.
//
// A Fabric has named hosts. An address is "host:port", and a Host is a transport.Network. Writes block once Buffer
// bytes are pending in one direction. Faults apply between two hosts:
//
//   - Cut holds back data and closes in one direction, like a router that drops packets. Heal delivers them in order,
//     like TCP's retransmissions. A dial waits for both directions.
//   - Delay adds latency to later writes in one direction.
//   - Drop breaks all their connections, with an immediate error on both sides.
//   - Crash drops all connections of one host and closes its listeners.
package memnet
