package gateway

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"log" //nolint:depguard // the type of http.Server.ErrorLog
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/node/host/smallfile"
)

const (
	maxHeaderBytes = 16 << 10
	headerTimeout  = 5 * time.Second
	// idleTimeout exceeds that of most proxies, which would otherwise send requests into closing connections.
	idleTimeout = 2 * time.Minute
	// spareConnections may be open besides those of requests and followers.
	spareConnections = 2048
	certificateTime  = 10 * time.Second
)

func (g *gateway) newServer(handler http.Handler) *http.Server {
	return &http.Server{
		Handler: handler, MaxHeaderBytes: maxHeaderBytes, ReadHeaderTimeout: headerTimeout, IdleTimeout: idleTimeout,
		ErrorLog: log.New(g.log, "", 0), DisableGeneralOptionsHandler: true,
		HTTP2: &http.HTTP2Config{
			MaxReadFrameSize: 16 << 10, MaxReceiveBufferPerConnection: 128 << 10, WriteByteTimeout: transferTimeout,
		},
	}
}

// startServer serves the API, and sends the error that ends it to failed.
func (g *gateway) startServer(listener net.Listener, failed chan<- error) (*http.Server, error) {
	server, scheme := g.newServer(g), "http"
	server.ConnState = g.limitConnections
	if g.config.Cert != "" {
		files := &certificateFiles{cert: g.config.Cert, key: g.config.Key, log: g.log}
		if err := files.load(); err != nil {
			return nil, err
		}
		scheme = "https"
		listener = tls.NewListener(listener, &tls.Config{
			MinVersion: tls.VersionTLS12, GetCertificate: files.current, NextProtos: []string{"h2", "http/1.1"},
		})
	}
	go func() { failed <- server.Serve(listener) }()
	g.log.printf("Listening on %s://%s", scheme, listener.Addr().String())
	return server, nil
}

// limitConnections closes a connection beyond the limit. Requests get 429 well before that.
func (g *gateway) limitConnections(conn net.Conn, state http.ConnState) {
	if state == http.StateClosed {
		g.connections.Add(-1)
	}
	limit := g.requests.Limit() + g.followers.Limit() + spareConnections
	if state == http.StateNew && g.connections.Add(1) > limit {
		g.log.printf("Warning: closing new connections, because %d are open; raise --max-requests, or add a gateway.", limit)
		_ = conn.Close() // nothing was written
	}
}

// certificateFiles supplies the certificate for HTTPS, and notices its renewal.
type certificateFiles struct {
	cert, key string
	log       *logger

	mu       sync.Mutex
	loaded   *tls.Certificate
	lastRead time.Time
}

func (f *certificateFiles) load() error {
	f.lastRead = time.Now()
	cert, certErr := smallfile.Read(f.cert)
	key, keyErr := smallfile.Read(f.key)
	pair, pairErr := tls.X509KeyPair(cert, key)
	if err := cmp.Or(certErr, keyErr, pairErr); err != nil {
		return fmt.Errorf("--https-cert and --https-key: %w", err)
	}
	f.loaded = &pair
	return nil
}

func (f *certificateFiles) current(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Since(f.lastRead) >= certificateTime {
		if err := f.load(); err != nil {
			f.log.printf("Warning: %s; the previous certificate stays in use.", err.Error())
		}
	}
	return f.loaded, nil
}
