package hub

import (
	"os"
	"path/filepath"
	"testing"
)

func TestSecurityAnonymousClientsAreReported(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]bool{
		"debug: false":                         true,
		"authorization {user: a, password: p}": false,
		"accounts {S {users: [{user: a, password: p}]}}, system_account: S": true,
		"accounts {S {users: [{user: a, password: p}]}}":                    false,
		"authorization {token: t}":                                          false,
		"authorization {users: [{user: a, password: p}]}, no_auth_user: a":  true,
	} {
		path := filepath.Join(t.TempDir(), "nats.conf")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		p, err := newPlan(Config{ConfigFile: path})
		if err != nil {
			t.Fatal(err)
		}
		if got := p.acceptsAnonymous(); got != want {
			t.Errorf("%s: %v, want %v", text, got, want)
		}
	}
}
