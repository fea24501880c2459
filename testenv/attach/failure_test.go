package attach

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv/internal/external"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/proxy"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

func TestReadinessNamesWhyTheUplinkIsDown(t *testing.T) {
	t.Parallel()
	const password = "wrong-password"
	theirs := startServers(t, external.JetStreamOff, 1, nil)
	plain := startServers(t, external.JetStreamOff, 1, func(text string) string { return strings.Replace(text, "tls {", "# ", 1) })
	sameDomain := startServers(t, external.JetStreamOn, 1, func(text string) string {
		return strings.Replace(text, "jetstream {", "jetstream { domain: holdfast,", 1)
	})
	closed := proxy.Start(t, "")
	closed.Close()
	for _, c := range []struct{ name, url, want string }{
		{"wrong password", "tls://holdfast:" + password + "@" + theirs.Servers[0].Leaf, "Authorization Violation"},
		{"no server", "tls://" + password + "@" + closed.Addr(), "connection refused"},
		{"client port", "nats://holdfast:" + password + "@" + theirs.Servers[0].Client, "wrong port"},
		{"server without TLS", plain.LeafURL(plain.Servers[0].Leaf), "check that the listener has TLS"},
		{"same domain", sameDomain.LeafURL(sameDomain.Servers[0].Leaf), "choose another --js-domain"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			core, logs := observer.New(zap.DebugLevel)
			n := launch(t, 1, func(cfg *node.Config) {
				cfg.NATSLeafURL, cfg.Logger, cfg.NATSConfig = c.url, zap.New(core), writeFile(t, "debug: true, trace: true")
			}).Nodes[0]
			awaitNotReady(t, n, c.want)
			for _, line := range logs.All() {
				if text := fmt.Sprint(line.Message, line.ContextMap()); strings.Contains(text, "-password") {
					t.Errorf("the log has a password: %s", text)
				}
			}
			if logs.FilterMessage("uplink failed; retrying").Len() != 1 {
				t.Errorf("want one warning, got %v", logs.FilterLevelExact(zap.WarnLevel).All())
			}
		})
	}
}

// A file of release 0.1.0 gave a node with a remote no domain, and readiness of its own.
func TestARemoteInTheFileAloneKeepsItsBehavior(t *testing.T) {
	t.Parallel()
	closed := proxy.Start(t, "")
	closed.Close()
	c := launch(t, 1, func(cfg *node.Config) {
		cfg.NATSConfig = writeFile(t, fmt.Sprintf(`leafnodes { remotes: [{ url: "nats://%s" }] }`, closed.Addr()))
		cfg.AllowAnonymous = true
	})
	check(t, c.WaitReady(bounded(t)))
	nc, err := nats.Connect(c.Nodes[0].URL(), nats.Timeout(time.Minute))
	check(t, err)
	defer nc.Close()
	if info, err := open(t, nc, "").AccountInfo(bounded(t)); err != nil || info.Domain != "" {
		t.Errorf("account info: %+v, %v", info, err)
	}
}

// The worker's own connection never breaks, so only the leader can tell it that its pull is gone.
func TestWorkersResumeWhenTheUplinkReturns(t *testing.T) {
	t.Parallel()
	theirs := startServers(t, external.JetStreamOff, 1, unadvertised)
	path := proxy.Start(t, theirs.Servers[0].Leaf)
	n := attach(t, theirs, 1, func(cfg *node.Config) { cfg.NATSLeafURL = theirs.LeafURL(path.Addr()) }).Nodes[0]
	running, err := n.Running()
	check(t, err)
	js := open(t, theirs.Connect(t, theirs.Servers[0]), "")
	_, consumer := workQueue(t, js, "S", "s")
	await := consume(t, consumer)
	testcluster.Publish(t, js, "s", "before")
	await("before")
	check(t, running.Reload())

	path.Freeze()
	awaitNotReady(t, n, "the uplink of account")
	path.Thaw()
	testcluster.Publish(t, js, "s", "after")
	await("after")
	check(t, n.WaitReady(bounded(t)))
}

func TestLeadershipAndWorkersFollowTheUplink(t *testing.T) {
	t.Parallel()
	theirs := startServers(t, external.JetStreamOff, 1, unadvertised)
	paths := make(map[string]*proxy.Proxy)
	ours := attach(t, theirs, 3, func(cfg *node.Config) {
		cfg.ElectAfter = 2 * time.Second // the test causes a failover
		paths[cfg.NodeID] = proxy.Start(t, theirs.Servers[0].Leaf)
		cfg.NATSLeafURL = theirs.LeafURL(paths[cfg.NodeID].Addr())
	})
	js := open(t, theirs.Connect(t, theirs.Servers[0]), "")
	stream, consumer := workQueue(t, js, "S", "s")
	await := consume(t, consumer)
	testcluster.Publish(t, js, "s", "before")
	await("before")

	detached, err := ours.Node(leaderOf(t, stream))
	check(t, err)
	paths[detached.ID()].Close()
	awaitNotReady(t, detached, "connection refused")
	testcluster.Publish(t, js, "s", "after the detachment")
	await("after the detachment")

	successor, err := ours.Node(leaderOf(t, stream))
	check(t, err)
	check(t, successor.Kill(bounded(t))) // the detached node still votes, and may win
	testcluster.Publish(t, js, "s", "after the crash")
	await("after the crash")
}

func leaderOf(t *testing.T, s jetstream.Stream) (id string) {
	t.Helper()
	poll.Until(t, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		info, err := s.Info(ctx)
		if err == nil {
			id = info.Cluster.Leader
		}
		return err
	})
	return id
}

// One pull asks for far more than the uplink carries in the time that a ping may take.
func TestALargePullDoesNotCloseASlowUplink(t *testing.T) {
	if !soak {
		t.Skip("takes 12 s; set SOAK=1")
	}
	t.Parallel()
	const messages, size = 48, 256 << 10
	theirs := startServers(t, external.JetStreamOff, 1, func(text string) string {
		return strings.Replace(unadvertised(text), "leafnodes {", "leafnodes {\ncompression: off", 1)
	})
	path := proxy.Start(t, theirs.Servers[0].Leaf)
	attach(t, theirs, 1, func(cfg *node.Config) { cfg.NATSLeafURL = theirs.LeafURL(path.Addr()) })
	dials := path.Accepted()
	js := open(t, theirs.Connect(t, theirs.Servers[0]), "")
	stream, consumer := workQueue(t, js, "S", "s")
	for range messages {
		_, err := js.Publish(bounded(t), "s", make([]byte, size))
		check(t, err)
	}
	path.Limit(1<<20, 0)
	batch, err := consumer.Fetch(messages, jetstream.FetchMaxWait(time.Minute))
	check(t, err)
	got := 0
	for range batch.Messages() {
		got++
		if got == messages/2 { // with its default timeout, behind the deliveries
			_, err := stream.Info(t.Context())
			check(t, err)
		}
	}
	if got != messages || path.Accepted() != dials {
		t.Errorf("got %d of %d messages (%v), and %d new dials", got, messages, batch.Error(), path.Accepted()-dials)
	}
}
