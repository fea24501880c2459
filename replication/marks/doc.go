// Package marks detects a replica that has lost entries it acknowledged, although its files are consistent: its log was
// truncated, or its whole directory was replaced by an older copy.
//
// # The rule
//
// A replica's acknowledged high-water mark (T, i) states that in term T it had fsynced the log of T's leader up to
// index i. Leaders create the marks of all voters, including their own, and repeat them in their frames. Every voter
// keeps the highest mark of each replica, ordered by T and then by i.
//
// A replica is below (T, i), and counts as corrupt, if:
//
//   - its current term is lower than T, since it stored T before it acknowledged anything in T; or
//   - the last index of its log or snapshot is lower than i, and neither its last entry nor its latest truncation has a
//     term above T. A later leader may truncate the log legitimately.
//
// A new incarnation has another server ID, and so no mark.
//
// # Limits
//
// The loss of an acknowledgement is not detected if no other replica knows its mark. That is always so on a single node
// whose whole directory was replaced.
//
// # Wire and disk form, version 1
//
//	size  field (big-endian)
//	1     version, 1
//	2     number of marks
//	per mark, sorted by name:
//	1     length of the name
//	n     name: server id, "nodeID/incarnation"
//	8     term
//	8     index
//
// An empty set of marks is encoded as no bytes.
package marks
