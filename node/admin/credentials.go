package admin

import (
	"cmp"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/host/smallfile"
)

// Credentials are the tokens and the certificate of the admin listener.
type Credentials struct {
	cfg         *config.Settings
	tokens      atomic.Pointer[tokens]          // nil without an admin token
	certificate atomic.Pointer[tls.Certificate] // nil without TLS
}

// digests are the SHA-256 sums of the tokens of one setting.
type digests [][sha256.Size]byte

func digestsOf(tokens []string) (sums digests) {
	for _, token := range tokens {
		sums = append(sums, sha256.Sum256([]byte(token)))
	}
	return sums
}

// contains takes the same time for every sum that is missing.
func (d digests) contains(sum [sha256.Size]byte) bool {
	return slices.ContainsFunc(d, func(own [sha256.Size]byte) bool {
		return subtle.ConstantTimeCompare(own[:], sum[:]) == 1
	})
}

// tokens are replaced together, so that they always differ.
type tokens struct{ admin, readOnly digests }

// LoadCredentials reads the files that the settings name.
func LoadCredentials(cfg *config.Settings) (*Credentials, error) {
	c := &Credentials{cfg: cfg}
	err := c.Reload()
	return c, err
}

// Reload reads the files again. An invalid one keeps its previous content in effect.
func (c *Credentials) Reload() error { return errors.Join(c.loadTokens(), c.loadCertificate()) }

// loadTokens reads the tokens that are configured, and keeps their digests.
func (c *Credentials) loadTokens() error {
	noTokens := !config.HasAdminToken(&c.cfg.Config) && c.cfg.AdminReadOnlyTokenFile == ""
	switch {
	case c.cfg.AdminListen == "" || noTokens:
		return nil
	case !config.HasAdminToken(&c.cfg.Config):
		return config.NewError(config.ReadOnlyTokenFlag,
			"is set without "+config.TokenFlag+", so requests without a token could change everything", "give both")
	}
	next := *cmp.Or(c.tokens.Load(), &tokens{})
	if c.cfg.AdminTokenFile == "" {
		next.admin = digestsOf(config.SplitTokens(c.cfg.AdminToken))
	}
	err := errors.Join(c.readTokens(config.TokenFlag, c.cfg.AdminTokenFile, &next.admin),
		c.readTokens(config.ReadOnlyTokenFlag, c.cfg.AdminReadOnlyTokenFile, &next.readOnly))
	if slices.ContainsFunc(next.readOnly, next.admin.contains) {
		return errors.Join(err, config.NewError(config.ReadOnlyTokenFlag, "has the same token as "+config.TokenFlag,
			"give each file its own token, such as the output of `holdfast secret new`"))
	}
	c.tokens.Store(&next)
	return err
}

// readTokens replaces sums with those of the tokens in a file. It reads a pipe only once.
func (c *Credentials) readTokens(flag, path string, sums *digests) error {
	if path == "" {
		return nil
	}
	if alreadyRead := len(*sums) > 0; alreadyRead && config.IsPipe(path) {
		return nil
	}
	tokens, err := config.ReadTokens(flag, path)
	if err != nil {
		return err
	}
	c.cfg.WarnIfReadable(path)
	*sums = digestsOf(tokens)
	return nil
}

const (
	certFlag = "--admin-tls-cert"
	keyFlag  = "--admin-tls-key"
)

// loadCertificate reads the certificate of the admin listener, if one is configured.
func (c *Credentials) loadCertificate() error {
	cert, key := c.cfg.AdminTLSCert, c.cfg.AdminTLSKey
	noTLS := cert == "" && key == ""
	switch {
	case c.cfg.AdminListen == "" || noTLS:
		return nil
	case key == "":
		return config.NewError(certFlag, "is set without "+keyFlag, "give both or neither")
	case cert == "":
		return config.NewError(keyFlag, "is set without "+certFlag, "give both or neither")
	}
	certPEM, err := readPEM(certFlag, cert)
	if err != nil {
		return err
	}
	keyPEM, err := readPEM(keyFlag, key)
	if err != nil {
		return err
	}
	pair, err := tls.X509KeyPair(certPEM, keyPEM)
	if err != nil {
		return config.NewError(certFlag, err.Error(), "give a PEM certificate, and its unencrypted PEM key in "+keyFlag)
	}
	if old, next := c.Certificate(), pair.Leaf; old != nil && isCurrent(old) && !isCurrent(next) {
		return config.NewError(certFlag, fmt.Sprintf("is valid only from %v to %v", next.NotBefore, next.NotAfter),
			"install a current certificate")
	}
	c.cfg.WarnIfReadable(key)
	c.certificate.Store(&pair)
	return nil
}

func isCurrent(cert *x509.Certificate) bool {
	return time.Since(cert.NotBefore) >= 0 && time.Until(cert.NotAfter) >= 0
}

// Certificate returns the certificate in use, or nil without TLS.
func (c *Credentials) Certificate() *x509.Certificate {
	if pair := c.certificate.Load(); pair != nil {
		return pair.Leaf
	}
	return nil
}

// readPEM leaves the path out of its error, because it may be the key itself, given by mistake.
func readPEM(flag, path string) ([]byte, error) {
	const remedy = "give the path of a readable PEM file"
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return nil, config.NewError(flag, "does not name a regular file", remedy)
	}
	b, err := smallfile.Read(path)
	if err != nil {
		return nil, config.NewError(flag, err.Error(), remedy)
	}
	return b, nil
}

// wrapTLS wraps the admin listener in TLS if there is a certificate. Each handshake uses the latest one.
func (c *Credentials) wrapTLS(l net.Listener) net.Listener {
	if c.certificate.Load() == nil {
		return l
	}
	return tls.NewListener(l, &tls.Config{
		MinVersion:     tls.VersionTLS12,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return c.certificate.Load(), nil },
	})
}

func (c *Credentials) urlScheme() string {
	if c.certificate.Load() == nil {
		return "http"
	}
	return "https"
}
