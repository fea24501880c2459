package node

import (
	"crypto/tls"
	"io"
	"testing"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/hub"
	"github.com/holdfast-mq/holdfast/node/secret"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

func wantNoRoutes(t *testing.T, routes func() ([]string, error)) {
	t.Helper()
	if names, err := routes(); err != nil || len(names) > 0 {
		t.Errorf("routes to %v (%v), want none", names, err)
	}
}

// dialingHub starts a nats-server that has the route name of all Holdfast clusters and dials the node.
func dialingHub(t *testing.T, n observedNode, routeTLS *tls.Config) *hub.Hub {
	t.Helper()
	h, err := hub.Start(t.Context(), hub.Config{
		Listen: "127.0.0.1:0", ClusterName: "holdfast", RouteListen: "127.0.0.1:0", RouteTLS: routeTLS,
		Routes: []string{n.front.Hub.RouteAddr()}, Log: zap.NewNop(),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(h.Stop)
	return h
}

func TestSecurityRoutesNeedTheSecret(t *testing.T) {
	t.Parallel()
	n := startObserved(t, secretConfig(t, "n1", oldSecret))
	n.waitReady(t)
	other, err := secret.NewKeyring(newSecret)
	if err != nil {
		t.Fatal(err)
	}
	trusting := other.TLS(secret.Routes)
	trusting.VerifyConnection = nil // so that the decision is the node's
	plain, wrong := dialingHub(t, n, nil), dialingHub(t, n, trusting)

	for _, input := range []string{"GET / HTTP/1.1\r\n\r\n", "\x16\x03\x01\xff\xff", ""} {
		conn := dialNode(t, "tcp", n.front.Hub.RouteAddr())
		if _, err := io.WriteString(conn, input); err != nil {
			t.Fatal(err)
		}
	}
	n.waitRejected(t, secret.Routes, secret.NoSecret, 2)
	n.waitRejected(t, secret.Routes, secret.WrongSecret, 2)
	n.waitRejected(t, secret.Routes, secret.Malformed, 2)
	n.waitRejected(t, secret.Routes, secret.Stalled, 1)
	wantNoRoutes(t, n.Routes)
	wantNoRoutes(t, plain.RouteNames)
	wantNoRoutes(t, wrong.RouteNames)
	for _, e := range n.logs.FilterLoggerName("nats").All() {
		if e.Level > zap.InfoLevel {
			t.Errorf("nats-server logged %q", e.Message)
		}
	}
}

func TestSecurityRoutesStayWithinOneClusterThatSharesItsSecret(t *testing.T) {
	t.Parallel()
	nodes := startSecured(t, oldSecret)
	for _, n := range nodes[:2] {
		poll.Until(t, func() bool { _, ok := n.view.Meta.Get(replication.NodeKey("n3")); return ok })
	}
	c := secretConfig(t, "n3", oldSecret) // an unrelated single node with the id and the route address of n3
	c.RouteListen = nodes[2].front.Hub.RouteAddr()
	nodes[2].halt()
	unrelated := startObserved(t, c)

	unrelated.waitRejected(t, secret.Routes, secret.OtherCluster, 2)
	nodes[0].waitRejected(t, secret.Routes, secret.OtherCluster, 1)
	wantNoRoutes(t, unrelated.Routes)
}

func TestSecurityRotationKeepsTheRoutes(t *testing.T) {
	t.Parallel()
	nodes := startSecured(t, oldSecret)
	for _, n := range nodes {
		poll.Until(t, func() bool { return n.logs.FilterMessage("route is up").Len() >= 2 })
	}
	for _, secrets := range [][]string{{oldSecret, newSecret}, {newSecret, oldSecret}, {newSecret}} {
		for _, n := range nodes {
			writeLines(t, n.cfg.ClusterSecretFile, secrets...)
			if err := n.Reload(); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, n := range nodes {
		if n.logs.FilterMessageSnippet("Reloaded").Len() > 0 {
			t.Errorf("%s reloaded its nats-server, which interrupts clients or routes", n.cfg.NodeID)
		}
	}
}
