package attach

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv/internal/external"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/proxy"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

func TestServesTheClientsOfExistingServers(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		kind   external.Kind
		size   int
		domain string
	}{{external.JetStreamOff, 3, ""}, {external.JetStreamOn, 1, "holdfast"}, {external.Operator, 1, ""}} {
		t.Run(string(c.kind), func(t *testing.T) {
			t.Parallel()
			if soak {
				c.size = 3
			}
			theirs := startServers(t, c.kind, c.size, func(text string) string {
				if c.kind != external.JetStreamOn {
					return text
				}
				return strings.Replace(text, "[LEAFNODE]", "[LEAFNODE]\n"+external.Guide(t, "permissions of the holdfast user"), 1)
			})
			attach(t, theirs, c.size, nil)
			nc := theirs.Connect(t, theirs.Servers[c.size-1])
			js := open(t, nc, c.domain)
			checkWorkQueue(t, js)
			checkPush(t, js)
			checkKeyValue(t, js)
			checkJobQueue(t, js)
			if c.kind == external.JetStreamOn {
				checkSameNames(t, js, open(t, nc, ""))
			}
		})
	}
}

// onlyReply sends a request and returns its one reply. A second would have arrived before the result of later requests.
func onlyReply(t *testing.T, js jetstream.JetStream, subject, body string) (*nats.Msg, error) {
	t.Helper()
	sub, err := js.Conn().SubscribeSync(nats.NewInbox())
	check(t, err)
	check(t, js.Conn().PublishRequest(subject, sub.Subject, []byte(body)))
	reply, replyErr := sub.NextMsgWithContext(bounded(t))
	for range 3 {
		_, err := js.AccountInfo(bounded(t))
		check(t, err)
	}
	if n, _, _ := sub.Pending(); n > 0 {
		t.Errorf("%s got %d replies", subject, n+1)
	}
	check(t, sub.Unsubscribe())
	return reply, replyErr
}

func checkWorkQueue(t *testing.T, js jetstream.JetStream) {
	ctx, nc := bounded(t), js.Conn()
	stream, consumer := workQueue(t, js, "ORDERS", "orders.new")
	waiting := func(want int) func() error {
		return func() error {
			info, err := consumer.Info(ctx)
			if err == nil && info.NumWaiting != want {
				err = fmt.Errorf("%d pulls are waiting, want %d", info.NumWaiting, want)
			}
			return err
		}
	}
	dead, err := nc.SubscribeSync(nats.NewInbox())
	check(t, err)
	check(t, nc.PublishRequest("$JS.holdfast.API.CONSUMER.MSG.NEXT.ORDERS.C", dead.Subject, nil))
	poll.Until(t, waiting(1))
	check(t, dead.Unsubscribe())
	poll.Until(t, waiting(0))

	reply, err := onlyReply(t, js, "orders.new", "coffee")
	check(t, err)
	if got := string(reply.Data); !strings.Contains(got, `"domain":"holdfast"`) || !strings.Contains(got, `"seq":1`) {
		t.Errorf("PubAck %s", got)
	}
	m, err := consumer.Next()
	check(t, err)
	meta, err := m.Metadata()
	check(t, err)
	if m.Subject() != "orders.new" || string(m.Data()) != "coffee" || meta.Domain != "holdfast" || meta.Stream != "ORDERS" ||
		meta.Consumer != "C" || meta.Sequence.Stream != 1 || meta.NumDelivered != 1 {
		t.Errorf("got %q on %s with %+v", m.Data(), m.Subject(), meta)
	}
	_, err = onlyReply(t, js, m.Reply(), "+ACK")
	check(t, err)
	if info, err := stream.Info(ctx); err != nil || info.State.Msgs != 0 {
		t.Errorf("after the ack: %+v, %v", info, err)
	}
	for _, subject := range []string{"orders.unknown", "$JS.holdfast.API.CONSUMER.MSG.NEXT.MISSING.C"} {
		if _, err := onlyReply(t, js, subject, ""); !errors.Is(err, nats.ErrNoResponders) {
			t.Errorf("%s: %v, want no responders", subject, err)
		}
	}
}

