package shipping

import (
	"hash/crc32"
	"maps"
	"time"

	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/storage/seglog"
)

// A Request names what to read. A cut needs no field, and a base only the first two.
type Request struct {
	Cluster string `json:"cluster"`
	Group   uint32 `json:"group"`
	// After is the last entry that the caller has, and Through is the last one that it wants.
	After   Mark   `json:"after"`
	Through uint64 `json:"through"`
	// Progress belongs to the route of that name, which needs no other field but Cluster.
	Progress *Progress `json:"progress,omitempty"`
	// ArchiveAge accompanies the request for a cut. It is the age of the newest restorable moment in seconds, or -1 if
	// there is none.
	ArchiveAge *float64 `json:"archive_age,omitempty"`
}

// A Cut is a consistent position of all groups. It includes everything that was confirmed before Began, and nothing that was
// proposed after Ended. No stream has moved in between. A group that is lagging or has no leader can lack more.
type Cut struct {
	Cluster      string    `json:"cluster"`
	Began        time.Time `json:"began"`
	Ended        time.Time `json:"ended"`
	FeatureLevel int       `json:"feature_level"`
	// Moves is the cluster's count of stream moves.
	Moves  string              `json:"moves"`
	Groups map[uint32]Position `json:"groups"`
	// ClockOffset is how far the cluster clock was ahead of Began and Ended, which are archive times; see
	// replication.Host.ArchiveTime. It is nil in a cut of release 0.8.0, which has the wall time of one node instead.
	ClockOffset *time.Duration `json:"clock_offset,omitempty"`
	// Predecessors are the clusters that this one was restored from, and whose archives may expire.
	Predecessors []string `json:"predecessors,omitempty"`
	// IsRestored is set if the cluster comes from a restore. Nodes are the IDs of its members, sorted.
	IsRestored bool     `json:"restored,omitempty"`
	Nodes      []string `json:"nodes,omitempty"`
}

// HasLayoutOf reports whether no stream has moved between two cuts, and both have the same groups, with and without leaders.
func (c *Cut) HasLayoutOf(other *Cut) bool {
	isLedAlike := func(a, b Position) bool { return (a.Index == 0) == (b.Index == 0) }
	return c.Moves == other.Moves && maps.EqualFunc(c.Groups, other.Groups, isLedAlike)
}

// IsWallDated reports whether one node's wall clock has dated the cut.
func (c *Cut) IsWallDated() bool { return c.ClockOffset == nil }

// ClusterTime returns Ended by the cluster clock, which never goes back. For a wall-dated cut it returns Ended.
func (c *Cut) ClusterTime() time.Time {
	if c.IsWallDated() {
		return c.Ended
	}
	return c.Ended.Add(*c.ClockOffset)
}

// A Position is how far the leader of a group has applied its log.
type Position struct {
	// Index is 0 if the group has no leader.
	Index uint64 `json:"index"`
	Fence Fence  `json:"fence"`
	// Directory is the version of the newest directory row of the group's live streams. It rises when a stream arrives.
	Directory uint64 `json:"directory,omitempty"`
	// Lagging is set if the leader has given up waiting for its proposals. It may have confirmed entries after Index.
	Lagging bool `json:"lagging,omitempty"`
}

// A Fence is the term, the epoch and the ordinal of a record.Fence.
type Fence [3]uint64

// FenceOf converts a fence.
func FenceOf(f record.Fence) Fence { return Fence{f.Term, f.Epoch, f.Ordinal} }

// Record reverses FenceOf.
func (f Fence) Record() record.Fence { return record.Fence{Term: f[0], Epoch: f[1], Ordinal: f[2]} }

// A Mark identifies an entry. Its index and term do not suffice, because a node whose disk was rolled back uses both again.
type Mark struct {
	Index uint64 `json:"index"`
	// Term is 0 if only the index is known.
	Term       uint64 `json:"term"`
	Checksum   uint32 `json:"checksum"`
	AppendedAt int64  `json:"appended_at"`
}

// MarkOf returns the mark of an entry.
func MarkOf(e *seglog.Entry) Mark {
	return Mark{Index: e.Index, Term: e.Term, Checksum: crc32.ChecksumIEEE(e.Data), AppendedAt: e.AppendedAt}
}

// A Page is a part of a group's log.
type Page struct {
	// Last is the last entry of the page, or Request.After if the page is empty.
	Last Mark `json:"last"`
	// Break is why the log does not continue from Request.After.
	Break string `json:"break,omitempty"`
	// Entries are encoded by AppendEntry.
	Entries []byte `json:"-"`
}

// A BaseHead is the state of a group besides its rows. Without the fence, a replay would reject every envelope.
type BaseHead struct {
	RowFormat int    `json:"row_format"`
	Index     uint64 `json:"index"`
	Term      uint64 `json:"term"`
	Fence     Fence  `json:"fence"`
	Time      int64  `json:"time"`
	ConfIndex uint64 `json:"conf_index"`
	Conf      []byte `json:"conf"`
}
