package node

import (
	"context"

	"github.com/holdfast-mq/holdfast/node/cluster"
)

// Availability asks every node for its state, which takes up to a second.
func (n *Node) Availability(ctx context.Context) cluster.Availability {
	return n.surveyor.Availability(ctx)
}
