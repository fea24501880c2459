// Package cutoff sends the JetStream clients of a node that has lost its leaders to other nodes.
//
// A node cannot distinguish its own isolation from a cluster without a quorum, in which no other node would be better. It
// therefore keeps accepting connections, and leaves clients that use only core NATS alone. It can do two things:
//
//   - It advises each JetStream connection to leave, with the notice of lame duck mode. Holdfast's libraries then connect
//     elsewhere. A client that keeps returning is advised less often.
//   - It closes a connection that stays, because stock clients ignore the notice. It does so once per client and outage,
//     and only if the operator asks for it: a client that does not reconnect would not recover when the outage ends, and
//     the protocol does not reveal whether a client reconnects.
//
// A returning client is recognized by its address, user, name and library.
package cutoff
