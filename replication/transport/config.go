package transport

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/replication/clock"
)

// Defaults of Config.
const (
	DefaultHeartbeatTimeout = time.Second
	DefaultAppendTimeout    = 10 * time.Second
	DefaultSnapshotIdle     = 10 * time.Second
	DefaultRestoreTimeout   = 10 * time.Minute
	DefaultHandshakeTimeout = 5 * time.Second
	DefaultIdleTimeout      = 10 * time.Second
	DefaultTwinPatience     = 10 * time.Second
	DefaultAppendBytes      = 4 << 20
	DefaultMaxFrameBytes    = 72 << 20
	DefaultGroupQueue       = 64
	DefaultMaxCalls         = 128
	DefaultMaxInbound       = 256
	DefaultSnapshotChunk    = 256 << 10
	DefaultSnapshotWindow   = 2 << 20
)

// maxID is the maximum length in bytes of a node ID, server address or cluster ID, which the one-byte length on the
// wire can hold.
const maxID = 255

// Config is the node's side of the transport. A zero value of a duration or
// limit means its default.
type Config struct {
	// NodeID is this node's id: 1 to 127 bytes without '/'.
	NodeID string
	// ClusterID returns the cluster's id, or "" while this node does not know it
	// yet. nil means never known. It must not block.
	ClusterID func() string
	// Network creates connections; nil means TCP.
	Network Network
	// Listen is the address to listen on.
	Listen string
	// Resolve returns the current address of a node. It must not block.
	Resolve func(nodeID string) (addr string, ok bool)
	// ClaimsNothing keeps this node's dials from counting as a Claim. It is for a node that dials the nodes of its settings,
	// which may be wrong, and not only the members of its cluster.
	ClaimsNothing bool
	// Secure wraps a fresh connection before the first frame, as TLS does. It may
	// block until the connection's deadline, which is set. nil means none.
	Secure func(conn net.Conn, client bool) (net.Conn, error)
	// Rejected is called for each inbound connection that fails its handshake or exceeds MaxInbound, and for each
	// dial that reaches another cluster or node. It must not block. nil logs these at debug level.
	Rejected func(peer net.Addr, cause error)

	// HeartbeatTimeout is Raft's, the same on all nodes: the deadline of
	// heartbeats and votes.
	HeartbeatTimeout time.Duration
	// Embargo is how long a new Raft instance withholds its vote; 0 = HeartbeatTimeout. Only tests may shorten it, because
	// a restarted replica can then help to elect a leader while the lease of the old one is still valid.
	Embargo time.Duration
	// AppendTimeout is the deadline of an append that is not a heartbeat, and of one write.
	AppendTimeout time.Duration
	// SnapshotIdle ends an install that made no progress for so long.
	SnapshotIdle time.Duration
	// RestoreTimeout is how long a receiver may work on a snapshot after its last byte.
	RestoreTimeout time.Duration
	// HandshakeTimeout covers the dial, Secure and the handshake of one connection.
	HandshakeTimeout time.Duration
	// IdleTimeout closes a connection on which nothing was received for so long;
	// idle connections are pinged ten times as often.
	IdleTimeout time.Duration
	// ProcessSilence is how long a peer's process counts as live after its last frame, while it has an open connection.
	// For that long, another process with its node ID is rejected. It must exceed the pause between two pings, which is
	// up to 3/20 of IdleTimeout. 0 means twice that pause, 3 s by default.
	ProcessSilence time.Duration
	// TwinPatience is how long a peer must have rejected this process as a duplicate of its node ID before Twin reports
	// it. It must be well above the peers' ProcessSilence: after a power failure, the connections of the previous
	// process count as live for that long.
	TwinPatience time.Duration

	// AppendBytes limits the size of the entries in one append frame. A single larger entry is sent alone.
	AppendBytes int
	// MaxFrameBytes is the largest frame that is read.
	MaxFrameBytes int
	// GroupQueue is how many frames of one group may wait on one connection; more are rejected.
	GroupQueue int
	// MaxCalls is how many calls of one peer may run at the same time; more are rejected.
	MaxCalls int
	// MaxInbound is how many inbound connections may be open; more are closed at once.
	MaxInbound int
	// SnapshotChunk is the size of one snapshot frame, SnapshotWindow how many bytes
	// may be sent and not acknowledged.
	SnapshotChunk, SnapshotWindow int

	// Logger gets connection events; nil logs nothing.
	Logger *zap.Logger
}

