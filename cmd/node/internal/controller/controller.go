package controller

import (
	"context"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/config"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/task"
	"github.com/holdfast-mq/holdfast/replication"
)

// Transfers moves the leadership of groups; see frontend.Transfers.
type Transfers interface {
	Transfer(ctx context.Context, g *replication.Group, to string) error
	TryTransfer(ctx context.Context, g *replication.Group, to string)
	PreferredSuccessors(g *replication.Group) []string
	AttachedAmong(ctx context.Context, ids []string) []string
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
	sightings    map[string]*sighting
	leadingSince time.Time         // since when this node leads group 0
	reasons      map[uint32]string // why each group's next change waits, as last logged
	balance      *balance

	mu      sync.Mutex
	queries []pendingQuery // guarded by mu
}

// New returns a controller that does nothing until Run.
func New(cfg *config.Settings, view *cluster.View, surveyor *cluster.Surveyor, t Transfers, s State) *Controller {
	return &Controller{
		cfg: cfg, log: cfg.Logger, host: view.Host, meta: view.Meta, peers: view.Peers, view: view,
		surveyor: surveyor, transfers: t, state: s,
		sightings: make(map[string]*sighting), reasons: make(map[uint32]string), balance: newBalance(),
	}
}

// HandleCalls serves cluster.CallPending.
func (c *Controller) HandleCalls() { c.host.Transport().Handle(cluster.CallPending, c.onPending) }

// hurryFor is how long rounds run every cluster.FastTick after the membership changed.
const hurryFor = 3 * time.Second

// Run decides, as leader of group 0, who is to be in the groups, and brings
// the groups that this node leads there.
func (c *Controller) Run(ctx context.Context) {
	var (
		version       uint64
		last, changed time.Time
	)
	task.Every(ctx, cluster.FastTick, func() bool {
		if row, _ := c.meta.Get(cluster.MembershipKey); row.Version != version {
			version, changed = row.Version, time.Now()
		}
		queries := c.takeQueries()
		if len(queries) == 0 && time.Since(changed) > hurryFor && time.Since(last) < cluster.MembershipTick-cluster.FastTick/2 {
			return true
		}
		last = time.Now()
		c.govern(ctx, c.gather(), queries)
		for _, g := range c.host.Groups() {
			c.step(ctx, g)
		}
		c.finishRestore(ctx)
		c.spread(ctx)
		c.prune()
		return true
	})
}
