package node

import (
	"context"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
)

// relayGets implements ingress.Config.RelayGets.
func (n *Node) relayGets(ctx context.Context, leader string, group uint32, page []byte) error {
	_, err := n.host.Transport().Call(ctx, leader, group, cluster.CallGets, page)
	return err
}

// onGets answers CallGets.
func (n *Node) onGets(_ context.Context, _ string, group uint32, page []byte) ([]byte, error) {
	return nil, n.server.ServeGets(group, page) //nolint:contextcheck // the gets outlive the call
}
