package node

import (
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"sync"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/config"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/secret"
)

// security is the state behind the authentication of other nodes and of admin requests.
type security struct {
	raft, gossip *secret.Guard
	token        atomic.Pointer[[sha256.Size]byte] // digest of the admin token; nil without one
	certificate  atomic.Pointer[tls.Certificate]   // of the admin listener; nil without TLS
	reloading    sync.Mutex
}

// loadSecrets reads the cluster secret, and the admin token and certificate. It runs before the node writes anything.
func (n *Node) loadSecrets() error {
	n.rejections = secret.NewRejections(n.log.Named("security"))
	secrets, err := config.ReadSecrets(&n.cfg.Config)
	if err != nil {
		return err
	}
	if secrets != nil {
		if n.keyring, err = secret.NewKeyring(secrets...); err != nil {
			return err
		}
		n.secretsLoaded(secrets)
	}
	n.security.raft = secret.NewGuard(secret.Raft, n.keyring, n.rejections)
	n.security.gossip = secret.NewGuard(secret.Gossip, n.keyring, n.rejections)
	return errors.Join(n.loadToken(), n.loadCertificate())
}

func (n *Node) secretsLoaded(secrets []string) {
	n.log.Info("cluster secret loaded", zap.Int("secrets", len(secrets)))
	n.cfg.WarnIfReadable(n.cfg.ClusterSecretFile)
}

func (n *Node) collectRejections(e emitter) {
	n.rejections.Each(func(p secret.Plane, reason secret.Reason, count uint64) {
		e.of("plane", string(p), "reason", string(reason)).counter("peer_rejections_total",
			"Connections and packets between nodes that failed authentication or the handshake.", float64(count))
	})
}
