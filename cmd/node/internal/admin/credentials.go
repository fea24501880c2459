package admin

import (
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/config"
)

// Credentials are the token and the certificate of the admin listener.
type Credentials struct {
	cfg         *config.Settings
	token       atomic.Pointer[[sha256.Size]byte] // digest of the admin token; nil without one
	certificate atomic.Pointer[tls.Certificate]   // nil without TLS
}

// LoadCredentials reads the files that the settings name.
func LoadCredentials(cfg *config.Settings) (*Credentials, error) {
	c := &Credentials{cfg: cfg}
	return c, errors.Join(c.loadToken(), c.loadCertificate())
}

// Reload reads the files again. An invalid one keeps its previous content in effect.
func (c *Credentials) Reload() error { return errors.Join(c.reloadToken(), c.loadCertificate()) }

// loadToken reads the admin token, if one is configured, and keeps its digest.
func (c *Credentials) loadToken() error {
	if c.cfg.AdminListen == "" || c.cfg.AdminTokenFile == "" {
		return nil
	}
	token, err := config.ReadAdminToken(c.cfg.AdminTokenFile)
	if err != nil {
		return err
	}
	c.cfg.WarnIfReadable(c.cfg.AdminTokenFile)
	c.token.Store(new(sha256.Sum256([]byte(token))))
	return nil
}

func (c *Credentials) reloadToken() error {
	if config.IsPipe(c.cfg.AdminTokenFile) {
		return nil
	}
	return c.loadToken()
}

const (
	certFlag = "--admin-tls-cert"
	keyFlag  = "--admin-tls-key"
)

// loadCertificate reads the certificate of the admin listener, if one is configured.
func (c *Credentials) loadCertificate() error {
	cert, key := c.cfg.AdminTLSCert, c.cfg.AdminTLSKey
	switch {
	case c.cfg.AdminListen == "" || cert == "" && key == "":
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
	c.cfg.WarnIfReadable(key)
	c.certificate.Store(&pair)
	return nil
}

// readPEM leaves the path out of its error, because it may be the key itself, given by mistake.
func readPEM(flag, path string) ([]byte, error) {
	const remedy = "give the path of a readable PEM file"
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return nil, config.NewError(flag, "does not name a regular file", remedy)
	}
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, config.NewError(flag, err.Error(), remedy)
	}
	return b, nil
}

// secure wraps the admin listener in TLS if there is a certificate. Each handshake uses the latest one.
func (c *Credentials) secure(l net.Listener) net.Listener {
	if c.certificate.Load() == nil {
		return l
	}
	return tls.NewListener(l, &tls.Config{
		MinVersion:     tls.VersionTLS12,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return c.certificate.Load(), nil },
	})
}

func (c *Credentials) scheme() string {
	if c.certificate.Load() == nil {
		return "http"
	}
	return "https"
}
