//go:debug x509usefallbackroots=1

package attach

import (
	"context"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv"
	"github.com/holdfast-mq/holdfast/testenv/internal/external"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

var (
	soak = os.Getenv("SOAK") == "1"
	// trusted stands in for a certificate from one of the system's authorities.
	trusted external.Certificate
)

// beforeHeartbeatCheck is less than the 30 s after which a default worker recovers without help.
const beforeHeartbeatCheck = 20 * time.Second

func TestMain(m *testing.M) {
	var err error
	trusted, err = external.NewCertificate()
	if err != nil {
		panic(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(trusted.Cert)
	x509.SetFallbackRoots(roots)
	m.Run()
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func bounded(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func writeFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	check(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func startServers(t *testing.T, kind external.Kind, size int, edit func(string) string) *external.Cluster {
	t.Helper()
	return external.Start(t, external.Config{Kind: kind, Size: size, Certificate: trusted, Edit: edit})
}

// launch starts nodes without waiting for them.
func launch(t *testing.T, size int, configure func(*node.Config)) *testcluster.Cluster {
	t.Helper()
	ids := []string{"n1", "n2", "n3"}[:size]
	c := testcluster.New(t, testcluster.Options{Configure: func(cfg *node.Config) {
		cfg.Listen, cfg.SegmentSize = "127.0.0.1:0", 4<<20
		configure(cfg)
	}}, ids...)
	c.Launch(ids...)
	return c
}

// attach starts nodes that dial the servers in turn, and waits until they are ready.
func attach(t *testing.T, theirs *external.Cluster, size int, configure func(*node.Config)) *testcluster.Cluster {
	t.Helper()
	i := 0
	c := launch(t, size, func(cfg *node.Config) {
		cfg.NATSLeafURL, cfg.NATSCreds = theirs.LeafURL(theirs.Servers[i%len(theirs.Servers)].Leaf), theirs.LeafCreds
		i++
		if configure != nil {
			configure(cfg)
		}
	})
	check(t, c.WaitReady(bounded(t)))
	return c
}

// awaitNotReady waits until a node gives a reason that contains a text.
func awaitNotReady(t *testing.T, n *testenv.Node, text string) {
	t.Helper()
	running, err := n.Running()
	check(t, err)
	poll.Until(t, func() error {
		if why := strings.Join(running.Readiness(), "; "); !strings.Contains(why, text) {
			return fmt.Errorf("the reasons are %q, want %q among them", why, text)
		}
		return nil
	})
}

// open returns the JetStream API of a domain, once it replies.
func open(t *testing.T, nc *nats.Conn, domain string) jetstream.JetStream {
	t.Helper()
	js, err := jetstream.New(nc)
	if domain != "" {
		js, err = jetstream.NewWithDomain(nc, domain)
	}
	check(t, err)
	poll.Until(t, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := js.AccountInfo(ctx)
		return err
	})
	return js
}

// workQueue creates a work queue with the consumer C.
func workQueue(t *testing.T, js jetstream.JetStream, name, subject string) (jetstream.Stream, jetstream.Consumer) {
	t.Helper()
	s, err := js.CreateStream(bounded(t), jetstream.StreamConfig{
		Name: name, Subjects: []string{subject}, Retention: jetstream.WorkQueuePolicy,
	})
	check(t, err)
	c, err := s.CreateConsumer(bounded(t), jetstream.ConsumerConfig{Durable: "C"})
	check(t, err)
	return s, c
}

// consume starts a worker with default options, and returns a function that waits until it gets a text.
func consume(t *testing.T, c jetstream.Consumer) (await func(text string)) {
	t.Helper()
	got := make(chan string, 100)
	worker, err := c.Consume(func(m jetstream.Msg) {
		_ = m.Ack() // a lost ack only causes a redelivery
		got <- string(m.Data())
	})
	check(t, err)
	t.Cleanup(worker.Stop)
	return func(text string) {
		t.Helper()
		for late := time.After(beforeHeartbeatCheck); ; {
			select {
			case have := <-got:
				if have == text {
					return
				}
			case <-late:
				t.Fatalf("the worker did not get %q", text)
			}
		}
	}
}

// unadvertised keeps nodes from learning the address behind a proxy.
func unadvertised(text string) string {
	return strings.Replace(text, "leafnodes {", "leafnodes {\nno_advertise: true", 1)
}
