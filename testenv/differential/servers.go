package differential

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv"
)

// certUser is the user that verify_and_map maps the certificate to.
const certUser = "app@example.com"

// jetStreamOff is the configuration with which neither server has JetStream.
const jetStreamOff = "jetstream: false"

// servers are a JetStream server and a Holdfast node that read the same configuration file.
type servers struct {
	dir    string
	config string      // as last written
	tls    *tls.Config // for clients
	srv    *server.Server
	own    *testenv.Node
}

func (s *servers) configPath() string { return filepath.Join(s.dir, "nats.conf") }
func (s *servers) pemPath() string    { return filepath.Join(s.dir, "cert.pem") }

// start starts both with their data in dir. In config, PEM stands for a file with a certificate and its key, good for
// servers, clients and as their authority. stop must be called even after an error.
func (s *servers) start(ctx context.Context, dir, config string) error {
	s.dir = dir
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if err := errors.Join(s.writeCertificate(), s.writeConfig(config)); err != nil {
		return err
	}
	opts, err := s.jetStreamOptions()
	if err != nil {
		return err
	}
	s.srv, err = server.NewServer(opts)
	if err != nil {
		return err
	}
	s.srv.Start()
	s.own, err = testenv.NewNode(node.Config{
		NodeID: "n1", DataDir: filepath.Join(dir, "holdfast"), NATSConfig: s.configPath(), Listen: "127.0.0.1:0",
	}, &testenv.Ports{})
	if err != nil {
		return err
	}
	if err := s.own.Start(ctx); err != nil {
		return err
	}
	if !s.srv.ReadyForConnections(startTimeout) {
		return errors.New("the JetStream server does not get ready")
	}
	return s.own.WaitReady(ctx)
}

func (s *servers) writeConfig(config string) error {
	s.config = config
	return os.WriteFile(s.configPath(), []byte(strings.ReplaceAll(config, "PEM", `"`+s.pemPath()+`"`)), 0o600)
}

// jetStreamOptions reads the file and adds what nats-server would get as flags.
func (s *servers) jetStreamOptions() (*server.Options, error) {
	opts, err := server.ProcessConfigFile(s.configPath())
	if err != nil {
		return nil, err
	}
	opts.Host, opts.Port, opts.NoLog, opts.NoSigs = "127.0.0.1", server.RANDOM_PORT, true, true
	opts.JetStream, opts.StoreDir = s.config != jetStreamOff, filepath.Join(s.dir, "jetstream")
	return opts, nil
}

// addresses returns the client addresses of JetStream and of Holdfast.
func (s *servers) addresses() (want, got string) {
	_, got, _ = strings.Cut(s.own.URL(), "://")
	return s.srv.Addr().String(), got
}

func (s *servers) stop(ctx context.Context) error {
	var err error
	if s.own != nil {
		err = s.own.Kill(ctx)
	}
	if s.srv != nil {
		s.srv.Shutdown()
		s.srv.WaitForShutdown()
	}
	return err
}

func (s *servers) writeCertificate() error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), EmailAddresses: []string{certUser}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
		IsCA: true, BasicConstraintsValid: true,
	}
	der, certErr := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	private, keyErr := x509.MarshalPKCS8PrivateKey(key)
	if err := errors.Join(certErr, keyErr); err != nil {
		return err
	}
	text := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})...)
	s.tls = &tls.Config{
		MinVersion: tls.VersionTLS12, RootCAs: x509.NewCertPool(),
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}},
	}
	s.tls.RootCAs.AppendCertsFromPEM(text)
	return os.WriteFile(s.pemPath(), text, 0o600)
}
