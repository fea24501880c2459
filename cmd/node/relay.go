package node

import "context"

// callGets passes a page of held direct gets to a group's new leader. See ingress.Server.ServeGets.
const callGets = callClaim + 3

// relayGets implements ingress.Config.RelayGets.
func (n *Node) relayGets(ctx context.Context, leader string, group uint32, page []byte) error {
	_, err := n.host.Transport().Call(ctx, leader, group, callGets, page)
	return err
}

// onGets answers callGets.
func (n *Node) onGets(_ context.Context, _ string, group uint32, page []byte) ([]byte, error) {
	return nil, n.server.ServeGets(group, page) //nolint:contextcheck // the gets outlive the call
}
