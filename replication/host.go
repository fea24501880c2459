package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/replication/clock"
	"github.com/holdfast-mq/holdfast/replication/transport"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/storage/seglog"
)

// Metadata is the number of the metadata group. Without placement rows, the stream groups are 1 to Config.Groups.
const Metadata = 0

// MaxGroups bounds the stream groups of a node: each costs goroutines, files and heartbeats.
const MaxGroups = 64

// metaSegmentSize is the default segment size of the metadata group's log.
const metaSegmentSize = 4 << 20

// Config describes the replicas of one node. The zero value of a field without
// "required" means its default.
type Config struct {
	// NodeID is this node's id: required, 1 to 127 bytes without '/'.
	NodeID string
	// Dir is the data directory: required. FS is its file system, default the operating system's.
	Dir string
	FS  storage.FS
	// Groups is the number of stream groups: by default 1, at most MaxGroups, and the same on all nodes. Once the
	// cluster has placement rows, they decide which groups a node holds.
	Groups int
	// MoveRate limits, in bytes per second, the data that this node sends for copies that are no repairs; 0 = no limit.
	MoveRate int64
	// Buffers sizes a replica that is opened while the node holds this many replicas of stream groups. Its memory sizes
	// replace those in Log and Store once the cluster has placement rows; nil keeps them.
	Buffers func(replicas int) Buffers
	// Timeouts, default LAN. The same on all nodes.
	Timeouts Timeouts
	// ElectAfter is only for tests on a busy machine. If it exceeds Timeouts.Heartbeat, it replaces that for elections,
	// connections and the lease. A replica that has just started votes as early as without it (Transport.Embargo).
	ElectAfter time.Duration
	// RecoveryWait is how long a replica that found its log unsealed waits for all voters before it helps elect a
	// leader without them. The default is DefaultRecoveryWait.
	RecoveryWait time.Duration
	// Retention applies to the stream groups, and MetaRetention to the metadata group.
	Retention, MetaRetention Retention
	// Log and Store are templates: directory, file system and logger are filled in. Log.SegmentSize applies to the
	// stream groups.
	Log   seglog.Config
	Store storage.Config
	// MetaSegmentSize is the segment size of the metadata group's log, default 4 MiB.
	MetaSegmentSize int64
	// Transport is a template: NodeID, ClusterID, HeartbeatTimeout, Embargo and Logger are
	// filled in; a node that Resolve does not know is looked up in the node rows.
	Transport transport.Config
	// LastAddress returns the last known address of a node that neither Transport.Resolve nor the node rows know. It
	// may be nil.
	LastAddress func(nodeID string) (addr string, ok bool)
	// Handler returns the code that runs while this node leads a group. If it is nil or returns nil, nothing runs.
	Handler func(group uint32) Handler
	// Nodes returns the IDs of further nodes to ask for a group's leader, in case this node cannot read the node rows.
	// It may be nil.
	Nodes func() []string
	// Others means that the node's settings name or expect other nodes, so its data may have another copy. It is used
	// only if a corrupt data directory does not reveal the voters.
	Others bool
	// Short reports whether disk space has been low for long enough that the followers have received the entries
	// accepted before. Groups then keep as little log as they can, and take snapshots sooner. nil means never.
	Short func() bool
	// Spare returns how many more bytes can be written before disk space is low. While that is small, groups free the
	// space of deleted messages sooner. It also bounds the log that is kept for archivers. nil means plenty.
	Spare func() int64
	// Clock of every group; Boottime, Wall and BootID default to the system's.
	Clock clock.Config
	// Restarting reports whether a node, which may be this one, is known to be starting or shutting down gracefully.
	// Failures to reach such a node are logged below warn. It must not block; nil means never.
	Restarting func(nodeID string) bool
	// Logger, default silent.
	Logger *zap.Logger

	bootCeiling func() time.Duration // set only for the system's clock
	// Fatal is called for a failure after which the process must exit. It may be called from any goroutine and more
	// than once, and must not call the Host. Required.
	Fatal func(error)

	// rejectProposal lets tests reject proposals of stream groups, as Raft may at any time.
	rejectProposal func(*record.Proposal) bool
}

