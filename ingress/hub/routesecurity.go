package hub

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/url"
	"regexp"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"go.uber.org/zap"
)

// rejectDelay delays the rejection of a certificate. nats-server dials a route that was closed again and again,
// without a pause, for as long as the TCP connection succeeds.
const rejectDelay = time.Second

// errNoClusterID means that one of two nodes has not joined a cluster yet. That passes, so it is not reported.
var errNoClusterID = errors.New("a node has no cluster id yet")

// routeTLS returns Config.RouteTLS for dialing addr, with certificates that name Config.ClusterID.
func (c Config) routeTLS(addr string) *tls.Config {
	base, out := c.RouteTLS, c.RouteTLS.Clone()
	if out.ServerName == "" {
		out.ServerName, _, _ = net.SplitHostPort(addr)
	}
	if c.ClusterID != nil {
		out.GetCertificate = func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			return c.withClusterID(base.GetCertificate(hello))
		}
		out.GetClientCertificate = func(req *tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return c.withClusterID(base.GetClientCertificate(req))
		}
	}
	return out
}

// withClusterID issues a self-signed certificate for the key of cert, with the cluster id as its name.
func (c Config) withClusterID(cert *tls.Certificate, err error) (*tls.Certificate, error) {
	if err != nil {
		return nil, err
	}
	key, ok := cert.PrivateKey.(crypto.Signer)
	if !ok {
		return nil, fmt.Errorf("route key of type %T cannot sign", cert.PrivateKey)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: c.ClusterID()}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, err
}

// checkCluster compares the cluster id in a verified peer's certificate with ours.
func (c Config) checkCluster(cs tls.ConnectionState) error {
	if c.ClusterID == nil {
		return nil
	}
	ours, theirs := c.ClusterID(), ""
	if len(cs.PeerCertificates) > 0 {
		theirs = cs.PeerCertificates[0].Subject.CommonName
	}
	switch {
	case ours == "" || theirs == "":
		return errNoClusterID
	case ours != theirs:
		return fmt.Errorf("%w: %q", ErrOtherCluster, theirs)
	}
	return nil
}

// serverRouteTLS returns the configuration with which nats-server dials and accepts routes.
func (c Config) serverRouteTLS() *tls.Config {
	out := c.routeTLS("")
	verify := out.VerifyConnection
	out.VerifyConnection = func(cs tls.ConnectionState) error {
		var err error
		if verify != nil {
			err = verify(cs)
		}
		if err == nil {
			err = c.checkCluster(cs)
		}
		if err != nil && !errors.Is(err, errNoClusterID) {
			<-time.After(rejectDelay)
		}
		return err
	}
	return out
}

// rejected reports a failed route handshake to Config.OnRouteRejected, unless it is part of a normal join.
func (h *Hub) rejected(addr string, err error) (reported bool) {
	if errors.Is(err, errNoClusterID) || h.ctx.Err() != nil {
		return false
	}
	h.plan.cfg.OnRouteRejected(addr, err)
	return true
}

// dropUnverifiedRoutes closes the routes if one of them leads to a server that cannot complete a new handshake.
// A route is not judged by the certificate it was established with: after a key rotation that is an old one on
// every route, and closing routes loses the messages in flight.
func (h *Hub) dropUnverifiedRoutes(ctx context.Context) error {
	if h.plan.cfg.RouteTLS == nil {
		return nil
	}
	names, err := h.RouteNames()
	if err != nil {
		return err
	}
	for _, name := range names {
		h.mu.Lock()
		p, known := h.peers[name]
		h.mu.Unlock()
		err := errors.New("not a node of the cluster")
		if known {
			err = h.probe(ctx, name, p.addr)
		}
		if now, _ := h.RouteNames(); err != nil && slices.Contains(now, name) {
			h.log.Warn("a routed server failed verification; reconnecting all routes",
				zap.String("node", name), zap.Error(err))
			return h.closeRoutes()
		}
	}
	return nil
}

// closeRoutes closes every route; those to valid peers come back at once. nats-server has no call for this, but
// it closes the routes when compression is switched off or on.
func (h *Hub) closeRoutes() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	other := server.CompressionOff
	if h.live.Load().Cluster.Compression.Mode == other {
		other = server.CompressionAccept
	}
	changed, err := h.current.options(h.routes)
	if err != nil {
		return err
	}
	restored, err := h.current.options(h.routes)
	if err != nil {
		return err
	}
	changed.Cluster.Compression = server.CompressionOpts{Mode: other}
	return errors.Join(h.apply(changed), h.apply(restored))
}

// checkRouteSecurity rejects route settings of the file that cannot work.
func (p *plan) checkRouteSecurity() error {
	cluster := &p.file.opts.Cluster
	var problem string
	switch {
	case !p.routing:
		return nil
	case p.cfg.RouteTLS != nil && cluster.TLSConfig != nil:
		problem = `"cluster.tls" conflicts with the cluster secret, which secures the routes; remove "cluster.tls"`
	case isBcrypt(cluster.Password) && p.routeUser() == nil:
		problem = `"cluster.authorization.password" is a bcrypt hash, which a node cannot use to dial the others; ` +
			`give the plain password, or remove "cluster.authorization" and use a cluster secret`
	default:
		return nil
	}
	return fmt.Errorf("%w: %s: %s", ErrConfig, p.file.path, problem)
}

// routeUser returns the credentials for dialing routes, or nil. If the file has only a hash of the password in
// cluster.authorization, they come from its routes.
func (p *plan) routeUser() *url.Userinfo {
	o := p.file.opts
	if o.Cluster.Username != "" && !isBcrypt(o.Cluster.Password) {
		return url.UserPassword(o.Cluster.Username, o.Cluster.Password)
	}
	for _, r := range o.Routes {
		if password, ok := r.User.Password(); ok && r.User.Username() == o.Cluster.Username && !isBcrypt(password) {
			return r.User
		}
	}
	return nil
}

var bcryptPrefix = regexp.MustCompile(`^\$2[abxy]\$\d\d\$`)

func isBcrypt(password string) bool { return bcryptPrefix.MatchString(password) }