func (c Config) withDefaults() Config {
	if c.Network == nil {
		c.Network = TCP{}
	}
	if c.ClusterID == nil {
		c.ClusterID = func() string { return "" }
	}
	if c.Logger == nil {
		c.Logger = zap.NewNop()
	}
	if c.Rejected == nil {
		c.Rejected = func(peer net.Addr, cause error) {
			c.Logger.Debug("connection rejected", zap.Stringer("peer", peer), zap.Error(cause))
		}
	}
	c.HeartbeatTimeout = cmp.Or(c.HeartbeatTimeout, DefaultHeartbeatTimeout)
	c.Embargo = cmp.Or(c.Embargo, c.HeartbeatTimeout)
	c.AppendTimeout = cmp.Or(c.AppendTimeout, DefaultAppendTimeout)
	c.SnapshotIdle = cmp.Or(c.SnapshotIdle, DefaultSnapshotIdle)
	c.RestoreTimeout = cmp.Or(c.RestoreTimeout, DefaultRestoreTimeout)
	c.HandshakeTimeout = cmp.Or(c.HandshakeTimeout, DefaultHandshakeTimeout)
	c.IdleTimeout = cmp.Or(c.IdleTimeout, DefaultIdleTimeout)
	c.ProcessSilence = cmp.Or(c.ProcessSilence, 2*c.pingGap())
	c.TwinPatience = cmp.Or(c.TwinPatience, max(DefaultTwinPatience, 2*c.ProcessSilence))
	c.AppendBytes = cmp.Or(c.AppendBytes, DefaultAppendBytes)
	c.MaxFrameBytes = cmp.Or(c.MaxFrameBytes, DefaultMaxFrameBytes)
	c.GroupQueue = cmp.Or(c.GroupQueue, DefaultGroupQueue)
	c.MaxCalls = cmp.Or(c.MaxCalls, DefaultMaxCalls)
	c.MaxInbound = cmp.Or(c.MaxInbound, DefaultMaxInbound)
	c.SnapshotChunk = cmp.Or(c.SnapshotChunk, DefaultSnapshotChunk)
	c.SnapshotWindow = cmp.Or(c.SnapshotWindow, DefaultSnapshotWindow)
	return c
}

// pingEvery is the minimum interval between the regular pings of a connection; see pingGap.
func (c Config) pingEvery() time.Duration { return c.IdleTimeout / 10 }

// pingGap is the longest pause between two pings. A ping is sent at a tick, and there are at least two ticks per
// pingEvery.
func (c Config) pingGap() time.Duration { return c.pingEvery() * 3 / 2 }

// redialPause is how long a failed dial is not repeated.
func (c Config) redialPause() time.Duration { return c.HeartbeatTimeout / 10 }

// snapshotKeepAlive is how often either side of a slow snapshot transfer sends something, well within SnapshotIdle.
func (c Config) snapshotKeepAlive() time.Duration { return c.SnapshotIdle / 4 }

// maxNodeID leaves room for '/' and an incarnation in an address.
const maxNodeID = 127

func (c Config) validate() error {
	if err := checkNodeID(c.NodeID); err != nil {
		return err
	}
	if c.Resolve == nil {
		return errors.New("transport: Resolve is missing")
	}
	for _, d := range []struct {
		name string
		v    time.Duration
	}{
		{"HeartbeatTimeout", c.HeartbeatTimeout},
		{"Embargo", c.Embargo},
		{"AppendTimeout", c.AppendTimeout},
		{"SnapshotIdle", c.SnapshotIdle},
		{"RestoreTimeout", c.RestoreTimeout},
		{"HandshakeTimeout", c.HandshakeTimeout},
		{"IdleTimeout", c.IdleTimeout},
		{"ProcessSilence", c.ProcessSilence},
		{"TwinPatience", c.TwinPatience},
	} {
		if d.v < 0 {
			return fmt.Errorf("transport: %s is %v, it must be positive", d.name, d.v)
		}
	}
	if c.ProcessSilence <= c.pingGap() {
		return fmt.Errorf("transport: ProcessSilence is %v, it must be longer than the pause between pings, %v",
			c.ProcessSilence, c.pingGap())
	}
	if c.TwinPatience < 2*c.ProcessSilence {
		return fmt.Errorf("transport: TwinPatience is %v, it must be at least twice ProcessSilence, %v",
			c.TwinPatience, c.ProcessSilence)
	}
	for _, n := range []struct {
		name string
		v    int
	}{
		{"AppendBytes", c.AppendBytes},
		{"MaxFrameBytes", c.MaxFrameBytes},
		{"GroupQueue", c.GroupQueue},
		{"MaxCalls", c.MaxCalls},
		{"MaxInbound", c.MaxInbound},
		{"SnapshotChunk", c.SnapshotChunk},
	} {
		if n.v < 0 {
			return fmt.Errorf("transport: %s is %d, it must be positive", n.name, n.v)
		}
	}
	if c.MaxFrameBytes < c.AppendBytes || c.MaxFrameBytes < c.SnapshotChunk+frameSlack {
		return fmt.Errorf(
			"transport: MaxFrameBytes %d is less than an append (%d) or a snapshot chunk (%d) needs",
			c.MaxFrameBytes,
			c.AppendBytes,
			c.SnapshotChunk+frameSlack,
		)
	}
	if c.SnapshotWindow < c.SnapshotChunk {
		return fmt.Errorf(
			"transport: SnapshotWindow %d is less than SnapshotChunk %d",
			c.SnapshotWindow,
			c.SnapshotChunk,
		)
	}
	return nil
}

