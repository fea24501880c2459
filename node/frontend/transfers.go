package frontend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/ingress/hub"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/host/slowdisk"
	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Transfers moves the leadership of groups to other nodes without a gap for clients.
type Transfers struct {
	cfg   *config.Settings
	log   *zap.Logger
	host  *replication.Host
	view  *cluster.View
	tasks *task.Group
	gate  *Gate
	hub   *hub.Hub // nil until it has started

	ownDisk func() slowdisk.Reading
	disks   atomic.Pointer[diskReadings] // of the other voters; see WatchDisks
}

// HandleCalls serves cluster.CallTransfer, cluster.CallRoutes and cluster.CallDiskSpeed.
func (t *Transfers) HandleCalls() {
	t.host.Transport().Handle(cluster.CallTransfer, t.onForwardedTransfer)
	t.host.Transport().Handle(cluster.CallRoutes, t.onRoutes)
	t.host.Transport().Handle(cluster.CallDiskSpeed, t.onDiskSpeed)
}

const (
	// forwardedTimeout bounds a transfer that another node has asked for.
	forwardedTimeout = time.Minute
	// leaseTimeout bounds the wait for the lease after a failed transfer. It spans several heartbeats.
	leaseTimeout = time.Second
	// An operator's transfer is repeated at retryInterval until retryWindow has passed.
	retryInterval = 100 * time.Millisecond
	retryWindow   = 2 * time.Second
)

// Transfer moves the leadership of a group to a node, or to the best one if to is empty, without a gap for
// clients. Every planned transfer goes through it.
func (t *Transfers) Transfer(ctx context.Context, g *replication.Group, to string) error {
	transfer := func(ctx context.Context) error {
		targets := []string{to}
		if to == "" {
			targets = append(t.attachedFirst(ctx, t.PreferredSuccessors(g)), "")
		}
		err := transferToAny(ctx, targets, g.Transfer)
		if err != nil {
			awaitLease(ctx, g)
		}
		return err
	}
	if t.gate.isOpen() {
		return t.gate.server.Transfer(ctx, g.ID(), transfer)
	}
	return transfer(ctx)
}

// transferToAny tries the targets in turn while this node leads. A voter that restarted a moment ago is up to date,
// but rejects the leadership until it may vote again.
func transferToAny(ctx context.Context, targets []string, transfer func(context.Context, string) error) (err error) {
	for _, id := range targets {
		err = transfer(ctx, id)
		if err == nil || errors.Is(err, record.ErrNotLeader) || ctx.Err() != nil {
			break
		}
	}
	return err
}

// awaitLease waits until the leader can serve again, or its term ends. A failed transfer voids the lease until the target
// acknowledges another append. If ingress resumed before that, the publishes that it held back would fail.
func awaitLease(ctx context.Context, g *replication.Group) {
	ctx, cancel := context.WithTimeout(ctx, leaseTimeout)
	defer cancel()
	task.Every(ctx, cluster.PollInterval, func() bool {
		term := g.Term()
		return term != nil && term.Check() != nil
	})
}

// retryTransfer repeats a failed transfer for a short time. A healthy voter is unfit for a moment after a stall or a
// restart, and rejects a transfer on a new connection that has not yet carried an append.
func retryTransfer(ctx context.Context, transfer func() error) error {
	ctx, cancel := context.WithTimeout(ctx, retryWindow)
	defer cancel()
	var previous error
	for {
		err := transfer()
		switch {
		case err == nil:
			return nil
		case errors.Is(err, record.ErrNotLeader):
			// A failed attempt may have taken effect. ErrNotLeader would make the caller move the group a second time.
			return cmp.Or(previous, err)
		}
		previous = err
		select {
		case <-ctx.Done():
			return err
		case <-time.After(retryInterval): // clients are served meanwhile
		}
	}
}

// LowDisk is cluster.Announcer.LowDisk.
func (t *Transfers) LowDisk(node string) (low, known bool) {
	if !t.gate.isOpen() {
		return false, false
	}
	return t.gate.announcer.LowDisk(node)
}

// PreferredSuccessors lists the voters that are staying and whose hub is connected, the most up to date first, and those
// whose disks are slow or low on space last.
func (t *Transfers) PreferredSuccessors(g *replication.Group) []string {
	if t.hub == nil {
		return nil
	}
	routed, err := t.hub.RouteNames()
	if err != nil {
		return nil
	}
	return t.successorsAmong(g, func(id string) bool { return slices.Contains(routed, id) })
}

// successorsAmong lists the eligible voters that are staying, in the order of PreferredSuccessors.
func (t *Transfers) successorsAmong(g *replication.Group, eligible func(node string) bool) []string {
	desired, _ := t.view.Desired()
	if layout := t.view.Layout(); g.ID() != replication.Metadata && layout.Placed {
		desired = layout.Desired(g.ID())
	}
	match := make(map[string]uint64)
	for _, p := range g.Progress() {
		match[p.Server] = p.Match
	}
	members := slices.DeleteFunc(g.Status().Members, func(m replication.Member) bool {
		draining := slices.ContainsFunc(t.view.Peers.Members(), func(p discovery.Member) bool {
			return p.NodeID == m.Node && p.Tags.Draining
		})
		return !m.Voter || draining || !eligible(m.Node) || !slices.Contains(desired.Voters, m.Node)
	})
	slices.SortStableFunc(members, func(a, b replication.Member) int {
		return cmp.Compare(match[b.Server], match[a.Server])
	})
	var ids, last []string
	for _, m := range members {
		if low, _ := t.LowDisk(m.Node); low || t.SlowDisk(m.Node) {
			last = append(last, m.Node)
		} else {
			ids = append(ids, m.Node)
		}
	}
	return append(ids, last...)
}

