package integration

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

func natsSettings(t *testing.T, format string, args ...any) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "nats.conf")
	noError(t, os.WriteFile(path, fmt.Appendf(nil, format, args...), 0o600))
	return path
}

func TestAClusterKeepsTheNamesOfItsNATSFiles(t *testing.T) {
	t.Parallel()
	names := map[string]string{"n1": "TEST_SERVER", "n2": "节点/2", "n3": "plain-3"}
	c := testcluster.Start(t, 3, testcluster.Options{Configure: func(cfg *node.Config) {
		cfg.NATSConfig = natsSettings(t, `server_name: %q, cluster { name: east }
			accounts { SYS { users: [{user: s, password: s}] } }, system_account: SYS`, names[cfg.NodeID])
		cfg.NodeID, cfg.Listen = cfg.DefaultNodeID(), "127.0.0.1:0"
	}})
	all := clients(t, c)
	newStream(t, all[0], jetstream.StreamConfig{Name: "Q", Replicas: 3})
	for i, js := range all {
		mustPublish(t, js, &nats.Msg{Subject: "Q.a"})
		s, err := js.Stream(bounded(t), "Q")
		noError(t, err)
		got := fmt.Sprint(js.Conn().ConnectedServerName(), " ", js.Conn().ConnectedClusterName(), " ", s.CachedInfo().Cluster.Name)
		if want := names[fmt.Sprint("n", i+1)] + " east east"; got != want {
			t.Errorf("the names of the server, its cluster and the stream's cluster are %q, want %q", got, want)
		}
	}

	// The request of `nats server request variables --cluster east --name TEST_SERVER`.
	system, err := nats.Connect(c.Nodes[2].URL(), nats.UserInfo("s", "s"))
	noError(t, err)
	defer system.Close()
	reply, err := system.Request("$SYS.REQ.SERVER.PING.VARZ", []byte(`{"cluster":"east","server_name":"TEST_SERVER"}`), time.Minute)
	noError(t, err)
	var selected struct{ Server struct{ Name string } }
	if noError(t, json.Unmarshal(reply.Data, &selected)); selected.Server.Name != "TEST_SERVER" {
		t.Errorf("the reply is from %q", selected.Server.Name)
	}
}

func TestOneHoldfastIsALeafnodeOfAnother(t *testing.T) {
	t.Parallel()
	leafnodes, err := testenv.NewPorts(t).Address()
	noError(t, err)
	start := func(settings, leafURL string) *testenv.Node {
		return testenv.Start(t, func(cfg *node.Config) {
			cfg.Listen, cfg.RouteListen = "127.0.0.1:0", "127.0.0.1:0"
			cfg.NATSConfig, cfg.NATSLeafURL = natsSettings(t, "%s", settings), leafURL
		})
	}
	own := testcluster.Connect(t, start(fmt.Sprintf("leafnodes { listen: %q }", leafnodes), "").URL())
	start("cluster { name: edge }", "nats://"+leafnodes)
	edge, err := jetstream.NewWithDomain(own.Conn(), "holdfast")
	noError(t, err)
	poll.Until(t, func(ctx context.Context) error { _, err := edge.AccountInfo(ctx); return err })
	for name, js := range map[string]jetstream.JetStream{"CENTER": own, "EDGE": edge} {
		s, err := js.CreateStream(bounded(t), jetstream.StreamConfig{Name: name, Retention: jetstream.WorkQueuePolicy})
		noError(t, err)
		mustPublish(t, js, &nats.Msg{Subject: name, Data: []byte(name)})
		worker, err := s.CreateConsumer(bounded(t), jetstream.ConsumerConfig{Durable: "W"})
		noError(t, err)
		m, err := worker.Next()
		noError(t, err)
		noError(t, m.DoubleAck(bounded(t)))
		info, err := js.AccountInfo(bounded(t))
		if noError(t, err); string(m.Data()) != name || info.Streams != 1 {
			t.Errorf("%s: got %q, and there are %d streams", name, m.Data(), info.Streams)
		}
	}
}
