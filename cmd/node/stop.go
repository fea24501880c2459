package node

import (
	"context"
	"errors"
	"sync"
	"time"
)

// Stop ends the node; it is idempotent.
func (n *Node) Stop(ctx context.Context) error {
	n.stopOnce.Do(func() { n.stopErr = n.stop(ctx) })
	return n.stopErr
}

// handOverTimeout bounds the handing over of all groups before a stop.
const handOverTimeout = 5 * time.Second

func (n *Node) stop(ctx context.Context) error {
	var errs []error
	n.state.BeginStop()
	var announced sync.WaitGroup
	if n.member != nil {
		n.member.Retire(ctx)
		announced.Go(func() { n.member.AnnouncePhase(ctx) })
	}
	if n.host != nil {
		over, cancel := context.WithTimeout(ctx, handOverTimeout)
		n.front.Transfers.TransferAll(over) // a planned change of leader takes milliseconds, an unplanned one seconds
		cancel()
		n.front.Drain(ctx) // for the groups that no other node could take
		announced.Wait()
		errs = append(errs, n.host.Shutdown()) // ends the terms: every publish is answered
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
		errs = append(errs, n.admin.Close()) // late: it tells of the stop while it goes on
	}
	if n.shared != nil {
		n.shared.Close()
	}
	errs = append(errs, n.lock.Release()) // last: a successor may use the directory
	return errors.Join(errs...)
}
