package node

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/node/cluster/lifecycle"
)

// Evacuate begins the graceful shutdown of a node with KeepQuorum, or in a cluster with a number of copies. The node keeps
// serving. The channel is closed when the node may stop or ctx has ended, and Stop must follow. On any other node Evacuate
// does nothing and returns nil.
func (n *Node) Evacuate(ctx context.Context) <-chan struct{} {
	if !n.view.Layout().Limited() && !n.cfg.KeepQuorum {
		return nil
	}
	n.state.BeginStop()
	done := make(chan struct{})
	n.tasks.Go(func(running context.Context) {
		defer close(done)
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		context.AfterFunc(running, cancel)
		n.member.Evacuate(ctx)
		if n.cfg.KeepQuorum {
			lifecycle.KeepQuorum(ctx, n.surveyor, n.state, n.log)
		}
	})
	return done
}

// Stop shuts the node down gracefully. It is idempotent, and also undoes a start that failed. Unless Evacuate came first,
// it waits for copies like Evacuate, for at most half of the time that ctx allows.
func (n *Node) Stop(ctx context.Context) error {
	n.stopOnce.Do(func() { n.stopErr = n.stopParts(ctx) })
	return n.stopErr
}

// transferTimeout bounds the transfer of all leaderships in a graceful shutdown.
const transferTimeout = 5 * time.Second

func (n *Node) stopParts(ctx context.Context) error {
	var errs []error
	n.state.BeginStop()
	var announced sync.WaitGroup
	if n.member != nil {
		n.member.Retire(ctx)
		announced.Go(func() { n.member.AnnouncePhase(ctx) })
	}
	if n.host != nil {
		transfer, cancel := context.WithTimeout(ctx, transferTimeout)
		n.front.Transfers.TransferAll(transfer) // a planned change of leader takes milliseconds, an unplanned one seconds
		cancel()
		n.front.Drain(ctx) // for the groups that no other node could take
		announced.Wait()
		errs = append(errs, n.host.Shutdown()) // ends the terms: every publish gets a reply
	}
	n.tasks.Cancel()
	if gossip := n.peers.Gossip(); gossip != nil {
		gossip.Shutdown()
	}
	if n.front != nil {
		n.front.Close(ctx)
	}
	n.tasks.Wait()
	if n.admin != nil {
		errs = append(errs, n.admin.Close()) // late, so that it reports the shutdown in progress
	}
	if n.shared != nil {
		n.shared.Close()
	}
	errs = append(errs, n.lock.Release()) // last: a successor may use the directory
	return errors.Join(errs...)
}
