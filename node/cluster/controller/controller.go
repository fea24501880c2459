package controller

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Transfers moves the leadership of groups; see frontend.Transfers.
type Transfers interface {
	Transfer(ctx context.Context, g *replication.Group, to string) error
	TryTransfer(ctx context.Context, g *replication.Group, to string)
	PreferredSuccessors(g *replication.Group) []string
	HasRoute(node string) bool
	AttachedAmong(ctx context.Context, ids []string) []string
	LowDisk(node string) (low, known bool)
	SlowDisk(node string) bool
}

// State is the phase of this process; see lifecycle.State.
type State interface {
	Started() time.Time
	Transition() string
}

// A Controller changes the members and leaders of the groups that this node leads.
type Controller struct {
	cfg       *config.Settings
	log       *zap.Logger
	host      *replication.Host
	meta      *cluster.Meta
	peers     *cluster.Peers
	view      *cluster.View
	surveyor  *cluster.Surveyor
	transfers Transfers
	state     State

	// Used only by the goroutine of Run.
	histories    map[string]*nodeHistory
	leadingSince time.Time         // since when this node has led the metadata group
	reasons      map[uint32]string // why each group's next change waits, as last logged
	balancer     *balancer
	placer       *placer
	evacuated    map[uint32]sentGroup // the last attempt to move each group off this node's low disk

	mu      sync.Mutex
	queries []pendingQuery // guarded by mu
}

// New returns a controller that does nothing until Run.
func New(cfg *config.Settings, view *cluster.View, surveyor *cluster.Surveyor, t Transfers, s State) *Controller {
	return &Controller{
		cfg: cfg, log: cfg.Logger, host: view.Host, meta: view.Meta, peers: view.Peers, view: view,
		surveyor: surveyor, transfers: t, state: s,
		histories: make(map[string]*nodeHistory), reasons: make(map[uint32]string), balancer: newBalancer(),
		placer: newPlacer(cfg, view), evacuated: make(map[uint32]sentGroup),
	}
}

// HandleCalls serves cluster.CallPending.
func (c *Controller) HandleCalls() { c.host.Transport().Handle(cluster.CallPending, c.onPending) }

// fastRoundsFor is how long rounds run every cluster.FastTick after the membership or a placement changed.
const fastRoundsFor = 3 * time.Second

// Run runs the membership loop until ctx ends.
func (c *Controller) Run(ctx context.Context) {
	var (
		layout        *cluster.Layout
		last, changed time.Time
	)
	task.Every(ctx, cluster.FastTick, func() bool {
		if now := c.view.Layout(); now != layout {
			layout, changed = now, time.Now()
		}
		queries := c.takeQueries()
		idle := len(queries) == 0 && time.Since(changed) > fastRoundsFor
		if idle && time.Since(last) < cluster.MembershipTick-cluster.FastTick/2 {
			return true
		}
		last = time.Now()
		c.runMetadataRound(ctx, c.collectNodes(), queries)
		for _, g := range c.host.Groups() {
			c.reconfigureGroup(ctx, g)
		}
		c.finishRestore(ctx)
		c.leaveLowDisk(ctx)
		c.balanceLeaders(ctx)
		c.pruneForgotten()
		c.placer.logCopiesNote()
		return true
	})
}

// A pendingQuery is a CallPending that waits for the next round of Run.
type pendingQuery struct {
	node  string
	reply chan pendingReply // buffered
}

type pendingReply struct {
	change string
	err    error
}

// onPending replies with the change of voters that the caller should wait for, or with nothing. The reply is based
// on a decision made after the call arrived.
func (c *Controller) onPending(ctx context.Context, from string, _ uint32, _ []byte) ([]byte, error) {
	q := pendingQuery{from, make(chan pendingReply, 1)}
	c.mu.Lock()
	c.queries = append(c.queries, q)
	c.mu.Unlock()
	select {
	case r := <-q.reply:
		return []byte(r.change), r.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// describePendingChange describes the change of voters that is under way, or that is about to give a vote to the node id.
func (c *Controller) describePendingChange(id string, nodes []membership.Node, s *cluster.Survey) string {
	desired, _ := c.view.Desired()
	if !s.Stopping[id] && !slices.Contains(desired.Voters, id) &&
		membership.Expects(c.cfg.MembershipRules(), desired, withSilentAsDead(nodes, s), id) {
		return "this node is about to become a voter"
	}
	return c.view.ChangingVoters(desired, s)
}

// withSilentAsDead returns a copy of nodes in which those that did not reply to the survey are not alive. Gossip takes
// seconds to notice a killed voter, and its replacement must not report ready in that time.
func withSilentAsDead(nodes []membership.Node, s *cluster.Survey) []membership.Node {
	nodes = slices.Clone(nodes)
	for i := range nodes {
		nodes[i].Alive = nodes[i].Alive && !s.Unreachable[nodes[i].ID]
	}
	return nodes
}

// errNotMetadataLeader is the reply to CallPending from a node that does not lead the metadata group.
var errNotMetadataLeader = fmt.Errorf("%w: of group 0", record.ErrNotLeader)

// takeQueries returns the queries that arrived since the last call.
func (c *Controller) takeQueries() []pendingQuery {
	c.mu.Lock()
	defer c.mu.Unlock()
	queries := c.queries
	c.queries = nil
	return queries
}
