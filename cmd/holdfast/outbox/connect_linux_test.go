package outbox

import (
	"crypto/tls"
	"encoding/pem"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
)

// Anybody can get a certificate from an authority that the system trusts, so only the host name identifies the database.
func TestSecurityVerifyCAWithoutARootFileChecksTheHostName(t *testing.T) {
	server := httptest.NewTLSServer(nil) // its certificate is for example.com
	defer server.Close()
	roots := filepath.Join(t.TempDir(), "roots.pem")
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	if err := os.WriteFile(roots, text, 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("SSL_CERT_FILE", roots)
	t.Setenv("PGSSLROOTCERT", "")
	for host, accepted := range map[string]bool{"example.com": true, "db.test": false} {
		config, err := parseURL("postgres://" + host + "/shop?sslmode=verify-ca")
		if err != nil {
			t.Fatal(err)
		}
		conn, err := (&tls.Dialer{Config: config.TLSConfig}).DialContext(t.Context(), "tcp", server.Listener.Addr().String())
		if err == nil {
			_ = conn.Close()
		}
		if (err == nil) != accepted {
			t.Errorf("the handshake for %s returned %v", host, err)
		}
	}
}
