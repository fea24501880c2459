package node

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/task"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/transport"
)

const (
	// holdClientsFor bounds how long a restarted node makes clients wait.
	holdClientsFor = 5 * time.Second
	admitPoll      = 10 * time.Millisecond
)

// admitClients lets clients in once a publish through this node reaches the leader of every group. A client that
// reconnects sends its buffered publishes and its pulls at once, and NATS drops those that nobody subscribes to.
func (n *Node) admitClients(ctx context.Context) {
	defer n.hub.AdmitClients()
	if n.view.Restoring() && n.view.FewestVoters() < n.cfg.ExpectedVoters() {
		return // no leader serves before the other nodes have joined
	}
	wait, cancel := context.WithTimeout(ctx, holdClientsFor)
	defer cancel()
	known, served := -1, false
	task.Every(wait, admitPoll, func() bool {
		subscriptions, ok := n.leadersServe(wait)
		if !ok {
			known = -1
			return true
		}
		// A remote leader's subscriptions may still be arriving over the route: wait until they stop growing.
		served, known = subscriptions <= max(known, 0), subscriptions
		return !served
	})
	if !served && ctx.Err() == nil {
		n.log.Warn("admitting clients although some group has no reachable leader", zap.Duration("waited", holdClientsFor))
	}
}

// leadersServe reports whether every group has a leader that serves and is routed, and how many subscriptions
// the remote leaders have announced.
func (n *Node) leadersServe(ctx context.Context) (subscriptions int, ok bool) {
	select {
	case <-n.ready:
	default:
		return 0, false
	}
	if _, down := n.server.LinkDown(); down {
		return 0, false
	}
	for _, g := range n.host.Groups() {
		leader := g.Status().Leader
		if leader == n.cfg.NodeID && n.serves(g.ID()) {
			continue
		}
		up, count := n.hub.Route(leader)
		if !up {
			return 0, false
		}
		call, cancel := context.WithTimeout(ctx, cluster.CallTimeout)
		reply, err := n.host.Transport().Call(call, leader, g.ID(), cluster.CallServing, nil)
		cancel()
		if string(reply) != "true" && !errors.Is(err, transport.ErrRefused) { // an older release lacks the call
			return 0, false
		}
		subscriptions += count
	}
	return subscriptions, n.server.LeadersSubscribe()
}

// serves reports whether this node leads a group and receives its requests.
func (n *Node) serves(group uint32) bool {
	select {
	case <-n.ready:
	default:
		return false
	}
	if group == replication.Metadata {
		return n.meta.Leading()
	}
	return n.server.Serving(group)
}

func (n *Node) onServing(_ context.Context, _ string, group uint32, _ []byte) ([]byte, error) {
	return strconv.AppendBool(nil, n.serves(group)), nil
}

// hubReadiness lists why a client of this node would not be served, as far as the hub is the cause.
func (n *Node) hubReadiness() []string {
	why := append(n.connectionProblems(), describeDown(n.missingUplinks())...)
	if n.hub.HoldsClients() {
		why = append(why, "clients wait until the leader of every group is reachable")
	}
	for _, g := range n.host.Groups() {
		if leader := g.Status().Leader; leader != "" && leader != n.cfg.NodeID {
			if up, _ := n.hub.Route(leader); !up {
				why = append(why, fmt.Sprintf("no route to %s, the leader of group %d", leader, g.ID()))
			}
		}
	}
	return why
}
