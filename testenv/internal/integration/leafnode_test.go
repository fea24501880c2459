package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv/internal/freeport"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// natsFile writes a nats-server configuration file.
func natsFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "nats.conf")
	noError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func startWithFile(t *testing.T, size int, text string) *testcluster.Cluster {
	t.Helper()
	return testcluster.Start(t, size, testcluster.Options{Configure: func(cfg *node.Config) {
		cfg.Listen, cfg.NATSConfig, cfg.Groups = "127.0.0.1:0", natsFile(t, text), 1
		cfg.AllowAnonymous = true
	}})
}

func natsOptions(t *testing.T, text string) *server.Options {
	t.Helper()
	opts, err := server.ProcessConfigFile(natsFile(t, text))
	noError(t, err)
	opts.Host, opts.Port, opts.NoSigs, opts.NoLog = "127.0.0.1", server.RANDOM_PORT, true, true
	return opts
}

func startJetStream(t *testing.T, text string) *server.Server {
	t.Helper()
	opts := natsOptions(t, text)
	opts.JetStream, opts.StoreDir = true, t.TempDir()
	return startNATS(t, opts)
}

func startNATS(t *testing.T, opts *server.Options) *server.Server {
	t.Helper()
	srv, err := server.NewServer(opts)
	noError(t, err)
	srv.Start()
	t.Cleanup(srv.Shutdown)
	if !srv.ReadyForConnections(time.Minute) {
		t.Fatal("nats-server is not ready")
	}
	return srv
}

// Both sides of a leafnode link have a work queue S with a consumer C.
func TestAcksDoNotCrossALeafnodeLink(t *testing.T) {
	t.Parallel()
	const listen, remote = `leafnodes { listen: %q }`, `leafnodes { reconnect: 1, remotes: [{ url: "nats://%s" }] }`
	for _, c := range []struct{ name, ours, theirs, prefix string }{
		{"uplink and domain", "jetstream { domain: hf }\n" + remote, listen, "$JS.ACK.hf.szMpdrwD.S.C."},
		{"uplink without a domain", remote, listen, "$JS.ACK._."},
		{"listener without a domain", listen, remote, "$JS.ACK._."},
		{"listener and domain", "jetstream { domain: hf }\n" + listen, remote, "$JS.ACK.hf.szMpdrwD.S.C."},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			ctx := bounded(t)
			addr, err := freeport.New(t).Address()
			noError(t, err)
			theirs := startJetStream(t, fmt.Sprintf(c.theirs, addr))
			ours := startWithFile(t, 1, fmt.Sprintf(c.ours, addr)).Nodes[0]
			type side struct {
				js     jetstream.JetStream
				stream jetstream.Stream
				cons   jetstream.Consumer
			}
			sides := []*side{{js: testcluster.Connect(t, ours.URL())}, {js: testcluster.Connect(t, theirs.ClientURL())}}
			for i, s := range sides {
				subject := fmt.Sprint("side", i)
				s.stream, err = s.js.CreateStream(ctx, jetstream.StreamConfig{
					Name: "S", Subjects: []string{subject}, Retention: jetstream.WorkQueuePolicy,
				})
				noError(t, err)
				s.cons, err = s.stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "C"})
				noError(t, err)
			}
			// Through the other side, so that the link is up and has carried the subscriptions.
			for range 2 {
				for i := range sides {
					poll.For(t, "a publish crosses the link", func() bool {
						_, err := sides[1-i].js.Publish(ctx, fmt.Sprint("side", i), nil)
						return err == nil
					})
				}
			}
			// Both deliver 1 and 2. Holdfast's worker acknowledges 1, JetStream's 2.
			var msgs [2][2]jetstream.Msg
			for i, s := range sides {
				for j := range 2 {
					msgs[i][j], err = s.cons.Next()
					noError(t, err)
				}
			}
			if reply := msgs[0][0].Reply(); !strings.HasPrefix(reply, c.prefix) {
				t.Errorf("ack subject %s, want the prefix %s", reply, c.prefix)
			}
			for i := range sides {
				noError(t, msgs[i][i].DoubleAck(ctx))
				_, err := sides[i].js.Publish(ctx, fmt.Sprint("side", 1-i), nil) // follows the ack over the link
				noError(t, err)
			}
			for i, s := range sides {
				info, err := s.cons.Info(ctx)
				noError(t, err)
				if _, err := s.stream.GetMsg(ctx, uint64(2-i)); err != nil || info.NumAckPending != 1 {
					t.Errorf("side %d: %d unacked, want 1; its unacked message: %v", i, info.NumAckPending, err)
				}
			}
		})
	}
}

