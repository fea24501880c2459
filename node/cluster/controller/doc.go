// Package controller runs the membership loop of the leaders.
//
// In each round the metadata leader observes the nodes, chooses the voters, raises the feature level and forgets nodes
// that are gone. With a number of copies it also writes the placement rows and asks for stream moves. The leader of every
// group then makes the next change towards its desired membership, and transfers the group to its preferred leader or to
// a voter that leads fewer. A node that is low on disk space transfers all its groups, and receives none. Nor does
// a node with a slow disk receive any; see frontend.Transfers.WatchDisks.
// The rules are pure functions in replication/membership.
//
// # The path of a join
//
// Controller.Run (controller.go) repeats these steps, so a join takes several rounds.
//
//  1. The new node appears in gossip. collectNodes (observe.go) lists it, and on the metadata leader surveyAndUpdateNodes
//     asks it for its state.
//  2. updateDesired (membership.go) calls membership.Plan, and writes the desired voters and non-voters to the metadata
//     group. With a number of copies, the placer (placer.go) chooses the voters of each stream group.
//  3. On the leader of each group, changeGroup (membership.go) asks membership.Step or StepPlaced for one change, and
//     passes it to Raft. The node is added as a non-voter, and promoted once it has caught up, if it is a desired voter.
package controller
