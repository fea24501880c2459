// Package handover passes publishes from a leader to its successor during a planned transfer, so that each is stored
// once, in order, and gets one reply.
//
// The old leader stores nothing once the transfer has begun, and stays subscribed until the successor is. A publish
// therefore reaches the old leader, the successor or both, and neither can tell which by itself.
//
//  1. Before the transfer, the old leader announces it to the other voters (Announcement, Expected).
//  2. A voter that wins the next term holds back the publishes that it receives (Gate).
//  3. The old leader unsubscribes and passes on its open batches and what it received (Pass).
//  4. The successor submits those publishes, and then its own, except for the copies.
//
// A successor that has submitted a publish of its own rejects the passed ones, because it may have stored one of them.
// That happens if it missed the announcement, waited too long or ran out of buffer space. The old leader then replies
// "outcome unknown".
//
// NATS messages have no identity. Two publishes count as copies if they have the same account, subject, reply subject
// and payload; without a reply subject, the headers must be equal too. Clients use a new reply subject for each
// request. Each passed publish cancels at most one copy, for CopyWindow.
//
// A publish without a reply subject may equal an earlier one without being its copy. It is dropped only if one of the two
// arrived while both leaders were certainly subscribed. In doubt it is stored, which can repeat it but never loses it.
package handover
