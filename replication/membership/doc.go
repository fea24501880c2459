// Package membership decides which nodes belong to the Raft groups. Its functions are pure: the caller collects the
// inputs and executes the results.
//
// Plan runs on the metadata leader. From gossip, the registry (the metadata group's rows about nodes) and the previous
// plan, it chooses the voters and non-voters. The result, a Desired, is one row of the metadata group.
//
// Step runs on each group's leader. It compares the group's configuration with that row, and returns the next change or
// the reason why there is none. Changes are made one at a time, each on the configuration for which it was computed.
//
// A uniform stream group has the same members as the metadata group, and follows that row too. If --copies is below the
// number of nodes, Place, also on the metadata leader, chooses the voters of each stream group instead, and StepPlaced
// carries that out. The rules are in replication/placement.
//
// # From gossip to a voter
//
// node/cluster/controller calls Plan and Step in a loop. A new node goes through these stages:
//
//  1. Gossip (package discovery) lists the node, and it becomes a Node in the input of Plan (plan.go), which puts it
//     into Desired.Followers. In this package's exported names, a follower is a non-voter.
//  2. Once a leader knows the server ID of the node's replica (View.Replicas), Step (step.go) returns AddFollower. The
//     leader executes it with replication.Group.Configure, and Raft sends the replica the log or a snapshot. The ID comes
//     from View.Replica in node/cluster, which reads the node's registry row and its gossip tags.
//  3. When the node has caught up in the metadata group and in the uniform groups, and has been alive for Settings.Stable,
//     Plan moves it into Desired.Voters, if the rules below call for another voter.
//  4. Step returns Promote in each group whose leader sees that the replica has caught up.
//
// docs/contributing/architecture.md describes the whole join.
//
// # Rules
//
//   - A live, known node joins as a non-voter, and can become a voter once it has stayed caught up for a while. A node
//     that keeps failing must stay healthy for longer each time, up to a limit.
//   - The number of voters is the largest odd number that exceeds neither max_voters nor the number of healthy nodes.
//     An even number above min_voters is reduced by one, because it tolerates no more failures.
//   - While all voters are healthy, a vote moves to a stable node whose zone has at least two fewer.
//   - Only an operator's command reduces the voters below min_voters, and never to zero.
//   - A voter that is stopping, or has been gone for ReapAfter, is replaced by any non-voter that has caught up. The
//     new voter is added first. Without a replacement, five voters become three.
//   - A vote is removed only if the responsive voters remain a majority. Unresponsive voters go first. A replica that
//     is receiving a snapshot counts as responsive.
//   - A leaving node is removed from the metadata group last, unless it is unresponsive.
//   - A node that returns with a new incarnation joins as a new replica, and its old one is removed afterwards.
//   - A node that is in no group and has been gone for twice ReapAfter is deleted from the registry.
//   - A node that leads two stream groups more than another voter transfers one to that voter.
package membership