func checkPush(t *testing.T, js jetstream.JetStream) {
	ctx := bounded(t)
	_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "PUSH", Subjects: []string{"orders.push"}})
	check(t, err)
	for i, cfg := range []jetstream.ConsumerConfig{
		{DeliverGroup: "workers"}, {FlowControl: true, IdleHeartbeat: 5 * time.Second},
	} {
		cfg.Durable, cfg.DeliverSubject, cfg.DeliverPolicy = fmt.Sprint("P", i), nats.NewInbox(), jetstream.DeliverNewPolicy
		consumer, err := js.CreatePushConsumer(ctx, "PUSH", cfg)
		check(t, err)
		testcluster.Publish(t, js, "orders.push", cfg.Durable) // before anybody subscribes
		got := make(chan jetstream.Msg, 10)
		worker, err := consumer.Consume(func(m jetstream.Msg) { got <- m })
		check(t, err)
		select {
		case m := <-got:
			if m.Subject() != "orders.push" || string(m.Data()) != cfg.Durable {
				t.Errorf("%s got %q on %s", cfg.Durable, m.Data(), m.Subject())
			}
			check(t, m.DoubleAck(ctx))
		case <-ctx.Done():
			t.Fatalf("%s got nothing", cfg.Durable)
		}
		worker.Stop()
	}
}

func checkKeyValue(t *testing.T, js jetstream.JetStream) {
	ctx := bounded(t)
	kv, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "B"})
	check(t, err)
	revision, err := kv.Create(ctx, "key", []byte("old"))
	check(t, err)
	_, err = kv.Update(ctx, "key", []byte("new"), revision)
	check(t, err)
	if entry, err := kv.Get(ctx, "key"); err != nil || string(entry.Value()) != "new" {
		t.Errorf("get: %v, %v", entry, err)
	}
	if keys, err := kv.Keys(ctx); err != nil || len(keys) != 1 { // by a watcher
		t.Errorf("keys: %v, %v", keys, err)
	}
	check(t, kv.Delete(ctx, "key"))
	if _, err := kv.Get(ctx, "key"); !errors.Is(err, jetstream.ErrKeyNotFound) {
		t.Errorf("get after the delete: %v", err)
	}
}

// checkJobQueue completes one job at its second attempt, and lets another die.
func checkJobQueue(t *testing.T, js jetstream.JetStream) {
	ctx := bounded(t)
	queue, err := js.CreateStream(ctx, jetstream.StreamConfig{
		Name: "JOBS", Subjects: []string{"orders.jobs"}, Retention: jetstream.WorkQueuePolicy, Discard: jetstream.DiscardNew,
		Metadata: map[string]string{"holdfast.jobs": "true", "holdfast.dead_letter": "JOBS_DEAD"},
	})
	check(t, err)
	dead, err := js.CreateStream(ctx, jetstream.StreamConfig{
		Name: "JOBS_DEAD", Discard: jetstream.DiscardNew, Metadata: map[string]string{"holdfast.dead_letter_for": "JOBS"},
	})
	check(t, err)
	consumer, err := queue.CreateConsumer(ctx, jetstream.ConsumerConfig{
		Durable: "workers", MaxDeliver: 2, Metadata: map[string]string{"holdfast.retry_base": "10ms"},
	})
	check(t, err)
	for _, job := range []string{"flaky", "poison"} {
		testcluster.Publish(t, js, "orders.jobs", job)
		for attempt := uint64(1); attempt <= 2; attempt++ {
			m, err := consumer.Next()
			check(t, err)
			if meta, err := m.Metadata(); err != nil || string(m.Data()) != job || meta.NumDelivered != attempt {
				t.Fatalf("got %q with %+v (%v), want attempt %d of %s", m.Data(), meta, err, attempt, job)
			}
			if job == "flaky" && attempt == 2 {
				check(t, m.DoubleAck(ctx))
			} else {
				check(t, m.Nak())
			}
		}
	}
	poll.Until(t, func() error {
		letter, err := dead.GetMsg(ctx, 1)
		if err == nil && string(letter.Data) != "poison" {
			t.Fatalf("the dead letter is %q", letter.Data)
		}
		return err
	})
	if info, err := queue.Info(ctx); err != nil || info.State.Msgs != 0 {
		t.Errorf("the queue at the end: %+v, %v", info, err)
	}
}

// checkSameNames gives both sides a stream S with a consumer C, and a bucket B.
func checkSameNames(t *testing.T, ours, theirs jetstream.JetStream) {
	ctx := bounded(t)
	var streams [2]jetstream.Stream
	var msgs [2][2]jetstream.Msg
	sides := []jetstream.JetStream{ours, theirs}
	for i, js := range sides {
		subject := fmt.Sprint("orders.side", i)
		var consumer jetstream.Consumer
		streams[i], consumer = workQueue(t, js, "S", subject)
		for j := range 2 {
			testcluster.Publish(t, js, subject, fmt.Sprint(j))
			var err error
			msgs[i][j], err = consumer.Next()
			check(t, err)
		}
	}
	for i := range sides { // Holdfast's worker acks its first message, JetStream's its second
		_, err := onlyReply(t, ours, msgs[i][i].Reply(), "+ACK")
		check(t, err)
	}
	for i, s := range streams {
		if info, err := s.Info(ctx); err != nil || info.State.Msgs != 1 || info.State.FirstSeq != uint64(2-i) {
			t.Errorf("side %d: %+v, %v; want only message %d", i, info, err, 2-i)
		}
	}
	theirBucket, err := theirs.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "B"})
	check(t, err)
	ourBucket, err := ours.KeyValue(ctx, "B")
	check(t, err)
	buckets := []jetstream.KeyValue{ourBucket, theirBucket}
	for i, kv := range buckets {
		_, err := kv.Put(ctx, fmt.Sprint("side", i), nil)
		check(t, err)
	}
	for i, kv := range buckets {
		if keys, err := kv.Keys(ctx); err != nil || len(keys) != 1 || keys[0] != fmt.Sprint("side", i) {
			t.Errorf("side %d has the keys %v, %v", i, keys, err)
		}
	}
}

