package node

import (
	"errors"

	"github.com/holdfast-mq/holdfast/ingress/hub"
	"github.com/holdfast-mq/holdfast/node/host/reload"
)

// Reload reads the cluster secret file, the tokens, the admin certificate and the NATS configuration file again. Each is
// applied on its own: an invalid one keeps its previous settings and is named in the error. A node also does this
// automatically when one of the files changes.
func (n *Node) Reload() error { return n.files.Load() }

// fingerprintFiles identifies the contents of the files that Reload reads.
func fingerprintFiles(c *Config) string {
	return hub.Fingerprint(c.NATSConfig) +
		reload.Fingerprint(c.ClusterSecretFile, c.ClientTokenFile) +
		reload.Fingerprint(c.AdminTokenFile, c.AdminReadOnlyTokenFile, c.AdminTLSCert, c.AdminTLSKey)
}

func (n *Node) loadFiles() error {
	if n.tasks.Context().Err() != nil {
		return errors.New("the node has stopped")
	}
	// The secret comes first, so that the hub closes the routes of a removed one.
	return errors.Join(n.auth.Reload(n.peers.Gossip()), n.credentials.Reload(), n.front.Reload())
}
