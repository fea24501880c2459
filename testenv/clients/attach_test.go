package clients

import (
	"path/filepath"
	"testing"

	"github.com/holdfast-mq/holdfast/testenv/internal/external"
	"github.com/holdfast-mq/holdfast/testenv/internal/processtest"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

// The clients know only an external server, which has a JetStream of its own. testenv/attach does the same with nats.go.
func TestJobsThroughAnUplink(t *testing.T) {
	t.Parallel()
	certificate, err := external.NewCertificate()
	check(t, err)
	theirs := external.Start(t, external.Config{Kind: external.JetStreamOn, Size: 1, Certificate: certificate})
	bin, err := filepath.Abs(binDir)
	check(t, err)
	nodes := processtest.New(t, process.Config{
		Bin: filepath.Join(bin, "holdfast"), Nodes: 1,
		Args: []string{"--nats-leaf-url", theirs.LeafURL(theirs.Servers[0].Leaf)},
	})
	nodes.Nodes[0].Env = []string{"SSL_CERT_FILE=" + theirs.CAFile}
	check(t, processtest.Boot(t.Context(), nodes))
	c := cluster{Cluster: nodes, bin: bin, url: theirs.ClientURL(theirs.Servers[0])}
	t.Run("cli", func(t *testing.T) { c.run(t, "./cli.sh", "attached") })
	t.Run("nats.js", func(t *testing.T) { c.run(t, "node", "attached.mjs") })
}
