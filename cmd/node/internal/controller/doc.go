// Package controller runs the membership loop of the leaders.
//
// In each round the metadata leader observes the nodes, chooses the voters, raises the feature level and forgets nodes
// that are gone. The leader of every group then makes the next change towards that membership, and transfers a group if
// another voter leads fewer. The rules are pure functions in replication/membership.
package controller
