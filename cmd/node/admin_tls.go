package node

import (
	"crypto/tls"
	"net"
	"os"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/config"
)

const (
	certFlag = "--admin-tls-cert"
	keyFlag  = "--admin-tls-key"
)

// loadCertificate reads the certificate of the admin listener, if one is configured.
func (n *Node) loadCertificate() error {
	cert, key := n.cfg.AdminTLSCert, n.cfg.AdminTLSKey
	switch {
	case n.cfg.AdminListen == "" || cert == "" && key == "":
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
	n.cfg.WarnIfReadable(key)
	n.security.certificate.Store(&pair)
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

// secureAdmin wraps the admin listener in TLS if there is a certificate. Each handshake uses the latest one.
func (n *Node) secureAdmin(l net.Listener) net.Listener {
	if n.security.certificate.Load() == nil {
		return l
	}
	return tls.NewListener(l, &tls.Config{
		MinVersion:     tls.VersionTLS12,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return n.security.certificate.Load(), nil },
	})
}

func (n *Node) adminScheme() string {
	if n.security.certificate.Load() == nil {
		return "http"
	}
	return "https"
}
