package archive

import "time"

// Manifest describes the contents of an archive.
type Manifest struct {
	// Created is when the backup began, by the node's wall clock.
	Created time.Time `json:"created"`
	// Cluster, Node and Version identify the source.
	Cluster string `json:"cluster"`
	Node    string `json:"node"`
	Version string `json:"version"`
	// FeatureLevel is the cluster's, and RowFormat is storage.FormatVersion.
	FeatureLevel int `json:"feature_level"`
	RowFormat    int `json:"row_format"`

	Streams  uint64 `json:"streams"`
	Messages uint64 `json:"messages"`
	// Groups has one element per group, the metadata group first.
	Groups []Position `json:"groups"`
}

// Position is the last Raft entry that a group had applied.
type Position struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	// Time is the highest cluster time that the group had stored, in nanoseconds.
	Time int64 `json:"time"`
}