func checkNodeID(id string) error {
	if id == "" || len(id) > maxNodeID || strings.Contains(id, "/") {
		return fmt.Errorf("transport: node id %q: want 1 to %d bytes without '/'", id, maxNodeID)
	}
	return nil
}

// GroupConfig is one group's side of the transport.
type GroupConfig struct {
	// ID is the group's number, the same on all nodes.
	ID uint32
	// Local is this replica's server id and address: "nodeID/incarnation".
	Local raft.ServerAddress
	// Voters are those of the latest configuration in the log on disk, or empty if there is none. SetVoters replaces
	// them.
	Voters []raft.ServerAddress
	// Source supplies and checks hellos and beats; nil sends empty ones and accepts all.
	Source HelloSource
	// Holder reports how much of an interrupted snapshot transfer this replica has; nil means nothing.
	Holder SnapshotHolder
	// SnapshotRate returns the limit on a snapshot to a replica in bytes per second, or 0 for none; nil means none. It is
	// called for each chunk. A node's limited snapshots share the rate, and almost pause while it sends an unlimited one.
	SnapshotRate func(to raft.ServerAddress) int64
	// ReplayRate is SnapshotRate for a replica that catches up from the log, and has the entries up to index.
	ReplayRate func(to raft.ServerAddress, index uint64) int64
	// Stall reports the log write in flight, if any. While one has been in flight for more than 5.5 heartbeat timeouts,
	// appends fail, so that the followers elect another leader. nil means never. It must not block.
	Stall func() (since time.Time, inFlight bool)
	// Boottime reads CLOCK_BOOTTIME; nil means clock.Boottime.
	Boottime func() time.Duration
	// BoottimeCeiling is a cheaper Boottime for lease checks, whose result may be too high; nil means Boottime.
	BoottimeCeiling func() time.Duration
	// Tail is set, with both its callbacks, if the log may have lost acknowledged entries at its end.
	Tail *UnconfirmedTail
}

func (c GroupConfig) withDefaults() GroupConfig {
	if c.Source == nil {
		c.Source = noSource{}
	}
	if c.Holder == nil {
		c.Holder = noHolder{}
	}
	if c.SnapshotRate == nil {
		c.SnapshotRate = func(raft.ServerAddress) int64 { return 0 }
	}
	if c.ReplayRate == nil {
		c.ReplayRate = func(raft.ServerAddress, uint64) int64 { return 0 }
	}
	if c.Stall == nil {
		c.Stall = func() (time.Time, bool) { return time.Time{}, false }
	}
	if c.Boottime == nil {
		c.Boottime = clock.Boottime
	}
	if c.BoottimeCeiling == nil {
		c.BoottimeCeiling = c.Boottime
	}
	return c
}

func (c GroupConfig) validate(nodeID string) error {
	node, err := NodeOf(c.Local)
	if err != nil {
		return err
	}
	if node != nodeID {
		return fmt.Errorf("transport: group %d: local address %q is not of node %q", c.ID, c.Local, nodeID)
	}
	for _, v := range c.Voters {
		if _, err := NodeOf(v); err != nil {
			return fmt.Errorf("group %d: voter: %w", c.ID, err)
		}
	}
	return nil
}

// Address returns the server ID and address of a replica.
func Address(nodeID, incarnation string) raft.ServerAddress {
	return raft.ServerAddress(nodeID + "/" + incarnation)
}

// NodeOf returns the node id in a server address "nodeID/incarnation".
func NodeOf(addr raft.ServerAddress) (string, error) {
	node, incarnation, ok := strings.Cut(string(addr), "/")
	if !ok || incarnation == "" || len(addr) > maxID || checkNodeID(node) != nil {
		return "", fmt.Errorf(
			"transport: server address %q: want \"nodeID/incarnation\" of at most %d bytes",
			addr,
			maxID,
		)
	}
	return node, nil
}