// The second cluster uses the guide's remote for a private authority.
func TestClustersWithEqualNodeIDsShareAnAccountAndRejectAnonymousClients(t *testing.T) {
	t.Parallel()
	theirs := startServers(t, external.JetStreamOff, 1, unadvertised)
	path := proxy.Start(t, theirs.Servers[0].Leaf)
	first := attach(t, theirs, 1, func(cfg *node.Config) { cfg.NATSLeafURL = theirs.LeafURL(path.Addr()) })
	dials := path.Accepted()
	second := attach(t, theirs, 1, func(cfg *node.Config) {
		remote := strings.NewReplacer("nats1:7422", theirs.Servers[0].Leaf, "ca.pem", theirs.CAFile)
		cfg.NATSLeafURL, cfg.JSDomain = "", "second"
		cfg.NATSConfig = writeFile(t, remote.Replace(external.Guide(t, "holdfast-nats.conf")))
	})
	nc := theirs.Connect(t, theirs.Servers[0])
	for _, domain := range []string{"holdfast", "second"} {
		js := open(t, nc, domain)
		workQueue(t, js, "S", domain)
		if ack, err := js.Publish(bounded(t), domain, nil); err != nil || ack.Domain != domain || ack.Sequence != 1 {
			t.Errorf("publish to %s: %+v, %v", domain, ack, err)
		}
	}
	if path.Accepted() != dials {
		t.Error("the second cluster disconnected the first")
	}
	for _, url := range []string{first.Nodes[0].URL(), second.Nodes[0].URL()} {
		if _, err := nats.Connect(url, nats.Timeout(time.Minute)); !errors.Is(err, nats.ErrAuthorization) {
			t.Errorf("an anonymous client of a node: %v", err)
		}
	}
}

func TestOversizedMessagesGetErrorsAndKeepTheUplink(t *testing.T) {
	t.Parallel()
	const small = 64 << 10
	for _, c := range []struct {
		name, server, account string
		flag, limit           int
	}{
		{name: "higher on their side", server: "max_payload: 8MB\n", limit: 1 << 20},
		{name: "lower on their server", server: "max_payload: 64KB\n", limit: small},
		{name: "lower in their account", account: "limits { max_payload: 64KB }", flag: small, limit: small},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			theirs := startServers(t, external.JetStreamOff, 1, func(text string) string {
				return c.server + strings.Replace(unadvertised(text), "APP {", "APP {\n"+c.account, 1)
			})
			path := proxy.Start(t, theirs.Servers[0].Leaf)
			attach(t, theirs, 1, func(cfg *node.Config) { cfg.NATSLeafURL, cfg.NATSMaxPayload = theirs.LeafURL(path.Addr()), c.flag })
			dials, ctx := path.Accepted(), bounded(t)
			js := open(t, theirs.Connect(t, theirs.Servers[0]), "")
			stream, consumer := workQueue(t, js, "S", "s")
			_, err := js.Publish(ctx, "s", make([]byte, c.limit))
			check(t, err)
			if c.limit > small { // otherwise their server rejects it
				_, err := js.Publish(ctx, "s", make([]byte, 2*c.limit))
				if e, ok := errors.AsType[*jetstream.APIError](err); !ok || e.ErrorCode != 10054 ||
					!strings.Contains(e.Description, "--nats-max-payload") {
					t.Errorf("an oversized publish: %v", err)
				}
			}
			if _, err := stream.GetMsg(ctx, 1); err == nil || !strings.Contains(err.Error(), fmt.Sprint("max_payload is ", c.limit)) {
				t.Errorf("a reply that base64 makes too large: %v", err)
			}
			if m, err := consumer.Next(); err != nil || len(m.Data()) != c.limit {
				t.Errorf("the largest message was not delivered: %v", err)
			}
			if path.Accepted() != dials {
				t.Error("the uplink was dialed again")
			}
		})
	}
}
