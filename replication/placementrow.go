package replication

import (
	"strconv"

	"github.com/holdfast-mq/holdfast/replication/placement"
)

// PlacementPrefix starts the keys of the placement rows; the group's number follows.
const PlacementPrefix = "placement/"

// PlacementKey is the key of a stream group's placement row.
func PlacementKey(group uint32) string {
	return PlacementPrefix + strconv.FormatUint(uint64(group), 10)
}

type (
	// A PlacementRow says which nodes should hold a stream group. Once ClusterRow.LastGroup is set, these rows are the list
	// of stream groups. Its fields are described in package placement.
	PlacementRow = placement.Row
	// A ReplicaMove is a copy in progress, in a PlacementRow.
	ReplicaMove = placement.Move
	// GroupState is the phase of a stream group, in a PlacementRow.
	GroupState = placement.State
)

// The states of a stream group.
const (
	GroupNew      = placement.New      // it does not have its voters yet, and holds no streams
	GroupOpen     = placement.Open     // it takes new streams
	GroupRetiring = placement.Retiring // it serves its streams until they have moved, and takes no others
)

// Applied returns the index of the last entry that this node's rows include. Rows that are read afterwards are at least
// that recent.
func (m *Meta) Applied() uint64 { return m.group.Load().replica.Load().applied().Index }
