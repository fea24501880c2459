package operate

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"net"
	"net/url"
	"os"
	"strings"

	"github.com/holdfast-mq/holdfast/node/host/smallfile"
)

// localCertificate returns the certificate of the node whose environment this command shares, as under kubectl exec. It
// returns nil if there is none, or if admin is not a loopback address that may use TLS.
func localCertificate(admin string) *x509.Certificate {
	base, _ := adminURL(admin) // baseURL reports the error
	u, err := url.Parse(base)
	if err != nil || strings.HasPrefix(strings.ToLower(admin), "http://") {
		return nil
	}
	if u.Hostname() != "localhost" && !net.ParseIP(u.Hostname()).IsLoopback() {
		return nil
	}
	text, _ := smallfile.Read(os.Getenv("HOLDFAST_ADMIN_TLS_CERT")) // the node's setting; it may be unreadable
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
			return cert
		}
	}
	return nil
}

// trustLocal accepts the local node's certificate under one of its own names, which rarely include loopback.
func trustLocal(cfg *tls.Config, cert *x509.Certificate, host string) {
	if cfg.RootCAs == nil {
		cfg.RootCAs, _ = x509.SystemCertPool()
		if cfg.RootCAs == nil {
			cfg.RootCAs = x509.NewCertPool()
		}
	}
	cfg.RootCAs.AddCert(cert)
	switch {
	case cert.VerifyHostname(host) == nil:
	case len(cert.DNSNames) > 0:
		cfg.ServerName = strings.Replace(cert.DNSNames[0], "*", "any", 1)
	case len(cert.IPAddresses) > 0:
		cfg.ServerName = cert.IPAddresses[0].String()
	}
}