func (c *Config) applyDefaults() error {
	if c.FS == nil {
		c.FS = storage.DefaultFS()
	}
	c.Groups = cmp.Or(c.Groups, 1)
	if c.Timeouts == (Timeouts{}) {
		c.Timeouts = timeoutsFor(c.Groups)
	}
	c.RecoveryWait = cmp.Or(c.RecoveryWait, DefaultRecoveryWait)
	if c.Retention == (Retention{}) {
		c.Retention = DefaultRetention()
	}
	if c.MetaRetention == (Retention{}) {
		c.MetaRetention = MetaRetention()
	}
	c.MetaSegmentSize = cmp.Or(c.MetaSegmentSize, metaSegmentSize)
	if c.Handler == nil {
		c.Handler = func(uint32) Handler { return nil }
	}
	if c.Logger == nil {
		c.Logger = zap.NewNop()
	}
	return c.clockDefaults()
}

func (c *Config) validate() error {
	switch {
	case c.NodeID == "":
		return fmt.Errorf("%w: NodeID is empty", errConfig)
	case c.Dir == "":
		return fmt.Errorf("%w: Dir is empty", errConfig)
	case c.Fatal == nil:
		return fmt.Errorf("%w: Fatal is missing", errConfig)
	case c.RecoveryWait < 0:
		return fmt.Errorf("%w: RecoveryWait is negative", errConfig)
	case c.MoveRate < 0:
		return fmt.Errorf("%w: MoveRate is negative", errConfig)
	case c.Groups < 1 || c.Groups > MaxGroups:
		return fmt.Errorf("%w: %d groups, want 1 to %d", errConfig, c.Groups, MaxGroups)
	}
	for _, err := range []error{c.Timeouts.validate(), c.Retention.validate(), c.MetaRetention.validate()} {
		if err != nil {
			return fmt.Errorf("%w: %w", errConfig, err)
		}
	}
	return nil
}

// Host holds this node's replicas. Create it with Open.
type Host struct {
	cfg       Config
	log       *zap.Logger
	ids       *idSource
	transport *transport.Transport

	archivers archivers

	held     heldGroups
	meta     *Meta
	identity identity
	cluster  atomic.Pointer[string] // the cluster's id, once known
	lost     atomic.Bool            // a copy of identity.Lost that needs no lock
	sparse   atomic.Bool            // likewise for identity.sparse(): the placement rows decide which groups the node holds
	failed   atomic.Pointer[error]

	archiveTime risingTime

	caughtUp      chan struct{} // closed once the metadata replica has caught up after the start; see awaitRegistry
	statusChanged chan struct{} // a Status may have changed; cap 1
	routines      sync.WaitGroup
	keeperTasks   sync.WaitGroup // these must end before the groups are closed
	cancel        context.CancelFunc
	stopTransport context.CancelFunc

	mu     sync.Mutex // guards what follows
	closed bool
}

// Open opens or creates the replicas of this node and starts them. A group whose local data fails its checks is out of
// service on this node (Group.Damage), while the others run.
//
// Open fails, and leaves nothing running, if the data directory belongs to another node, or if its NODE file is corrupt
// and no other node is known (see Host.Lost). If the disk is too full to create a file, the error wraps ENOSPC. ctx is
// passed to the Host's goroutines, and Shutdown cancels it.
func Open(ctx context.Context, cfg Config) (*Host, error) {
	if err := cfg.applyDefaults(); err != nil {
		return nil, err
	}
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	h := &Host{cfg: cfg, log: cfg.Logger, ids: newIDSource(), statusChanged: make(chan struct{}, 1)}
	if err := h.start(ctx); err != nil {
		return nil, cfg.explainFullDisk(err)
	}
	return h, nil
}

func (h *Host) start(ctx context.Context) error {
	var err error
	h.identity, err = openIdentity(&h.cfg)
	if err != nil {
		return err
	}
	h.lost.Store(h.identity.Lost)
	h.sparse.Store(h.identity.sparse())
	h.caughtUp = make(chan struct{})
	if !h.identity.sparse() {
		close(h.caughtUp)
	}
	if h.identity.Cluster != "" {
		h.cluster.Store(&h.identity.Cluster)
	}
	h.meta = newMeta(h)
	if err := h.startTransport(ctx); err != nil {
		return err
	}
	ctx, h.cancel = context.WithCancel(ctx)
	streams := h.identity.streamGroups(h.cfg.Groups)
	for _, id := range slices.Concat([]uint32{Metadata}, streams) {
		cfg := h.groupConfig(id)
		cfg.Required = h.requiresReplica(id)
		h.scaleToReplicaCount(&cfg, id, len(streams))
		g, err := openGroup(ctx, h, id, cfg, h.handlerFor(id))
		if err != nil {
			return errors.Join(err, h.Shutdown())
		}
		h.held.add(g)
		if id == Metadata {
			h.meta.group.Store(g)
		}
	}
	if err := h.identity.recordGroupsCreated(h.cfg.Groups); err != nil {
		return errors.Join(err, h.Shutdown())
	}
	h.meta.registerHandlers()
	h.routines.Go(func() { h.publishGroups(ctx) })
	h.routines.Go(func() { h.watchDisplacement(ctx) })
	h.keeperTasks.Go(func() { newKeeper(h).run(ctx) })
	h.keeperTasks.Go(func() { h.watchRegistry(ctx) })
	return nil
}

