package suite

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/holdfast-mq/holdfast/testenv/internal/external"
	"github.com/holdfast-mq/holdfast/testenv/process"
	"github.com/holdfast-mq/holdfast/testenv/proxy"
)

// via returns the variable that makes a program connect through a proxy.
func via(link *proxy.Proxy) string { return "NATS_URL=nats://" + link.Addr() }

// sharedLink returns a new path to the shared node.
func sharedLink(t *testing.T) *proxy.Proxy { return proxy.Start(t, shared.Nodes[0].Client) }

// startConfigured starts one node with a nats-server file.
func startConfigured(t *testing.T, config string) *process.Cluster {
	t.Helper()
	return startCluster(t, 1, "--nats-config", writeFile(t, t.TempDir(), "nats.conf", config))
}

// startServers starts one NATS server for each edit of the guide's configuration. Their leafnode listeners have no TLS.
func startServers(t *testing.T, kind external.Kind, edits ...func(string) string) *external.Cluster {
	t.Helper()
	next := 0
	return external.Start(t, external.Config{Kind: kind, Size: len(edits), Edit: func(config string) string {
		next++
		return edits[next-1](regexp.MustCompile(`tls \{.*`).ReplaceAllString(config, ""))
	}})
}

// adding returns an edit that appends settings.
func adding(settings string) func(string) string {
	return func(config string) string { return config + settings + "\n" }
}

// anonymous is the setting that lets clients into the guide's account without a login.
const anonymous = "no_auth_user: app\n"

// attachNode starts a node behind the first of the servers.
func attachNode(t *testing.T, theirs *external.Cluster, flags ...string) *process.Cluster {
	t.Helper()
	url := "nats://holdfast:leaf-password@" + theirs.Servers[0].Leaf
	if theirs.LeafCreds != "" {
		url, flags = "nats://"+theirs.Servers[0].Leaf, append(flags, "--nats-creds", theirs.LeafCreds)
	}
	return startCluster(t, 1, append(flags, "--nats-leaf-url", url)...)
}

// fullServer returns the address of a NATS server that has as many connections as it allows.
func fullServer(t *testing.T) string {
	t.Helper()
	theirs := startServers(t, external.JetStreamOff, adding(anonymous+"max_connections: 1"))
	theirs.Connect(t, theirs.Servers[0])
	return theirs.Servers[0].Client
}

// newTLS returns a certificate that names only an IP address, and a server's tls block with it and further settings.
func newTLS(t *testing.T, settings string) (external.Certificate, string) {
	t.Helper()
	c, err := external.NewCertificate()
	check(t, err)
	dir := t.TempDir()
	return c, fmt.Sprintf("tls { cert_file: %q, ca_file: %[1]q, key_file: %q, timeout: 60\n%s\n}\n",
		writeFile(t, dir, "cert.pem", string(c.Cert)), writeFile(t, dir, "key.pem", string(c.Key)), settings)
}
