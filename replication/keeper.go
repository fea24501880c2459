package replication

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/replication/placement"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// keeperPause is the minimum time between two rounds of a keeper. The metadata group may change much more often.
	keeperPause = 50 * time.Millisecond
	// A step is repeated after waitRetry if it needs a leader that did not agree, and after failRetry if it failed here.
	waitRetry = 250 * time.Millisecond
	failRetry = 5 * time.Second
)

// restoringKey is the row that exists until a restored cluster has all its groups and voters.
const restoringKey = "restored"

// A keeper makes the replicas of a node follow the placement rows. It derives each step from the rows and the data
// directory alone, so it continues after a crash wherever that left off. Groups do not wait for each other.
type keeper struct {
	host *Host
	log  *zap.Logger
	wake chan struct{} // a step has ended; cap 1

	mu      sync.Mutex // guards the fields below
	busy    map[uint32]bool
	failing map[uint32]bool // the latest step failed, and that was logged
}

func newKeeper(h *Host) *keeper {
	return &keeper{
		host: h, log: h.log, wake: make(chan struct{}, 1), busy: make(map[uint32]bool), failing: make(map[uint32]bool),
	}
}

// run returns when ctx has ended and no step is in progress.
func (k *keeper) run(ctx context.Context) {
	var steps sync.WaitGroup
	defer steps.Wait()
	changes, stop := k.host.meta.Watch()
	defer stop()
	for {
		var retry <-chan time.Time
		if err := k.startSteps(ctx, &steps); err != nil {
			k.log.Warn("cannot compare this node's replicas with the placement; retrying", zap.Error(err))
			retry = time.After(failRetry)
		}
		sleep(ctx, keeperPause)
		select {
		case <-changes:
		case <-k.wake:
		case <-retry:
		case <-ctx.Done():
			return
		}
	}
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

// startSteps starts a step for each group that needs one and has none in progress.
func (k *keeper) startSteps(ctx context.Context, steps *sync.WaitGroup) error {
	s, err := k.readSituation()
	if isDamage(err) || errors.Is(err, record.ErrClosed) {
		return nil // the repair of the metadata group is a change, which starts the next round
	}
	if err != nil || s == nil {
		return err
	}
	// From here on the directory may have any set of groups.
	if err := k.host.editHeld(func(held []uint32) []uint32 { return held }); err != nil {
		return err
	}
	for _, id := range s.groups() {
		if k.nextStep(s, id) == stepNone || !k.markBusy(id) {
			continue
		}
		steps.Go(func() { k.finishStep(ctx, id, k.runStep(ctx, id)) })
	}
	return nil
}

// markBusy reserves a group for one step. It returns false if a step is in progress.
func (k *keeper) markBusy(id uint32) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.busy[id] {
		return false
	}
	k.busy[id] = true
	return true
}

// finishStep reports the result of a step, waits if it failed, and asks for the next round.
func (k *keeper) finishStep(ctx context.Context, id uint32, err error) {
	failed := err != nil && !errors.Is(err, errWaiting) && ctx.Err() == nil
	k.mu.Lock()
	known := k.failing[id]
	delete(k.failing, id)
	if failed {
		k.failing[id] = true
	}
	k.mu.Unlock()
	if failed && !known {
		k.log.Warn("cannot create or delete a replica; retrying", zap.Uint32("group", id), zap.Error(err))
	} else if err != nil {
		k.log.Debug("a replica does not follow its placement yet", zap.Uint32("group", id), zap.Error(err))
	}
	if failed {
		sleep(ctx, failRetry)
	} else if err != nil {
		sleep(ctx, waitRetry)
	}
	k.mu.Lock()
	delete(k.busy, id)
	k.mu.Unlock()
	select {
	case k.wake <- struct{}{}:
	default:
	}
}

// situation is the input of a keeper's decisions: the rows of the metadata group and the data directory.
type situation struct {
	lastGroup  uint32
	restoring  bool // a group may still lack its row
	rows       map[uint32]versionedPlacement
	registered map[uint32]string // this node's replicas in its registry row
	held       []*Group
	// The groups that NODE lists, that have a directory, and that have a discarded one.
	listed, onDisk, discarded []uint32
}

// versionedPlacement is a placement row with its version.
type versionedPlacement struct {
	placement.Row
	version uint64
}