// resolveNode returns a node's transport address from Transport.Resolve, the node's row or LastAddress, in that order.
// It does not block.
func (h *Host) resolveNode(node string) (string, bool) {
	if h.cfg.Transport.Resolve != nil {
		if addr, ok := h.cfg.Transport.Resolve(node); ok {
			return addr, true
		}
	}
	if addr, ok := h.meta.raftAddress(node); ok || h.cfg.LastAddress == nil {
		return addr, ok
	}
	return h.cfg.LastAddress(node)
}

// startTransport opens the Raft port. The transport outlives the groups, which use it while they shut down.
func (h *Host) startTransport(ctx context.Context) error {
	tc := h.cfg.Transport
	tc.NodeID, tc.ClusterID = h.cfg.NodeID, h.ClusterID
	tc.HeartbeatTimeout, tc.Embargo = max(h.cfg.Timeouts.Heartbeat, h.cfg.ElectAfter), h.cfg.Timeouts.Heartbeat
	tc.Logger = h.log
	tc.Resolve = h.resolveNode
	var err error
	h.transport, err = transport.New(tc)
	if err != nil {
		return err
	}
	ctx, h.stopTransport = context.WithCancel(context.WithoutCancel(ctx))
	h.routines.Go(func() {
		// Run returns ErrClosed if the host was closed before this goroutine started.
		if err := h.transport.Run(ctx); err != nil && !errors.Is(err, transport.ErrClosed) {
			h.fatal(fmt.Errorf("transport: %w", err))
		}
	})
	return nil
}

func (h *Host) groupConfig(id uint32) groupConfig {
	c := groupConfig{
		Timeouts: h.cfg.Timeouts, ElectAfter: h.cfg.ElectAfter, Retention: h.cfg.Retention, FS: h.cfg.FS,
		Dir: h.cfg.groupDir(id),
		Log: h.cfg.Log, Store: h.cfg.Store, Incarnation: h.identity.newReplicaIncarnation(id),
	}
	if id == Metadata {
		c.Retention = h.cfg.MetaRetention
		c.Log.SegmentSize = h.cfg.MetaSegmentSize
		c.Log.SmallSegments = 0
	}
	return c
}

// requiresReplica reports whether a group's replica must already exist, so that a missing one counts as corrupt. That
// is so if the node created one before and, as far as it knows, belongs to a cluster that has the group.
func (h *Host) requiresReplica(group uint32) bool {
	if h.identity.neverHad(group) {
		return false
	}
	if h.identity.sparse() {
		return group == Metadata || slices.Contains(h.identity.Held, group)
	}
	if h.identity.Cluster == "" || group == Metadata {
		return h.identity.Cluster != ""
	}
	row, at, err := Row[ClusterRow](h.meta, ClusterKey)
	// Without the cluster row, nothing shows that the group is new.
	return err != nil || at.Version == 0 || int(group) <= row.Groups
}

func (h *Host) handlerFor(id uint32) Handler { //nolint:ireturn // what Config.Handler returns
	handler := h.cfg.Handler(id)
	if handler == nil {
		return idleHandler{}
	}
	return handler
}

// idleHandler is the Handler of a group for which Config.Handler has none.
type idleHandler struct{}

// Lead implements Handler.
func (idleHandler) Lead(ctx context.Context, _ *Term) { <-ctx.Done() }

func (h *Host) fatal(err error) {
	if h.failed.CompareAndSwap(nil, &err) {
		h.log.Error("replication failed; the process must stop", zap.Error(err))
	}
	h.cfg.Fatal(err)
}

