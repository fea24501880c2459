package node

import (
	"errors"
	"fmt"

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
	err := errors.Join(n.reloadSecrets(), n.reloadToken(), n.loadCertificate(), n.hub.Reload())
	n.server.SetQuotas(n.quotas())
	return err
}

func (n *Node) reloadSecrets() error {
	if n.cfg.ClusterSecretFile == "" || config.IsPipe(n.cfg.ClusterSecretFile) {
		return nil
	}
	secrets, err := config.ReadSecrets(&n.cfg.Config)
	if err != nil {
		return err
	}
	if err := n.keyring.Replace(secrets...); err != nil {
		return fmt.Errorf("%s: %w", config.SecretFlag, err)
	}
	n.secretsLoaded(secrets)
	n.security.raft.CloseUntrusted()
	n.security.gossip.CloseUntrusted()
	if n.gossip == nil {
		return nil
	}
	return n.gossip.SetKeys(n.keyring.GossipKeys())
}

func (n *Node) reloadToken() error {
	if config.IsPipe(n.cfg.AdminTokenFile) {
		return nil
	}
	return n.loadToken()
}
