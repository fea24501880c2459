package replication

import "strconv"

// PlacementPrefix starts the keys of the placement rows; the group's number follows.
const PlacementPrefix = "placement/"

// PlacementKey is the key of a stream group's placement row.
func PlacementKey(group uint32) string {
	return PlacementPrefix + strconv.FormatUint(uint64(group), 10)
}

// Applied returns the index of the last entry that this node's rows include. Rows that are read afterwards are at least
// that recent.
func (m *Meta) Applied() uint64 { return m.group.Load().replica.Load().applied().Index }
