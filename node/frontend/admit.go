package frontend

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/replication"
)

const (
	// holdClientsFor bounds how long a restarted node makes clients wait.
	holdClientsFor = 5 * time.Second
	admitPoll      = 10 * time.Millisecond
	// leaderlessWait is how long a placed group without a leader holds clients back once the metadata group has one.
	leaderlessWait = 2 * time.Second
)

// admitClients lets clients in once a publish through this node reaches the leader of every group. A client that
// reconnects sends its buffered publishes and its pulls at once, and NATS drops those that nobody subscribes to.
func (f *Frontend) admitClients(ctx context.Context) {
	defer f.Hub.AdmitClients()
	if f.view.Restoring() && f.view.RestoreObstacle() != "" {
		return // no leader serves before the other nodes have joined
	}
	wait, cancel := context.WithTimeout(ctx, holdClientsFor)
	defer cancel()
	known, served := -1, false
	var ledSince time.Time
	task.Every(wait, admitPoll, func() bool {
		if leader, _ := f.view.Leader(replication.Metadata); leader == "" || ledSince.IsZero() {
			ledSince = time.Now()
		}
		groups := append([]uint32{replication.Metadata}, f.servingGroups()...)
		all := len(groups)
		if f.view.Layout().Placed && time.Since(ledSince) > leaderlessWait {
			groups = slices.DeleteFunc(groups, f.isLeaderless)
		}
		subscriptions, ok := f.leadersServe(wait, groups)
		ok = ok && (len(groups) < all || f.Server.LeadersSubscribe())
		if !ok {
			known = -1
			return true
		}
		// A remote leader's subscriptions may still be arriving over the route: wait until they stop growing.
		served, known = subscriptions <= max(known, 0), subscriptions
		return !served
	})
	if !served && ctx.Err() == nil {
		f.log.Warn("admitting clients although some group has no reachable leader", zap.Duration("waited", holdClientsFor))
	}
}

func (f *Frontend) isLeaderless(group uint32) bool {
	leader, _ := f.view.Leader(group)
	return leader == ""
}

// leadersServe reports whether each group has a leader that serves and is routed, and how many subscriptions
// the remote leaders have announced.
func (f *Frontend) leadersServe(ctx context.Context, groups []uint32) (subscriptions int, ok bool) {
	if !f.gate.isOpen() {
		return 0, false
	}
	if _, down := f.Server.LinkDown(); down {
		return 0, false
	}
	for _, group := range groups {
		leader, _ := f.view.Leader(group)
		if leader == f.cfg.NodeID && f.servesGroup(group) {
			continue
		}
		up, count := f.Hub.Route(leader)
		if !up || count == 0 {
			return 0, false
		}
		call, cancel := context.WithTimeout(ctx, cluster.CallTimeout)
		reply, _ := f.host.Transport().Call(call, leader, group, cluster.CallServing, nil)
		cancel()
		if string(reply) != "true" {
			return 0, false
		}
		subscriptions += count
	}
	return subscriptions, true
}

// servesGroup reports whether this node leads a group and receives its requests.
func (f *Frontend) servesGroup(group uint32) bool {
	if !f.gate.isOpen() {
		return false
	}
	if group == replication.Metadata {
		return f.view.Meta.Leading()
	}
	return f.Server.Serving(group)
}

func (f *Frontend) onServing(_ context.Context, _ string, group uint32, _ []byte) ([]byte, error) {
	return strconv.AppendBool(nil, f.servesGroup(group)), nil
}

// A Gate holds the leaders of the stream groups back until ingress runs. It exists before the Raft host, which may elect
// this node at once.
type Gate struct {
	opened chan struct{}
	// Set before opened is closed.
	view      *cluster.View
	server    *ingress.Server
	announcer *cluster.Announcer

	ledSince sync.Map // group number to the time.Time at which this node last began to lead it
}

// NewGate returns a closed gate.
func NewGate() *Gate { return &Gate{opened: make(chan struct{})} }

func (g *Gate) open(view *cluster.View, server *ingress.Server, announcer *cluster.Announcer) {
	g.view = view
	g.server = server
	g.announcer = announcer
	close(g.opened)
}

func (g *Gate) isOpen() bool {
	select {
	case <-g.opened:
		return true
	default:
		return false
	}
}

// Handler implements replication.Config.Handler: ingress leads the stream groups.
func (g *Gate) Handler(group uint32) replication.Handler { //nolint:ireturn // required by the interface
	if group == replication.Metadata {
		return nil
	}
	return gatedHandler{g, group}
}

type gatedHandler struct {
	gate  *Gate
	group uint32
}

// Lead implements replication.Handler. A restored cluster serves only once it has its voters, and an outdated one only
// once its level has risen.
func (l gatedHandler) Lead(ctx context.Context, t *replication.Term) {
	select {
	case <-l.gate.opened:
	case <-ctx.Done():
		return
	}
	view := l.gate.view
	if task.Every(ctx, cluster.PollInterval, func() bool { return view.Restoring() || view.Outdated() }); ctx.Err() != nil {
		return
	}
	l.gate.announcer.Wake()
	l.gate.ledSince.Store(l.group, time.Unix(0, t.Now()).UTC())
	l.gate.server.Lead(ctx, l.group, t, t.Group().Reader())
}
