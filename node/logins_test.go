package node

import (
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/node/secret"
)

func TestSecurityANodeWithLoginsAndNoSecretAdmitsNoPeer(t *testing.T) {
	t.Parallel()
	c := secretConfig(t, "n1")
	c.ClientToken = newSecret
	alone := startObserved(t, c)
	alone.waitReady(t)

	other := secretConfig(t, "n2")
	other.Join = []string{alone.peers.Gossip().Addr().String()}
	other.NATSConfig = filepath.Join(t.TempDir(), "nats.conf")
	writeLines(t, other.NATSConfig, `cluster { routes: ["nats://`+alone.front.Hub.RouteAddr()+`"], listen: "127.0.0.1:-1" }`)
	stranger := startObserved(t, other)
	alone.waitRejected(t, secret.Gossip, secret.NoSecret, 1)
	alone.waitRejected(t, secret.Routes, secret.NoSecret, 1)
	if routes, _ := alone.Routes(); len(routes) > 0 || stranger.FeatureLevel() != 0 {
		t.Errorf("the stranger has the routes %v and the cluster's level %d", routes, stranger.FeatureLevel())
	}
	stranger.halt()
	alone.restart(t, func(*Config) {}).waitReady(t) // with another random secret
}

func TestSecurityTheReadOnlyTokenGetsNoPayloadByDefault(t *testing.T) {
	t.Parallel()
	const readOnly = "the-token-of-prometheus"
	n := startNode(t, func(c *Config) {
		c.AdminReadOnlyTokenFile = filepath.Join(t.TempDir(), "read-only")
		writeLines(t, c.AdminReadOnlyTokenFile, readOnly)
	})
	fillStream(t, n, "", "private")
	for token, want := range map[string]bool{testToken: true, readOnly: false} {
		status, body := ask(t, n, "GET", "/console/api/payload?account=$G&stream=Q&seq=1", "Authorization", "Bearer "+token)
		if got := strings.Contains(body, "private"); got != want || status == http.StatusUnauthorized {
			t.Errorf("with %s: %d %q", token, status, body)
		}
	}
}
