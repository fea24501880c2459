package node

import "errors"

// Reload reads the cluster secret file, the admin tokens and certificate, and the NATS configuration file again. Each is
// applied on its own: an invalid one keeps its previous settings and is named in the error.
func (n *Node) Reload() error {
	n.reloading.Lock()
	defer n.reloading.Unlock()
	if n.tasks.Context().Err() != nil {
		return errors.New("the node has stopped")
	}
	// The secret comes first, so that the hub closes the routes of a removed one.
	return errors.Join(n.auth.Reload(n.peers.Gossip()), n.credentials.Reload(), n.front.Reload())
}
