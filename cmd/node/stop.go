package node

import (
	"context"
	"errors"
	"sync"
	"time"
)

// Stop ends the node; it is idempotent.
func (n *Node) Stop(ctx context.Context) error {
	n.once.Do(func() { n.failed = n.stop(ctx) })
	return n.failed
}

const (
	// settleTimeout bounds the answering of publishes that are on their way, before a stop.
	settleTimeout = 2 * time.Second
	// handOverTimeout bounds the handing over of all groups before a stop.
	handOverTimeout = 5 * time.Second
)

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
		n.handOverAll(over) // a planned change of leader takes milliseconds, an unplanned one seconds
		cancel()
	}
	if n.server != nil { // for the groups that no other node could take
		n.server.Drain() // what ends from here on ends with "Server Shutdown"
		settle, cancel := context.WithTimeout(ctx, settleTimeout)
		n.server.Settle(settle)
		cancel()
	}
	if n.host != nil {
		announced.Wait()
		errs = append(errs, n.host.Shutdown()) // ends the terms: every publish is answered
	}
	n.tasks.Cancel()
	if gossip := n.peers.Gossip(); gossip != nil {
		gossip.Shutdown()
	}
	if n.server != nil {
		n.server.Close()
	}
	if n.hub != nil {
		n.stopHub(ctx) // after the answers above could leave
	}
	n.tasks.Wait()
	if n.admin != nil {
		errs = append(errs, n.admin.close()) // late: it tells of the stop while it goes on
	}
	if n.shared != nil {
		n.shared.Close()
	}
	errs = append(errs, n.lock.Release()) // last: a successor may use the directory
	return errors.Join(errs...)
}
