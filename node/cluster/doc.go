// Package cluster is a node's view of its cluster's members.
//
// Peers holds the addresses from gossip and the settings. View adds this node's replicas: the desired voters, the
// registry, the feature level. Surveyor asks the nodes themselves, because gossip is seconds behind. Clocks reads the
// time of the groups. The kinds of all calls between nodes are in calls.go.
//
// Every node announces the highest feature level that it supports, in gossip and in its registry row. The metadata group
// holds the cluster's level, which rises when every member supports a higher one, and never falls.
//
// An Announcer notifies the nodes without a replica of a group of its leader, so View.Leader works for any group.
package cluster
