package node

import (
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"os"
	"strings"
	"sync"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/secret"
)

const (
	secretFlag     = "--cluster-secret-file"
	secretVariable = "HOLDFAST_CLUSTER_SECRET"
)

// security is the state behind the authentication of other nodes and of admin requests.
type security struct {
	raft, gossip *secret.Guard
	token        atomic.Pointer[[sha256.Size]byte] // digest of the admin token; nil without one
	certificate  atomic.Pointer[tls.Certificate]   // of the admin listener; nil without TLS
	reloading    sync.Mutex
}

// NewClusterSecret returns a random cluster secret.
func NewClusterSecret() string { return secret.New() }

// readSecrets returns the configured cluster secrets, or nil if there are none.
func (c *Config) readSecrets() ([]string, error) {
	const generate = "use the output of `holdfast secret new`"
	switch {
	case c.ClusterSecretFile != "" && c.ClusterSecret != "":
		return nil, &ConfigError{secretFlag, "is set, and so is " + secretVariable, "give only one of them"}
	case c.ClusterSecret != "":
		secrets, err := secret.Parse(strings.ReplaceAll(c.ClusterSecret, ",", "\n"))
		if err != nil {
			return nil, &ConfigError{secretVariable, err.Error(), generate + ", or two separated by a comma to rotate"}
		}
		return secrets, nil
	case c.ClusterSecretFile == "":
		return nil, nil
	}
	text, err := readCredentialFile(secretFlag, c.ClusterSecretFile)
	if err != nil {
		return nil, err
	}
	secrets, err := secret.Parse(text)
	if err != nil {
		problem := c.ClusterSecretFile + ": " + err.Error()
		return nil, &ConfigError{secretFlag, problem, generate + ", with a second secret on its own line to rotate"}
	}
	return secrets, nil
}

// readCredentialFile reads the file that flag names.
func readCredentialFile(flag, path string) (string, error) {
	text, err := secret.ReadFile(path)
	if err == nil {
		return text, nil
	}
	if errors.Is(err, os.ErrNotExist) && mayBeCredential(path) {
		path = "the file"
	}
	return "", &ConfigError{flag, "cannot read " + path + ": " + err.Error(), "give the path of a readable file"}
}

// mayBeCredential reports whether a value that names no file could be the credential itself, given by mistake.
func mayBeCredential(path string) bool {
	return len(path) >= MinAdminToken && !strings.ContainsAny(path, ".") && !strings.HasPrefix(path, "/")
}

// isPipe reports whether path can be read only once, like the shell's <(command).
func isPipe(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode()&os.ModeNamedPipe != 0
}

// checkCredentials validates the cluster secret. A pipe is left for Start to read.
func (c *Config) checkCredentials(v *verdict) {
	if isPipe(c.ClusterSecretFile) {
		return
	}
	if _, err := c.readSecrets(); err != nil {
		v.errs = append(v.errs, err)
	}
}

// loadSecrets reads the cluster secret, and the admin token and certificate. It runs before the node writes anything.
func (n *Node) loadSecrets() error {
	n.rejections = secret.NewRejections(n.log.Named("security"))
	secrets, err := n.cfg.readSecrets()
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
	n.warnIfReadable(n.cfg.ClusterSecretFile)
}

// warnIfReadable logs a warning if every local user can read a credential file.
func (n *Node) warnIfReadable(path string) {
	if info, err := os.Stat(path); err == nil && info.Mode().Perm()&0o004 != 0 {
		n.log.Warn("credential file is readable by all users; restrict it with chmod 600", zap.String("file", path))
	}
}

func (n *Node) collectRejections(e emitter) {
	n.rejections.Each(func(p secret.Plane, reason secret.Reason, count uint64) {
		e.of("plane", string(p), "reason", string(reason)).counter("peer_rejections_total",
			"Connections and packets between nodes that failed authentication or the handshake.", float64(count))
	})
}