func TestAWorkerWithShortPermissionsAcksBesideALeafnodeListener(t *testing.T) {
	t.Parallel()
	ctx := bounded(t)
	n := startWithFile(t, 1, `leafnodes { listen: "127.0.0.1:-1" }
		authorization { users: [{user: w, password: p, permissions { publish: ["job", "$JS.API.>", "$JS.ACK.S.C.>"] }}] }`).Nodes[0]
	js := testcluster.Connect(t, strings.Replace(n.URL(), "://", "://w:p@", 1))
	stream, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"job"}})
	noError(t, err)
	consumer, err := stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "C"})
	noError(t, err)
	_, err = js.Publish(ctx, "job", nil)
	noError(t, err)
	m, err := consumer.Next()
	noError(t, err)
	if !strings.HasPrefix(m.Reply(), "$JS.ACK._.") {
		t.Errorf("the ack subject %s is short", m.Reply())
	}
	noError(t, m.DoubleAck(ctx))
}

func TestAJobIsNotSentOverALeafnodeConnectionThatIsTooSmall(t *testing.T) {
	t.Parallel()
	ctx := bounded(t)
	g := newLinked(t, func(cfg *node.Config) { cfg.Groups, cfg.JSDomain = 1, "hf" })
	g.bootstrap("n1", "n2", "n3")
	direct := g.client("n1").Conn()
	request := func(nc *nats.Conn, subject, body string) *nats.Msg {
		t.Helper()
		reply, err := nc.RequestWithContext(ctx, subject, []byte(body))
		noError(t, err)
		return reply
	}
	large := strings.Repeat("x", 2_000_000)
	for i, id := range []string{"n1", "n2", "n3"} { // one of them is the leader, and the others are behind routes
		queue := fmt.Sprint("Q", i)
		leaf := startNATS(t, natsOptions(t, fmt.Sprintf(`leafnodes { remotes: [{ url: "nats://127.0.0.1:%d" }] }`, g.leafs[id])))
		worker := testcluster.Connect(t, leaf.ClientURL()).Conn()
		request(direct, "$JS.API.JOB.DECLARE."+queue, "")
		for _, payload := range []string{large, "small"} {
			request(direct, strings.ToLower(queue)+".task", payload)
		}
		poll.Until(t, func() error {
			_, err := worker.Request("$JS.hf.API.STREAM.INFO."+queue, nil, time.Second)
			return err
		})
		pull, info := "$JS.hf.API.CONSUMER.MSG.NEXT."+queue+".workers", "$JS.hf.API.JOB.INFO."+queue
		if job := request(worker, pull, `{"batch":1}`); string(job.Data) != "small" {
			t.Fatalf("got %.100q, want the small job", job.Data)
		}
		_, err := worker.Subscribe("waiting", func(*nats.Msg) {})
		noError(t, err)
		noError(t, worker.PublishRequest(pull, "waiting", []byte(`{"batch":1}`)))
		poll.For(t, "the cause in the job's info", func() bool {
			text := string(request(worker, info, `{"seq":1}`).Data)
			return strings.Contains(text, `"held_by":"leafnode"`) && strings.Contains(text, "--nats-max-payload")
		})
		if reply := request(worker, info, `{"seq":1,"data":true}`); !strings.Contains(string(reply.Data), `"err_code":10054`) {
			t.Errorf("a large reply was answered with %.200s", reply.Data)
		}
		job := request(direct, pull, `{"batch":1}`)
		meta, err := job.Metadata()
		noError(t, err)
		if len(job.Data) != len(large) || meta.NumDelivered != 1 {
			t.Errorf("the direct worker got %d bytes in attempt %d", len(job.Data), meta.NumDelivered)
		}
	}
}
