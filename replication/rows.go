package replication

import (
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// Keys of group 0. Values are JSON; fields a build does not know are kept out of
// its way by the feature level in the cluster row.
const (
	// ClusterKey is the row of the cluster itself, a ClusterRow.
	ClusterKey = "cluster"
	// NodePrefix starts the keys of the node registry; the node id follows; NodeRow.
	NodePrefix = "node/"
	// GroupPrefix starts the keys of the groups; the number follows; GroupRow.
	GroupPrefix = "group/"
	// StreamPrefix starts the keys of the stream directory; record.StreamRow.
	StreamPrefix = "stream/"
	// DroppedPrefix starts the keys of the groups that an operator has given up; the number follows.
	DroppedPrefix = "dropped/"
)

// DroppedKey is the key of the row that says that a group was given up, with its streams.
func DroppedKey(group uint32) string { return DroppedPrefix + strconv.FormatUint(uint64(group), 10) }

// NodeKey is the key of a node's row.
func NodeKey(node string) string { return NodePrefix + node }

// GroupKey is the key of a group's row.
func GroupKey(group uint32) string { return GroupPrefix + strconv.FormatUint(uint64(group), 10) }

// StreamKey is the key of a stream's directory row. Account names hold no slash.
func StreamKey(account, name string) string { return StreamPrefix + account + "/" + name }

// FeatureLevel is the highest feature level that this build can do. It rises with every kind of entry, or format
// on disk, that a build before it does not know; leaders propose only what the level of the cluster allows.
const FeatureLevel = 13

// ClusterRow describes the cluster.
type ClusterRow struct {
	ID string `json:"id"`
	// Feature is the level of what leaders may propose: 1 at first, raised when every member can do more.
	Feature int `json:"feature"`
	// Groups is the setting of --groups: the number of stream groups, or their minimum once there are placement rows.
	Groups int `json:"groups"`
	// Copies is the setting of --copies on which the nodes last agreed; 0 means all.
	Copies int `json:"copies,omitempty"`
	// LastGroup is the highest group number ever used. It is 0 until the first placement rows are written, and from then
	// on a number up to it without a placement row is retired.
	LastGroup uint32 `json:"last_group,omitempty"`
}

// NodeRow is how a node can be reached; each node writes its own.
type NodeRow struct {
	ID    string `json:"id"`
	Raft  string `json:"raft"`            // address of its transport
	Serf  string `json:"serf,omitempty"`  // gossip
	NATS  string `json:"nats,omitempty"`  // clients
	Route string `json:"route,omitempty"` // other hubs
	Admin string `json:"admin,omitempty"`
	// Servers are its replicas: group number to "nodeID/incarnation".
	Servers map[uint32]string `json:"servers,omitempty"`
	// Incarnation is that of its data directory: Host.Incarnation.
	Incarnation string `json:"incarnation,omitempty"`
	Version     string `json:"version,omitempty"`
	Feature     int    `json:"feature,omitempty"` // highest level the node knows
	// Zone and Copies are its settings of --zone and --copies; 0 copies means all.
	Zone   string `json:"zone,omitempty"`
	Copies int    `json:"copies,omitempty"`
}

// GroupRow is what the leader of a group last said of it, and what its members
// should be.
type GroupRow struct {
	Group   uint32   `json:"group"`
	Leader  string   `json:"leader"` // node id
	Term    uint64   `json:"term"`
	Members []Member `json:"members"`
	// Desired is the membership to reconcile towards; the membership controller's.
	Desired json.RawMessage `json:"desired,omitempty"`
	// Epoch rises with every change of the row.
	Epoch uint64 `json:"epoch"`
}

func decodeRow[T any](row record.MetaRow) (T, error) {
	var v T
	if err := json.Unmarshal(row.Value, &v); err != nil {
		return v, fmt.Errorf("%w: row %q: %w", record.ErrFormat, row.Key, err)
	}
	return v, nil
}

// Row reads a row of group 0 as a T; Version 0 = there is none, and the zero T.
func Row[T any](m *Meta, key string) (v T, row record.MetaRow, err error) {
	row, err = m.Get(key)
	if err != nil || row.Version == 0 {
		return v, row, err
	}
	v, err = decodeRow[T](row)
	return v, row, err
}
