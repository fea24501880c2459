package main

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node"
)

// writeCertificate writes a self-signed certificate for 127.0.0.1 and its key into dir.
func writeCertificate(t *testing.T, dir string) (cert, key string) {
	t.Helper()
	public, private, _ := ed25519.GenerateKey(rand.Reader)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		t.Fatal(err)
	}
	keyDER, _ := x509.MarshalPKCS8PrivateKey(private)
	encode := func(kind string, b []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: b}))
	}
	return writeSettings(t, dir, "cert.pem", encode("CERTIFICATE", der)), writeSettings(t, dir, "key.pem", encode("PRIVATE KEY", keyDER))
}

func TestSecurityAdminTLS(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cert, key := writeCertificate(t, dir)
	otherCert, otherKey := writeCertificate(t, t.TempDir())
	cfg := node.DefaultConfig()
	cfg.NodeID, cfg.DataDir, cfg.Logger = "n1", filepath.Join(dir, "data"), zap.NewNop()
	cfg.Listen, cfg.RaftListen, cfg.AdminListen, cfg.SerfListen, cfg.RouteListen = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", "", ""
	cfg.SegmentSize, cfg.DiskBallast, cfg.DiskMinFree = 8<<20, 0, 0

	for want, files := range map[string][2]string{
		"--admin-tls-cert: is set without": {cert, ""},
		"--admin-tls-key: is set without":  {"", key},
		"--admin-tls-key: does not name":   {cert, dir},
		"does not match":                   {cert, otherKey},
	} {
		cfg.AdminTLSCert, cfg.AdminTLSKey = files[0], files[1]
		if _, err := node.Check(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", files, err, want)
		}
	}

	cfg.AdminTLSCert, cfg.AdminTLSKey = cert, key
	n, err := node.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer n.Stop(t.Context()) //nolint:errcheck // the test is over
	addr, ok := strings.CutPrefix(n.AdminURL(), "https://")
	if !ok {
		t.Fatalf("the admin URL is %s", n.AdminURL())
	}
	members := func(want string, args ...string) {
		t.Helper()
		code, out, errs := try(t, append([]string{"cluster", "members", "--admin"}, args...)...)
		if (code == shell.ExitOK) != (want == "NODE") || !strings.Contains(out+errs, want) {
			t.Errorf("%q: exit %d, want %q in:\n%s%s", args, code, want, out, errs)
		}
	}
	members("NODE", addr, "--admin-tls-ca", cert)
	members("use an https:// address", addr)
	members("--admin-tls-ca", n.AdminURL(), "--admin-tls-ca", otherCert)
	members("is not encrypted", "http://"+addr, "--admin-tls-ca", cert)
	members("holds no PEM certificate", addr, "--admin-tls-ca", key)

	writeCertificate(t, dir)
	if err := n.Reload(); err != nil {
		t.Fatal(err)
	}
	members("NODE", n.AdminURL(), "--admin-tls-ca", cert)
	writeSettings(t, dir, "key.pem", "broken")
	if err := n.Reload(); err == nil {
		t.Error("a broken key was reloaded")
	}
	members("NODE", addr, "--admin-tls-ca", cert)
}
