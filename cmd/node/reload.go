package node

import (
	"errors"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/config"
)

// Reload reads the cluster secret file, the admin token and certificate, and the NATS configuration file again. Each is
// applied on its own: an invalid one keeps its previous settings and is named in the error.
func (n *Node) Reload() error {
	n.security.reloading.Lock()
	defer n.security.reloading.Unlock()
	if n.tasks.Context().Err() != nil {
		return errors.New("the node has stopped")
	}
	// The secret comes first, so that the hub closes the routes of a removed one.
	return errors.Join(n.auth.Reload(n.peers.Gossip()), n.reloadToken(), n.loadCertificate(), n.front.Reload())
}

func (n *Node) reloadToken() error {
	if config.IsPipe(n.cfg.AdminTokenFile) {
		return nil
	}
	return n.loadToken()
}
