package node

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/monitor"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/transport"
)

// callStreams asks the leader of a group for a page of its streams. See monitor.Source.Serve.
const callStreams = replication.FirstFreeKind + 80

// serveReports returns the node's source of reports, and makes it available to the other nodes.
func serveReports(n *Node) *monitor.Source {
	source := &monitor.Source{
		Node: n.cfg.NodeID, Groups: uint32(n.cfg.Groups), Local: n.server,
		Now: func() time.Time { return time.Unix(0, n.clusterTime()).UTC() },
		Leader: func(group uint32) string {
			id, _ := n.meta.GroupLeader(group)
			return id
		},
		Call: func(ctx context.Context, to string, group uint32, request []byte) ([]byte, error) {
			reply, err := n.host.Transport().Call(ctx, to, group, callStreams, request)
			if errors.Is(err, transport.ErrRefused) {
				err = monitor.ErrUnsupported
			}
			return reply, err
		},
	}
	n.host.Transport().Handle(callStreams, func(ctx context.Context, _ string, group uint32, query []byte) ([]byte, error) {
		return source.Serve(ctx, group, query)
	})
	return source
}
