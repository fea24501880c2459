package node

import (
	"errors"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/config"
)

// adminMayUseData returns an error if the admin listener must not expose payloads or change queues. Where NATS clients
// authenticate, a listener without a token would let every local user bypass that.
func (n *Node) adminMayUseData() error {
	if n.security.token.Load() != nil || !n.front.Hub.AuthenticatesClients() {
		return nil
	}
	return errors.New("NATS clients of this node must authenticate, so this request needs an admin token; " +
		"restart the node with " + config.TokenFlag + ", and send that token")
}
