package operate

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/holdfast-mq/holdfast/node/host/smallfile"
)

// httpClient returns the client for admin listeners. It trusts --admin-tls-ca if that is set, else the system's roots.
// It also trusts the local certificate, which may be nil.
func (f *Flags) httpClient(local *x509.Certificate, host string) (*http.Client, error) {
	if f.kept != nil {
		return f.kept, nil
	}
	if f.TLSCA == "" && local == nil {
		return http.DefaultClient, nil
	}
	cfg := &tls.Config{MinVersion: tls.VersionTLS12}
	if f.TLSCA != "" {
		pem, err := smallfile.Read(f.TLSCA)
		if err != nil {
			return nil, fmt.Errorf("--admin-tls-ca: %w", err)
		}
		cfg.RootCAs = x509.NewCertPool()
		if !cfg.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("--admin-tls-ca: %s holds no PEM certificate", f.TLSCA)
		}
	}
	if local != nil {
		trustLocal(cfg, local, host)
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true, TLSClientConfig: cfg}
	return &http.Client{Transport: transport}, nil
}

// keptConnections is how many idle connections KeepConnected keeps.
const keptConnections = 16

// KeepConnected returns a copy of the flags for many requests to one address, which reuses its connections until the call
// of disconnect.
func (f *Flags) KeepConnected(admin string) (kept *Flags, disconnect func(), err error) {
	kept = new(*f)
	kept.Admin = admin
	base, err := kept.baseURL(admin)
	if err != nil {
		return nil, nil, err
	}
	u, err := url.Parse(base)
	if err != nil {
		return nil, nil, err
	}
	client, err := kept.httpClient(localCertificate(admin), u.Hostname())
	if err != nil {
		return nil, nil, err
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, MaxIdleConnsPerHost: keptConnections}
	if own, ok := client.Transport.(*http.Transport); ok {
		transport.TLSClientConfig = own.TLSClientConfig
	}
	kept.kept = &http.Client{Transport: transport}
	return kept, transport.CloseIdleConnections, nil
}

// baseURL is adminURL with https as the default if the flags ask for TLS, so that a redirect to another node's bare
// address never sends the token unencrypted.
func (f *Flags) baseURL(admin string) (string, error) {
	base, err := adminURL(admin)
	rest, plain := strings.CutPrefix(base, "http://")
	tlsRequested := f.TLSCA != "" || strings.HasPrefix(strings.ToLower(f.Admin), "https://")
	switch {
	case !plain, !tlsRequested && localCertificate(f.Admin) == nil:
		return base, err
	case strings.Contains(admin, "://"):
		return "", fmt.Errorf("--admin: %s is not encrypted, but --admin-tls-ca is set; use https://", admin)
	}
	return "https://" + rest, nil
}

// withTLSRemedy adds the remedy to an error that comes from a mismatch of TLS settings.
func withTLSRemedy(err error) error {
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return fmt.Errorf("%w; give the certificate of its CA with --admin-tls-ca", err)
	}
	if errors.Is(err, http.ErrSchemeMismatch) {
		return fmt.Errorf("%w; the node was started without --admin-tls-cert", err)
	}
	return err
}

// wantsTLS recognizes the reply of a TLS listener to a plain request.
func wantsTLS(resp *http.Response, body []byte) bool {
	return resp.StatusCode == http.StatusBadRequest && strings.Contains(string(body), "HTTP request to an HTTPS server")
}
