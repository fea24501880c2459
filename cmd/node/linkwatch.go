package node

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/task"
)

// A link is unstable while it was lost unstableLosses times in the last unstableSeconds, like a client connection.
const (
	unstableLosses  = 3
	unstableSeconds = 10
)

// lossWindow holds the total of a loss counter for each of the last seconds.
type lossWindow [unstableSeconds]uint64

// add records this second's total and reports whether the connection is unstable.
func (w *lossWindow) add(total uint64) bool {
	oldest := w[0]
	copy(w[:], w[1:])
	w[len(w)-1] = total
	return total-oldest >= unstableLosses
}

// watchLinks keeps n.linkUnstable current until ctx ends.
func (n *Node) watchLinks(ctx context.Context) {
	var window lossWindow
	task.Every(ctx, time.Second, func() bool {
		n.linkUnstable.Store(window.add(n.server.LinkLosses()))
		return true
	})
}
