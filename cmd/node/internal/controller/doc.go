// Package controller runs the membership loop of the leaders.
//
// In each round the metadata leader observes the nodes, chooses the voters, raises the feature level and forgets nodes
// that are gone. With a number of copies it also writes the placement rows and asks for stream moves. The leader of every
// group then makes the next change towards its desired membership, and transfers the group to its preferred leader or to
// a voter that leads fewer. A node that is low on disk space transfers all its groups, and receives none.
// The rules are pure functions in replication/membership.
package controller