// TryTransfer makes one attempt of Transfer, and only logs a failure.
func (t *Transfers) TryTransfer(ctx context.Context, g *replication.Group, to string) {
	ctx, cancel := context.WithTimeout(ctx, cluster.TransferTimeout)
	defer cancel()
	if err := t.Transfer(ctx, g, to); err != nil && !errors.Is(err, record.ErrNotLeader) {
		t.log.Info("leadership was not transferred", zap.Uint32("group", g.ID()), zap.Error(err))
	}
}

// TransferAll transfers every group that this node leads.
func (t *Transfers) TransferAll(ctx context.Context) {
	transferIfLeading := func(g *replication.Group) {
		if ctx.Err() == nil && g.Term() != nil && len(g.Status().Members) > 1 {
			t.TryTransfer(ctx, g, "")
		}
	}
	var wg sync.WaitGroup
	for _, g := range t.host.Groups()[1:] {
		wg.Go(func() { transferIfLeading(g) })
	}
	wg.Wait()
	transferIfLeading(t.host.Group(replication.Metadata)) // last, because it records the other groups' new leaders
}

// resignGroup implements ports.Cluster.Resign. It transfers the group in the background.
func (t *Transfers) resignGroup(group uint32) {
	t.tasks.Go(func(ctx context.Context) {
		if err := t.stepDown(ctx, group, ""); err != nil {
			t.log.Warn("cannot transfer leadership", zap.Uint32("group", group), zap.Error(err))
		}
	})
}

// stepDown implements ports.Cluster.StepDown.
func (t *Transfers) stepDown(ctx context.Context, group uint32, to string) error {
	g := t.host.Group(group)
	if g == nil {
		return record.ErrNotLeader
	}
	ctx, cancel := context.WithTimeout(ctx, cluster.TransferTimeout)
	defer cancel()
	return t.Transfer(ctx, g, to)
}

// TransferAndWait moves a group that this node leads to a node, or to the best one, and returns the new leader.
func (t *Transfers) TransferAndWait(ctx context.Context, g *replication.Group, to string) (string, error) {
	switch {
	case g.Term() == nil:
		return "", record.ErrNotLeader
	case to == t.cfg.NodeID:
		return to, nil
	case to != "" && !t.view.Configured()[to]:
		return "", fmt.Errorf("%w: there is no node %s in the cluster, or it no longer holds any group",
			record.ErrNotFound, to)
	case to != "" && !slices.ContainsFunc(g.Status().Members, func(m replication.Member) bool { return m.Node == to }):
		return "", fmt.Errorf("%w: %s holds no copy of group %d; `holdfast cluster status` shows the nodes that do",
			record.ErrRefused, to, g.ID())
	case to == "" && t.view.Voters(g.ID()) == 1:
		return "", fmt.Errorf("%w: %s is the only voter of group %d", record.ErrRefused, t.cfg.NodeID, g.ID())
	}
	err := retryTransfer(ctx, func() error { return t.Transfer(ctx, g, to) })
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, cluster.TransferTimeout)
	defer cancel()
	leader := ""
	task.Every(ctx, cluster.PollInterval, func() bool {
		leader, _ = t.view.Leader(g.ID())
		return leader == ""
	})
	return leader, nil
}

// Forward asks the leader of a group to transfer it, and returns the new leader.
func (t *Transfers) Forward(ctx context.Context, group uint32, leader, to string) (string, error) {
	b, err := t.host.Transport().Call(ctx, leader, group, cluster.CallTransfer, []byte(to))
	return string(b), err
}

func (t *Transfers) onForwardedTransfer(ctx context.Context, _ string, group uint32, to []byte) ([]byte, error) {
	g := t.host.Group(group)
	if g == nil {
		return nil, fmt.Errorf("group %d: %w", group, record.ErrNotFound)
	}
	ctx, cancel := context.WithTimeout(ctx, forwardedTimeout)
	defer cancel()
	leader, err := t.TransferAndWait(ctx, g, string(to))
	return []byte(leader), err
}

// linkDownLimit is how long a leader may be without its hub link or uplink before it transfers its groups.
const linkDownLimit = time.Second

// WatchLink transfers this node's groups while its hub link is down. That includes the metadata group, whose leader also
// replies to clients. The state of other nodes' links is unknown, so the target is a random voter. If its link is down
// too, it transfers the group again.
func (t *Transfers) WatchLink(ctx context.Context) {
	task.Every(ctx, linkDownLimit/4, func() bool {
		since, down := t.gate.server.LinkDown()
		if !down || time.Since(since) <= linkDownLimit {
			return true
		}
		for _, g := range slices.Backward(t.host.Groups()) {
			if to := t.randomOtherVoter(g); g.Term() != nil && to != "" {
				t.TryTransfer(ctx, g, to)
			}
		}
		return true
	})
}

// randomOtherVoter returns a random voter of a group other than this node, or "".
func (t *Transfers) randomOtherVoter(g *replication.Group) string {
	var others []string
	for _, m := range g.Status().Members {
		if m.Voter && m.Node != t.cfg.NodeID {
			others = append(others, m.Node)
		}
	}
	if len(others) == 0 {
		return ""
	}
	return others[rand.IntN(len(others))] //nolint:gosec // no secret
}
