package node

import (
	"context"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/bootstrap"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/controller"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/lifecycle"
)

// join starts what makes this node a member: gossip, and, where there is no state
// anywhere, the first configuration. It does not wait for the others.
func (n *Node) join(ctx context.Context) error {
	n.boot = bootstrap.New(n.cfg, n.view, n.auth.Keyring)
	n.boot.HandleCalls()
	n.member = lifecycle.NewMember(n.cfg, n.view, n.state, lifecycle.Node{
		Addresses: n.front.Hub, TransferAll: n.front.Transfers.TransferAll, Ready: func() bool { return len(n.readiness()) == 0 },
	})
	n.member.HandleCalls()
	n.surveyor.HandleCalls()
	control := controller.New(n.cfg, n.view, n.surveyor, n.front.Transfers, n.state)
	control.HandleCalls()
	n.front.Transfers.HandleCalls()
	n.clocks.HandleCalls()
	if len(n.cfg.Peers) == 0 && n.cfg.SerfListen != "" {
		if err := n.member.StartGossip(n.tasks, n.auth, n.boot); err != nil {
			return err
		}
	}
	if err := n.boot.Start(ctx, n.tasks); err != nil {
		return err
	}
	n.member.Start(n.tasks)
	n.tasks.Go(control.Run)
	n.tasks.Go(n.front.Transfers.WatchLink)
	return nil
}
