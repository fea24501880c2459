package peerauth

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/ingress/hub"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/secret"
	"github.com/holdfast-mq/holdfast/replication/transport"
)

// Auth holds the keys of the cluster secret and the record of rejected peers.
type Auth struct {
	// Keyring is nil if the node has neither a cluster secret nor logins.
	Keyring    *secret.Keyring
	Rejections *secret.Rejections

	cfg          *config.Settings
	raft, gossip *secret.Guard
}

// Load reads the cluster secret, if there is one.
func Load(cfg *config.Settings) (*Auth, error) {
	a := &Auth{cfg: cfg, Rejections: secret.NewRejections(cfg.Logger.Named("security"))}
	secrets, err := config.ReadSecrets(&cfg.Config)
	if err != nil {
		return nil, err
	}
	if secrets != nil {
		a.secretsLoaded(secrets)
		a.Keyring, err = secret.NewKeyring(secrets...)
	} else {
		a.Keyring, err = ownKeyring(cfg)
	}
	if err != nil {
		return nil, err
	}
	a.raft = secret.NewGuard(secret.Raft, a.Keyring, a.Rejections)
	a.gossip = secret.NewGuard(secret.Gossip, a.Keyring, a.Rejections)
	return a, nil
}

// ownKeyring returns the keys of a random secret if the node needs one, and otherwise nil.
func ownKeyring(cfg *config.Settings) (*secret.Keyring, error) {
	if needed, err := cfg.NeedsOwnSecret(); !needed {
		return nil, err
	}
	cfg.Logger.Info("clients log in and there is no cluster secret, so no other node can join this one")
	return secret.NewKeyring(secret.New())
}

// Reload reads the secret file again and disconnects the peers that use a removed secret. gossip may be nil.
func (a *Auth) Reload(gossip *discovery.Discovery) error {
	if a.cfg.ClusterSecretFile == "" || config.IsPipe(a.cfg.ClusterSecretFile) {
		return nil
	}
	secrets, err := config.ReadSecrets(&a.cfg.Config)
	if err != nil {
		return err
	}
	if err := a.Keyring.Replace(secrets...); err != nil {
		return fmt.Errorf("%s: %w", config.SecretFlag, err)
	}
	a.secretsLoaded(secrets)
	a.raft.CloseUntrusted()
	a.gossip.CloseUntrusted()
	if gossip == nil {
		return nil
	}
	return gossip.SetKeys(a.Keyring.GossipKeys())
}

func (a *Auth) secretsLoaded(secrets []string) {
	a.cfg.Logger.Info("cluster secret loaded", zap.Int("secrets", len(secrets)))
	a.cfg.WarnIfReadable(a.cfg.ClusterSecretFile)
}

// SecureRaft adds authentication and the recording of rejections to the Raft transport's configuration.
func (a *Auth) SecureRaft(c transport.Config) transport.Config {
	c.Secure = a.raft.Secure
	c.ClaimsNothing = len(a.cfg.Peers) > 0
	c.Rejected = func(addr net.Addr, err error) {
		if _, recorded := errors.AsType[*secret.RejectedError](err); recorded || secret.Disconnected(err) {
			return
		}
		a.Rejections.Record(secret.Raft, raftReason(err), addr.String(), err)
	}
	return c
}

func raftReason(err error) secret.Reason {
	switch {
	case errors.Is(err, transport.ErrOtherCluster):
		return secret.OtherCluster
	case errors.Is(err, transport.ErrWrongNode):
		return secret.WrongNode
	case errors.Is(err, transport.ErrTooManyConnections):
		return secret.Overloaded
	}
	return secret.Classify(err)
}

// SecureGossip does the same for gossip.
func (a *Auth) SecureGossip(c discovery.Config) discovery.Config {
	if a.Keyring != nil {
		keys := a.Keyring.GossipKeys()
		c.SecretKey, c.AcceptKeys = keys[0], keys[1:]
	}
	c.Secure = a.gossip.Secure
	c.Rejected = func(addr string, err error) {
		if reason, ok := gossipReason(err); ok {
			a.Rejections.Record(secret.Gossip, reason, addr, err)
		}
	}
	return c
}

// gossipReason classifies an error of which memberlist kept only the text. It returns false for a connection that was merely
// closed, or whose failure the guard has recorded.
func gossipReason(err error) (secret.Reason, bool) {
	has := func(s string) bool { return strings.Contains(err.Error(), s) }
	switch {
	case errors.Is(err, discovery.ErrOtherCluster):
		return secret.OtherCluster, true
	case has((&secret.RejectedError{Reason: secret.NoSecret}).Error()),
		has(": " + io.EOF.Error()), has("connection reset"), has(net.ErrClosed.Error()):
		return "", false
	case has("no installed keys could decrypt"):
		return secret.WrongSecret, true
	}
	return secret.Classify(err), true
}

// Mismatch describes a recent failure to connect to a node with another secret, or returns "".
func (a *Auth) Mismatch() string {
	if text := a.gossip.Mismatch(); text != "" {
		return text
	}
	return a.raft.Mismatch()
}

// RouteRejected counts a failed route handshake, and logs the first one of each source.
func (a *Auth) RouteRejected(addr string, err error) {
	reason := secret.Classify(err)
	var plain tls.RecordHeaderError
	switch {
	case errors.Is(err, hub.ErrOtherCluster):
		reason = secret.OtherCluster
	case errors.Is(err, hub.ErrOtherNode):
		reason = secret.WrongNode
	case errors.As(err, &plain):
		if start := string(plain.RecordHeader[:]); start == "CONNE" || start == "INFO " {
			reason = secret.NoSecret // the NATS protocol without TLS
		}
	}
	a.Rejections.Record(secret.Routes, reason, addr, err)
}
