package node

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/task"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/transport"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// receivedTimeout bounds CallReceived, so that a node that is cut off does not hold up the replies of the others.
	receivedTimeout = time.Second
	// workersRetry is the pause before a node that could not be reached is asked again.
	workersRetry = 250 * time.Millisecond
	// workersTimeout bounds one call.
	workersTimeout = 5 * time.Second
)

// collectWorkers implements ingress.Config.CollectWorkers. A node that is cut off is asked until it is back or is no
// longer a member: its clients have lost their pulls too.
func (n *Node) collectWorkers(ctx context.Context, group uint32, page func([]byte)) {
	g := n.host.Group(group)
	ask := func(id string) error {
		// Each attempt is a new round, so a page whose reply was lost is sent again.
		payload := binary.BigEndian.AppendUint64(nil, rand.Uint64()) //nolint:gosec // not a secret
		for {
			call, cancel := context.WithTimeout(ctx, workersTimeout)
			reply, err := n.host.Transport().Call(call, id, group, cluster.CallWorkers, payload)
			cancel()
			if err != nil || len(reply) == 0 {
				return err
			}
			page(reply)
		}
	}
	var wg sync.WaitGroup
	for _, m := range g.Status().Members {
		wg.Go(func() {
			task.Every(ctx, workersRetry, func() bool {
				err := ask(m.Node) // a release that does not watch pulls refuses the call
				return err != nil && !errors.Is(err, transport.ErrRefused) &&
					slices.ContainsFunc(g.Status().Members, func(o replication.Member) bool { return o.Node == m.Node })
			})
		})
	}
	wg.Wait()
}

// passWorkers implements ingress.Config.PassWorkers.
func (n *Node) passWorkers(ctx context.Context, group uint32, page []byte) error {
	return callLeader(ctx, n.host, group, cluster.CallWake, page)
}

// onWake answers CallWake.
func (n *Node) onWake(_ context.Context, _ string, group uint32, page []byte) ([]byte, error) {
	return nil, n.server.WakeWorkers(group, page)
}

// onWorkers answers CallWorkers.
func (n *Node) onWorkers(_ context.Context, _ string, group uint32, payload []byte) ([]byte, error) {
	if len(payload) != 8 {
		return nil, fmt.Errorf("%w: round of %d bytes", record.ErrFormat, len(payload))
	}
	return n.server.Workers(group, binary.BigEndian.Uint64(payload))
}

// askReceived implements ingress.Config.AskReceived.
func (n *Node) askReceived(ctx context.Context, group uint32, page []byte) [][]byte {
	ctx, cancel := context.WithTimeout(ctx, receivedTimeout)
	defer cancel()
	members := n.host.Group(group).Status().Members
	replies := make([][]byte, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		if m.Node != n.cfg.NodeID {
			// Without a reply, as from an earlier release, the deliveries wait for their acks.
			wg.Go(func() { replies[i], _ = n.host.Transport().Call(ctx, m.Node, group, cluster.CallReceived, page) })
		}
	}
	wg.Wait()
	return slices.DeleteFunc(replies, func(reply []byte) bool { return len(reply) == 0 })
}

// onReceived answers CallReceived.
func (n *Node) onReceived(_ context.Context, _ string, group uint32, page []byte) ([]byte, error) {
	return n.server.CountReceived(group, page)
}
