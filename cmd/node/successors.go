package node

import (
	"context"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/replication"
)

// announceTimeout bounds the delay that an unreachable voter adds to a transfer. The leader still serves meanwhile.
const announceTimeout = 200 * time.Millisecond

// successors implements ingress.Successors.
type successors struct {
	host *replication.Host
	self string
}

// Announce implements ingress.Successors. A voter that misses the announcement rejects the publishes later.
func (s successors) Announce(ctx context.Context, group uint32, page []byte) {
	ctx, cancel := context.WithTimeout(ctx, announceTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, m := range s.host.Group(group).Status().Members {
		if m.Voter && m.Node != s.self {
			wg.Go(func() { _, _ = s.host.Transport().Call(ctx, m.Node, group, cluster.CallHandover, page) })
		}
	}
	wg.Wait()
}

// Pass implements ingress.Successors.
func (s successors) Pass(ctx context.Context, group uint32, page []byte) error {
	return callLeader(ctx, s.host, group, cluster.CallHandover, page)
}

// callLeader sends a page to the successor in a planned transfer.
func callLeader(ctx context.Context, host *replication.Host, group uint32, kind uint8, page []byte) error {
	leader, _ := host.Group(group).Leader()
	if leader == "" {
		return errNoSuccessor
	}
	ctx, cancel := context.WithTimeout(ctx, successorTimeout)
	defer cancel()
	_, err := host.Transport().Call(ctx, leader, group, kind, page)
	return err
}
