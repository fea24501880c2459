// Package placement decides which stream groups exist and which nodes hold them. Place is pure: the metadata leader
// collects the inputs, writes the rows that it returns, and passes the returned Memory to the next call. Each group's
// leader then changes its configuration towards its row.
//
// Place (place.go) lists the steps of a round in order. A replica move (moves.go) copies a group to another node: a
// repair replaces a lost copy (repair.go), and a balancing copy only evens out the cluster (balance.go). A stream move
// takes streams to another group (streams.go). A group is uniform if every node holds it (uniform.go).
//
// # Terms
//
//   - A group's Row is the plan: its desired voters. Its Members are the actual Raft configuration, which follows the row.
//   - A copy is a node's replica of a group, and also the transfer that creates one. A follower is a non-voter.
//   - The founder of a new group is the node that bootstraps it. A retired group is deleted, and its number is never reused.
//   - A unit is a stream together with the streams that must stay in its group.
//
// # Priorities
//
//  1. Replace the copies on nodes that are gone, leaving or stopping, starting with the groups that have the fewest.
//  2. Move a copy off each disk that is over 85% full.
//  3. Spread each group over the zones.
//  4. Keep one group per node.
//  5. Even out replicas, leaders and streams.
//
// Items 3 to 5 wait until the set of nodes has been stable for Settings.Stable and no repair can proceed. Adding
// groups waits only for Settings.Grow. A copy in progress counts as finished.
//
// # Rules
//
//   - While the cluster has no more nodes than copies, every group has the members of the metadata group.
//   - A lost copy stays in its row until another node can take it, and its return cancels that copy.
//   - A stopping node may only be restarting. Its copy of a large group is replaced once the node is gone, or at once if
//     the group has a second problem.
//   - A node takes repairs up to 95% of its disk, two at a time, and other copies up to 80%, one at a time. A leader sends
//     as many.
//   - A copy without progress for Settings.Stuck is cancelled, and its target is avoided for a while. A voter that is out
//     of service for as long, on a node that runs, is replaced.
//   - The row of a group without a leader does not change.
//   - A new group opens once it has all its voters. If one is lost first, its number is retired.
//   - A group that exceeds 115% of the mean in bytes or message rate sheds streams until it is at 105%.
package placement
