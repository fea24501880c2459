package replication

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-mq/holdfast/replication/raftlogger"
)

// Limits and defaults of a group.
const (
	// MaxAppendEntries bounds the entries of one append, of one fsync and of one apply.
	MaxAppendEntries = 512
	// MaxInFlight bounds the proposals of a group that wait for their Done. It is below MaxAppendEntries, the capacity
	// of Raft's queue, so that Propose never blocks.
	MaxInFlight = 480
	// MinTrailing and MaxTrailing bound the trailing entries: those that stay in the log although a snapshot covers
	// them. Within these bounds, TrailingBytes decides.
	MinTrailing    = 1024
	MaxTrailing    = 65536
	lowestTrailing = 4 // the least that Retention.MinTrailing may be
	// TrailingBytes is the size of the trailing entries. They let a replica that was briefly absent catch up without a
	// snapshot.
	TrailingBytes = 256 << 20
	// LogMaxBytes is the log size that triggers a snapshot. It is two segments more than TrailingBytes, so that the log
	// can reuse all segments that a snapshot frees, instead of zero-filling new ones.
	LogMaxBytes = TrailingBytes + 128<<20
	// MetaLogMaxBytes is LogMaxBytes of the metadata group.
	MetaLogMaxBytes = 16 << 20
	// SnapshotAge is the time after which a group with new entries takes a snapshot. It bounds what a restart must
	// replay.
	SnapshotAge = 5 * time.Minute
	// ShortAge replaces SnapshotAge while disk space is low, and the trailing log is then divided by lowDiskDivisor.
	// The space of deleted messages is freed only after a snapshot.
	ShortAge          = 10 * time.Second
	lowDiskDivisor    = 16
	lowDiskMinDivisor = 4 // for MinTrailing, which must stay at least twice the proposals in flight
	// InstallKeep is how long a leader retains a snapshot, and the log after it, for a follower that makes no progress:
	// its transfer was interrupted, or it has installed the snapshot and does not catch up.
	InstallKeep = 2 * time.Minute
	// InstallLogBytes is the log size above which nothing is retained for such followers. If the snapshot is larger,
	// its size is the limit.
	InstallLogBytes = 4 << 30
	// SnapshotCheck is how often the log's size and the snapshot's age are checked.
	SnapshotCheck = time.Second

	// transferFresh is how recently a peer must have replied to be the target of a leadership transfer.
	transferFresh = 200 * time.Millisecond
	// stuckTransfer is how long, in election timeouts, Raft may reject all proposals for a leadership transfer before
	// the instance is restarted.
	stuckTransfer = 3
	// voidLease is how long, in election timeouts, a failed transfer may leave a leader without a lease before the instance
	// is restarted.
	voidLease = 2
	// stuckWrite is how long a log write may block before the process must exit. The transport has stopped the leader's
	// heartbeats long before.
	stuckWrite = 30 * time.Second
	// An idle leader sends its commit index as often as LAN says if the node has at most fewGroups stream groups, and
	// every idleCommit otherwise.
	fewGroups  = 4
	idleCommit = 500 * time.Millisecond
	// noRaftSnapshots keeps Raft from snapshotting by its own rules (entry counts).
	noRaftSnapshots = time.Hour
)

// Timeouts of a group. All nodes must use the same.
type Timeouts struct {
	Heartbeat time.Duration // a follower without contact for this long campaigns
	Election  time.Duration // a candidate without a result for this long tries again; at least Heartbeat
	Lease     time.Duration // a leader without a majority for this long steps down; at most Heartbeat
	Commit    time.Duration // an idle follower learns the commit index after at most twice this
}

// LAN returns the default timeouts. The measured median failover takes 2.5 s.
func LAN() Timeouts {
	return Timeouts{
		Heartbeat: time.Second,
		Election:  time.Second,
		Lease:     500 * time.Millisecond,
		Commit:    50 * time.Millisecond,
	}
}

// Fast returns timeouts for disks whose fsync never takes 100 ms. The measured median failover takes 1.1 s.
func Fast() Timeouts {
	return Timeouts{
		Heartbeat: 500 * time.Millisecond, Election: 500 * time.Millisecond, Lease: 250 * time.Millisecond,
		Commit: 50 * time.Millisecond,
	}
}

// Local returns timeouts for tests in virtual time. On a loaded machine they cause needless elections.
func Local() Timeouts {
	return Timeouts{
		Heartbeat: 250 * time.Millisecond, Election: 250 * time.Millisecond, Lease: 150 * time.Millisecond,
		Commit: 20 * time.Millisecond,
	}
}

func (t Timeouts) validate() error {
	switch {
	case t.Heartbeat < 50*time.Millisecond:
		return fmt.Errorf("heartbeat timeout is %v, want at least 50ms", t.Heartbeat)
	case t.Election < t.Heartbeat:
		return fmt.Errorf(
			"election timeout is %v, want at least the heartbeat timeout %v",
			t.Election,
			t.Heartbeat,
		)
	case t.Lease < 10*time.Millisecond || t.Lease > t.Heartbeat:
		return fmt.Errorf(
			"leader lease timeout is %v, want 10ms to the heartbeat timeout %v",
			t.Lease,
			t.Heartbeat,
		)
	case t.Commit < time.Millisecond || t.Commit > t.Heartbeat:
		return fmt.Errorf("commit timeout is %v, want 1ms to the heartbeat timeout %v", t.Commit, t.Heartbeat)
	}
	return nil
}

// maxInFlight returns the limit on proposals in flight; see instance.reserveSlot.
func (r Retention) maxInFlight() int64 { return int64(min(MaxInFlight, r.MinTrailing/2)) }

func raftConfig(id raft.ServerID, t Timeouts, r Retention, log raftlogger.Logger) *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = id
	c.HeartbeatTimeout = t.Heartbeat
	c.ElectionTimeout = t.Election
	c.LeaderLeaseTimeout = t.Lease
	c.CommitTimeout = t.Commit
	c.MaxAppendEntries = MaxAppendEntries
	// Without this, the entries of a single proposer are never batched into one fsync.
	c.BatchApplyCh = true
	// Raft treats the demotion of the leader as a removal, and would shut down.
	c.ShutdownOnRemove = false
	c.TrailingLogs = r.MaxTrailing
	c.SnapshotInterval, c.SnapshotThreshold = noRaftSnapshots, math.MaxUint64
	// The state database is its own snapshot.
	c.NoSnapshotRestoreOnStart = true
	c.RestoreCommittedLogs = false
	c.NoLegacyTelemetry = true
	c.Logger = log
	return c
}

var errConfig = errors.New("replication: bad configuration")
