package hub

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

const (
	// ownServerName is the TLS server name with which our connections ask for ownKey.config.
	ownServerName = "holdfast.invalid"
	// maxInfoLine bounds the first line of a listener.
	maxInfoLine = 64 << 10
	// ownHandshakeTimeout bounds the INFO line and the TLS handshake, if the dialer's context has no deadline.
	ownHandshakeTimeout = 5 * time.Second
)

// ownKey authenticates both ends of our connections to a TLS listener. It lives as long as the hub and never leaves
// its memory. So the user's certificates, authorities and cipher suites need not fit our connections, and other
// clients see the listener exactly as it is configured.
type ownKey struct{ private ed25519.PrivateKey }

func newOwnKey() ownKey {
	seed := make([]byte, ed25519.SeedSize)
	rand.Read(seed)
	return ownKey{ed25519.NewKeyFromSeed(seed)}
}

// config returns the configuration of either end. It accepts only a peer with this key, and presents a certificate
// that verify_and_map maps to user.
func (k ownKey) config(user string) (*tls.Config, error) {
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	if user != "" {
		template.DNSNames = []string{user}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, k.private.Public(), k.private)
	if err != nil {
		return nil, err
	}
	return &tls.Config{
		MinVersion:   tls.VersionTLS13,
		ServerName:   ownServerName,
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: k.private}},
		ClientAuth:   tls.RequireAnyClientCert,
		// An in-process connection has no buffer: a ticket and our CONNECT would wait for each other.
		SessionTicketsDisabled: true,
		InsecureSkipVerify:     true, //nolint:gosec // VerifyConnection is stricter: this key and no other.
		VerifyConnection: func(cs tls.ConnectionState) error {
			if len(cs.PeerCertificates) > 0 {
				if peer, ok := cs.PeerCertificates[0].PublicKey.(ed25519.PublicKey); ok && peer.Equal(k.private.Public()) {
					return nil
				}
			}
			return errors.New("the certificate is not the one of our own connections")
		},
	}, nil
}

// admit makes a listener, if it has TLS, accept our connections.
func (k ownKey) admit(listener *tls.Config, pinned server.PinnedCertSet) error {
	if listener == nil {
		return nil
	}
	own, err := k.config("")
	if err != nil {
		return err
	}
	listener.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if hello.ServerName == ownServerName {
			return own, nil
		}
		return nil, nil //nolint:nilnil // crypto/tls then uses the listener's configuration
	}
	if pinned == nil {
		return nil
	}
	public, err := x509.MarshalPKIXPublicKey(k.private.Public())
	sum := sha256.Sum256(public)
	pinned[hex.EncodeToString(sum[:])] = struct{}{}
	return err
}

// secure does the TLS handshake, which comes after the INFO line unless first is set. The line is read here and given
// again to the reader of the result. On failure conn is closed.
//
//nolint:revive // first is a setting of the listener, not a choice of the caller.
func (k ownKey) secure(ctx context.Context, conn net.Conn, user string, first bool) (_ net.Conn, err error) {
	defer func() {
		if err != nil {
			_ = conn.Close()
			err = fmt.Errorf("hub: TLS handshake with the embedded server: %w", err)
		}
	}()
	cfg, err := k.config(user)
	if err != nil {
		return nil, err
	}
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(ownHandshakeTimeout)
	}
	if err := conn.SetDeadline(deadline); err != nil {
		return nil, err
	}
	var line []byte
	if !first {
		line, err = readLine(conn)
		if err != nil {
			return nil, err
		}
	}
	tc := tls.Client(conn, cfg)
	if err := tc.HandshakeContext(ctx); err != nil {
		return nil, err
	}
	return &replayConn{Conn: tc, first: bytes.NewReader(line)}, conn.SetDeadline(time.Time{})
}

// secureFirst does the TLS handshake before the INFO line. It takes the demand for TLS out of that line, because a
// client would start a second handshake. On failure conn is closed.
func (k ownKey) secureFirst(ctx context.Context, conn net.Conn, user string) (net.Conn, error) {
	secured, err := k.secure(ctx, conn, user, true)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, ownHandshakeTimeout)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	line, err := readLine(secured)
	if !stop() || err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf("hub: INFO line of the embedded server: %w", cmp.Or(ctx.Err(), err))
	}
	line = bytes.Replace(line, []byte(`"tls_required":true`), []byte(`"tls_required":false`), 1)
	return &replayConn{Conn: secured, first: bytes.NewReader(line)}, nil
}

// readLine reads byte by byte up to a newline: what follows belongs to the TLS handshake.
func readLine(r io.Reader) ([]byte, error) {
	var line []byte
	var b [1]byte
	for len(line) < maxInfoLine {
		if _, err := io.ReadFull(r, b[:]); err != nil {
			return nil, err
		}
		line = append(line, b[0])
		if b[0] == '\n' {
			return line, nil
		}
	}
	return nil, fmt.Errorf("INFO line is longer than %d bytes", maxInfoLine)
}

// replayConn gives the bytes read before the handshake to the first reader.
type replayConn struct {
	net.Conn
	first *bytes.Reader
}

// Read implements net.Conn.
func (c *replayConn) Read(p []byte) (int, error) {
	if c.first.Len() > 0 {
		return c.first.Read(p)
	}
	return c.Conn.Read(p)
}
