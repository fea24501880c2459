// Package cutoff sends the JetStream clients of a node that has lost its leaders to other nodes.
//
// A node cannot tell its own isolation from a cluster without a quorum, in which no other node would be better. It
// therefore keeps accepting connections, leaves clients that use only core NATS alone, and does two things:
//
//   - It advises each JetStream connection to leave, with the notice of lame duck mode. Holdfast's libraries then connect
//     elsewhere. A client that keeps returning is advised less often.
//   - It closes a connection that stays, because stock clients ignore the notice. It does so once per client and outage.
package cutoff
