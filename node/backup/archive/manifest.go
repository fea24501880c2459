package archive

import (
	"cmp"
	"time"
)

// Manifest describes the contents of an archive.
type Manifest struct {
	// Created is when the backup began, by the node's wall clock.
	Created time.Time `json:"created"`
	// Cluster, Node and Version identify the source.
	Cluster string `json:"cluster"`
	Node    string `json:"node"`
	Version string `json:"version"`
	// RestoredFrom has the clusters that the source descends from through restores.
	RestoredFrom []string `json:"restored_from,omitempty"`
	// Warnings name the replicas in the backup that were known to differ from the others.
	Warnings []string `json:"warnings,omitempty"`
	// FeatureLevel is the cluster's, and RowFormat is storage.FormatVersion.
	FeatureLevel int `json:"feature_level"`
	RowFormat    int `json:"row_format"`

	Streams  uint64 `json:"streams"`
	Messages uint64 `json:"messages"`
	// Groups has one element per group, the metadata group first. The source may have had other numbers for them.
	Groups []Position `json:"groups"`
	// MinGroups and Copies are the source's --groups and --copies (0 = all). MinGroups is 0 if its groups were not placed on
	// nodes one by one; --groups is then the number of stream groups.
	MinGroups int `json:"min_groups,omitempty"`
	Copies    int `json:"copies,omitempty"`
}

// GroupsSetting returns the --groups of the source, which a restored cluster keeps.
func (m *Manifest) GroupsSetting() int { return cmp.Or(m.MinGroups, len(m.Groups)-1) }

// Position is the last Raft entry that a group had applied.
type Position struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	// Time is the highest cluster time that the group had stored, in nanoseconds.
	Time int64 `json:"time"`
}