// Failed returns the first failure that was passed to Config.Fatal, or nil.
func (h *Host) Failed() error {
	if err := h.failed.Load(); err != nil {
		return *err
	}
	return nil
}

// Meta is the metadata group's row store.
func (h *Host) Meta() *Meta { return h.meta }

// Transport returns the node's Raft port. Other parts of the node may add call handlers to it, with kinds from
// FirstFreeKind on.
func (h *Host) Transport() *transport.Transport { return h.transport }

// Incarnation returns the incarnation of the first replica of every group in this data directory. The initial voters
// exchange it before a bootstrap. It is empty while Lost is true: the replicas then have other incarnations, which the
// node's row names.
func (h *Host) Incarnation() string {
	if h.Lost() {
		return ""
	}
	return h.identity.Incarnation
}

// GivenUp returns the server IDs of the replicas that Recover evicted from their groups. They may still form a majority
// of their old configuration, and a higher term of theirs must not make this node drop the entries that it acknowledged
// without them.
func (h *Host) GivenUp() []string { return h.identity.GivenUp }

// ClusterID is the cluster's id, or "" while this node belongs to none.
func (h *Host) ClusterID() string {
	if id := h.cluster.Load(); id != nil {
		return *id
	}
	return ""
}

// openGroupTransport creates the transport for a group's new Raft instance.
func (h *Host) openGroupTransport(g *Group, r *replica) (*transport.GroupTransport, error) {
	return h.transport.Group(transport.GroupConfig{
		ID:       g.id,
		Local:    r.server,
		Source:   source{g, r},
		Holder:   r.snapshots,
		Stall:    r.log.InFlightSince,
		Boottime: h.cfg.Clock.Boottime,
		Tail:     g.unconfirmedTail(r),

		BoottimeCeiling: h.cfg.bootCeiling,
		SnapshotRate:    g.snapshotRate,
		ReplayRate:      g.replayRate,
	})
}

// notifyChanged wakes publishGroups, because the Status of some group may have changed.
func (h *Host) notifyChanged() {
	select {
	case h.statusChanged <- struct{}{}:
	default:
	}
}

// Shutdown stops the stream groups, then the metadata group, then the transport, and waits for the Host's goroutines.
// It does not wait for free space on a full disk, and does not transfer leadership (see Group.Transfer). It is
// idempotent.
func (h *Host) Shutdown() error {
	h.mu.Lock()
	closed := h.closed
	h.closed = true
	h.mu.Unlock()
	if closed {
		return nil
	}
	h.cancel() // writes of rows that wait for a leader give up
	h.meta.close()
	h.keeperTasks.Wait()
	err := h.closeGroups()
	h.stopTransport()
	err = errors.Join(err, h.transport.Close())
	h.routines.Wait()
	return err
}

// closeGroups closes the stream groups concurrently, since a full disk may delay each for a while. It closes the
// metadata group last.
func (h *Host) closeGroups() error {
	groups := h.Groups()
	if len(groups) == 0 {
		return nil
	}
	errs := make([]error, len(groups))
	var closing sync.WaitGroup
	for i, g := range groups[Metadata+1:] {
		closing.Go(func() { errs[i+1] = g.close() })
	}
	closing.Wait()
	errs[Metadata] = groups[Metadata].close()
	return errors.Join(errs...)
}

// stateSpace is the disk space needed to open or create a group's state: a new manifest and small files.
const stateSpace = 1 << 20

// startSpace is the disk space that a start may need: a state and a first log segment for every group.
func (c *Config) startSpace() int64 {
	segment := cmp.Or(c.Log.SmallSegments, c.Log.SegmentSize, seglog.DefaultSegmentSize)
	groups := int64(c.Groups)
	return groups*segment + c.MetaSegmentSize + (groups+1)*stateSpace
}

// explainFullDisk adds the directory and the space needed to the error of a start on a full disk.
func (c *Config) explainFullDisk(err error) error {
	if !errors.Is(err, syscall.ENOSPC) {
		return err
	}
	free := "an unknown number of"
	if u, err := c.FS.GetDiskUsage(c.Dir); err == nil {
		free = fmt.Sprint(u.AvailBytes)
	}
	return fmt.Errorf("the disk of %s is full: %s bytes are free, and a start needs up to %d: %w",
		c.Dir, free, c.startSpace(), err)
}
