package peerauth

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/nodetest"
	"github.com/holdfast-mq/holdfast/node/secret"
)

func TestSecurityReloadKeepsTheKeysIfTheFileIsInvalid(t *testing.T) {
	t.Parallel()
	cfg := nodetest.Settings(t)
	cfg.ClusterSecretFile = filepath.Join(t.TempDir(), "secret")
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(cfg.ClusterSecretFile, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(secret.New())
	a, err := Load(cfg)
	if err != nil {
		t.Fatal(err)
	}
	key := func() string { return string(a.SecureGossip(discovery.Config{}).SecretKey) }
	first := key()

	write("short")
	if e := nodetest.ConfigError(t, a.Reload(nil)); e.Setting != config.SecretFlag || key() != first {
		t.Errorf("invalid secret: %+v; key kept: %t", e, key() == first)
	}
	write(secret.New())
	if err := a.Reload(nil); err != nil || key() == first {
		t.Errorf("new secret: %v; key kept: %t", err, key() == first)
	}
}