// readSituation reads the situation. It returns nil if the node has no cluster, or its cluster has no placement rows.
func (k *keeper) readSituation() (*situation, error) {
	h := k.host
	// Read these two rows before the placement rows. Every group up to LastGroup got its row earlier, so a missing one
	// was deleted.
	cluster, _, err := Row[ClusterRow](h.meta, ClusterKey)
	if err != nil || cluster.LastGroup == 0 {
		return nil, err
	}
	restored, err := h.meta.Get(restoringKey)
	if err != nil {
		return nil, err
	}
	s := &situation{
		lastGroup: cluster.LastGroup, restoring: restored.Version != 0, rows: make(map[uint32]versionedPlacement),
	}
	var bad error
	err = h.meta.Scan(PlacementPrefix, func(at record.MetaRow) bool {
		var row placement.Row
		row, bad = decodeRow[placement.Row](at)
		s.rows[row.Group] = versionedPlacement{row, at.Version}
		return bad == nil
	})
	if err := errors.Join(err, bad); err != nil {
		return nil, err
	}
	// The rows must be those of the cluster that owns the directory.
	if err := h.learnCluster(); err != nil || h.ClusterID() != cluster.ID {
		return nil, err
	}
	node, _, _ := Row[NodeRow](h.meta, NodeKey(h.cfg.NodeID)) // an unreadable row registers nothing
	s.registered = node.Servers
	s.held = h.Groups()
	s.listed = h.listedGroups()
	s.onDisk, err = groupsOnDisk(h.cfg.FS, h.cfg.Dir, "")
	if err != nil {
		return nil, err
	}
	s.discarded, err = groupsOnDisk(h.cfg.FS, h.cfg.Dir, deletedSuffix)
	return s, err
}

// groups returns the stream groups that have a row or any trace on this node.
func (s *situation) groups() []uint32 {
	ids := slices.Concat(s.onDisk, s.discarded, slices.Collect(maps.Keys(s.rows)))
	for _, g := range s.held {
		ids = append(ids, g.id)
	}
	slices.Sort(ids)
	return slices.DeleteFunc(slices.Compact(ids), func(id uint32) bool { return id == Metadata })
}

// stepKind is the next action for one group.
type stepKind int

const (
	stepNone      stepKind = iota
	stepPurge              // finish the deletion of a discarded replica
	stepAdopt              // open a replica whose creation or deletion was interrupted, and list it in NODE
	stepCreate             // create an empty replica
	stepRegister           // tell the cluster about an empty replica
	stepBootstrap          // give a new group its first configuration
	stepLeave              // delete a replica that its group has removed
	stepRetire             // delete a replica of a group that does not exist
)

// nextStep chooses the step for a group. It does not use the network.
func (k *keeper) nextStep(s *situation, id uint32) stepKind {
	row, exists := s.rows[id]
	desired := exists && row.Has(k.host.cfg.NodeID)
	i, held := searchGroup(s.held, id)
	switch {
	case slices.Contains(s.discarded, id):
		return stepPurge
	case !held && slices.Contains(s.onDisk, id), held && desired && !slices.Contains(s.listed, id):
		return stepAdopt
	case !held && desired:
		return stepCreate
	case !held:
		return stepNone
	case desired:
		return k.nextForDesired(s, s.held[i])
	}
	return k.nextForSurplus(s, s.held[i])
}

// nextForDesired chooses the step for a replica that this node holds and should hold.
func (k *keeper) nextForDesired(s *situation, g *Group) stepKind {
	row := s.rows[g.id]
	switch {
	case !g.isEmpty():
		return stepNone
	case s.registered[g.id] != g.Server():
		return stepRegister
	case row.State != placement.New || row.Founder != k.host.cfg.NodeID:
		return stepNone
	case row.FounderServer != "" && row.FounderServer != g.Server():
		return stepNone // the replica that the row names is gone; the number will be retired
	}
	if group, _, err := Row[GroupRow](k.host.meta, GroupKey(g.id)); err != nil || group.Term != 0 {
		return stepNone
	}
	return stepBootstrap
}

// nextForSurplus chooses the step for a replica that this node holds, but that no placement row assigns to it.
func (k *keeper) nextForSurplus(s *situation, g *Group) stepKind {
	row, exists := s.rows[g.id]
	if s.restoring || row.Uniform {
		return stepNone // every node that stays is about to be listed
	}
	if !exists {
		// A higher number is that of a row which has not arrived yet, unless the replica was never used.
		if g.id <= s.lastGroup || g.isEmpty() {
			return stepRetire
		}
		return stepNone
	}
	group, _, err := Row[GroupRow](k.host.meta, GroupKey(g.id))
	if err != nil || hasNode(group.Members, k.host.cfg.NodeID) {
		return stepNone
	}
	return stepLeave
}

func hasNode(members []Member, node string) bool {
	return slices.ContainsFunc(members, func(m Member) bool { return m.Node == node })
}

// isEmpty reports whether the replica runs and has never had an entry or a snapshot.
func (g *Group) isEmpty() bool {
	in := g.instance.Load()
	return in != nil && in.raft.LastIndex() == 0
}
