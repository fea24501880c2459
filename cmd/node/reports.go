package node

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/monitor"
	"github.com/holdfast-mq/holdfast/replication/transport"
)

// serveReports returns the node's source of reports, and makes it available to the other nodes.
func serveReports(n *Node) *monitor.Source {
	source := &monitor.Source{
		Node: n.cfg.NodeID, Groups: uint32(n.cfg.Groups), Local: n.server,
		Now: func() time.Time { return time.Unix(0, n.clocks.Now()).UTC() },
		Leader: func(group uint32) string {
			id, _ := n.meta.GroupLeader(group)
			return id
		},
		Call: func(ctx context.Context, to string, group uint32, request []byte) ([]byte, error) {
			reply, err := n.host.Transport().Call(ctx, to, group, cluster.CallStreams, request)
			if errors.Is(err, transport.ErrRefused) {
				err = monitor.ErrUnsupported
			}
			return reply, err
		},
	}
	n.host.Transport().Handle(cluster.CallStreams, func(ctx context.Context, _ string, group uint32, query []byte) ([]byte, error) {
		return source.Serve(ctx, group, query)
	})
	return source
}
