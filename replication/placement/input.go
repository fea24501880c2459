package placement

import (
	"cmp"
	"time"
)

// Settings are the waiting times and thresholds of placement.
type Settings struct {
	// Stable is how long the set of nodes must be unchanged before data moves for balance. Default 60 s.
	Stable time.Duration
	// Grow is how long it must be unchanged before groups are added, which are empty and so cost little. Default 1 s.
	Grow time.Duration
	// Stuck is how long a copy may make no progress before it is cancelled. Default 2 min.
	Stuck time.Duration
	// Retire is how long there must be too many groups before one is emptied. Default 10 min.
	Retire time.Duration
	// Rest is how long a moved stream stays in its new group, unless that group retires. Default 30 min.
	Rest time.Duration
	// Window is the period over which message rates are averaged. Default 5 min.
	Window time.Duration
	// MinBytes and MinRate: no streams move out of a group that is below both. Defaults 64 MiB and 100 messages/s.
	MinBytes int64
	MinRate  float64
}

// WithDefaults returns s with its zero fields set.
func (s Settings) WithDefaults() Settings {
	return Settings{
		Stable: cmp.Or(s.Stable, time.Minute), Grow: cmp.Or(s.Grow, time.Second), Stuck: cmp.Or(s.Stuck, 2*time.Minute),
		Retire: cmp.Or(s.Retire, 10*time.Minute), Rest: cmp.Or(s.Rest, 30*time.Minute),
		Window: cmp.Or(s.Window, 5*time.Minute), MinBytes: cmp.Or(s.MinBytes, 64<<20), MinRate: cmp.Or(s.MinRate, 100),
	}
}

// Disk is the space of a node. The zero value means that it is not known.
type Disk struct {
	// Used is the bytes of the node's replicas, and Free the free space above --disk-min-free.
	Used int64 `json:"used"`
	Free int64 `json:"free"`
}

// Use returns the used fraction of the space that the node's replicas may take, or 0 if it is not known.
func (d Disk) Use() float64 { return float64(d.Used) / float64(max(1, d.Used+d.Free)) }

// Load describes the streams of a group.
type Load struct {
	// Bytes is the size of their messages, and Rate the messages stored per second over Settings.Window.
	Bytes int64   `json:"bytes"`
	Rate  float64 `json:"rate"`
	// Units counts the streams, not including those that must stay with another one.
	Units int `json:"units"`
	// Replicas is the highest num_replicas, and Stream names a stream that has it.
	Replicas int    `json:"replicas,omitempty"`
	Stream   string `json:"stream,omitempty"`
}

// A Node is a node that holds replicas or may take some. A node that is not listed counts as gone.
type Node struct {
	ID string
	// Zone is empty for a node that is its own zone.
	Zone string
	// Ready: it is a registered member of the cluster, and has just replied.
	Ready bool
	// Stopping: it was asked to stop, and may return. Leaving: it is being removed. Gone: it has been silent for too long.
	Stopping, Leaving, Gone bool
	Disk                    Disk
}

// A Member is a node's replica in the configuration of a group, as the leader sees it.
type Member struct {
	Node  string
	Voter bool
	// Healthy: it replies and has caught up. Lagging: it replies, but has not caught up.
	Healthy, Lagging bool
	// Behind is how many entries it lacks. It has received Sent of the Total bytes of a snapshot, if Total is not 0.
	Behind      uint64
	Sent, Total int64
}

// A Group is a stream group with its current row.
type Group struct {
	Row Row
	// Leader is the node that reported Members and the sizes, or empty.
	Leader  string
	Members []Member
	// Data is the bytes that a new replica receives, and Size the disk space that it needs, its empty log included.
	Data, Size int64
	// Load is nil if it is not known.
	Load *Load
	// Moving: it is the source or the target of a stream move.
	Moving bool
	// Empty: after Row was read as retiring, the directory had no stream in the group.
	Empty bool
	// Unarchived: an archiver lacks some of its entries, which its retirement would delete.
	Unarchived bool
}

// A Cluster is the input of Place.
type Cluster struct {
	Now time.Time
	// Copies is the agreed number of copies, or 0 for all. MinGroups is the least number of groups.
	Copies, MinGroups int
	// SpreadByRate evens out the message rates of the groups even if every node holds all of them.
	SpreadByRate bool
	// LastGroup is the highest group number ever used.
	LastGroup uint32
	// Voters and Followers are the desired members of the metadata group, sorted.
	Voters, Followers []string
	Nodes             []Node
	Groups            []Group
	// RepairOnly forbids every change but those that give a group its number of copies.
	RepairOnly bool
}

// A StreamMove asks for streams to move between groups: all of them, or about Bytes, or about Rate messages per second.
type StreamMove struct {
	From, To uint32
	All      bool
	Bytes    int64
	Rate     float64
	// MaxBytes, unless it is 0, is the most that the target has space for.
	MaxBytes int64
}

// A Result is the output of Place.
type Result struct {
	// Rows are all groups that should exist, ascending. A group of the input that is missing here is retired.
	Rows      []Row
	LastGroup uint32
	// StreamMoves should start once Rows are written.
	StreamMoves []StreamMove
	Memory      Memory
}
