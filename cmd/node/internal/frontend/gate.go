package frontend

import (
	"context"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/task"
	"github.com/holdfast-mq/holdfast/ingress"
	"github.com/holdfast-mq/holdfast/replication"
)

// A Gate holds the leaders of the stream groups back until ingress runs. It exists before the Raft host, which may elect
// this node at once.
type Gate struct {
	opened chan struct{}
	// Set before opened is closed.
	view   *cluster.View
	server *ingress.Server
}

// NewGate returns a closed gate.
func NewGate() *Gate { return &Gate{opened: make(chan struct{})} }

func (g *Gate) open(view *cluster.View, server *ingress.Server) {
	g.view, g.server = view, server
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
func (g *Gate) Handler(group uint32) replication.Handler { //nolint:ireturn // as the port wants it
	if group == replication.Metadata {
		return nil
	}
	return leader{g, group}
}

type leader struct {
	gate  *Gate
	group uint32
}

// Lead implements replication.Handler. A restored cluster serves only once it has its voters.
func (l leader) Lead(ctx context.Context, t *replication.Term) {
	select {
	case <-l.gate.opened:
	case <-ctx.Done():
		return
	}
	view := l.gate.view
	if task.Every(ctx, cluster.PollInterval, view.Restoring); ctx.Err() != nil {
		return
	}
	l.gate.server.Lead(ctx, l.group, t, rows{view.Host.Group(l.group).Reader()})
}
