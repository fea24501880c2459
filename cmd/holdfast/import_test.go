package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

// importTest has a JetStream source and a node, each with its own password and domain.
type importTest struct {
	queueTest
	ctx      context.Context //nolint:containedctx // the test's
	from     string
	old, new jetstream.JetStream
}

func startImportTest(t *testing.T) *importTest {
	t.Helper()
	return startImportFrom(t, startSource(t, sourceOptions(t)))
}

func sourceOptions(t *testing.T) *server.Options {
	reads := []string{"STREAM.NAMES", "STREAM.INFO.*", "STREAM.MSG.GET.*", "CONSUMER.LIST.*"}
	for i := range reads {
		reads[i] = "$JS.API." + reads[i]
	}
	return &server.Options{
		Host: "127.0.0.1", Port: server.RANDOM_PORT, NoSigs: true, NoLog: true,
		JetStream: true, JetStreamDomain: "old", StoreDir: t.TempDir(), MaxPayload: 1 << 18,
		Users: []*server.User{
			{Username: "app", Password: "s3cret"},
			{Username: "reader", Password: "s3cret", Permissions: &server.Permissions{Publish: &server.SubjectPermission{Allow: reads}}},
		},
	}
}

func startSource(t *testing.T, options *server.Options) *server.Server {
	t.Helper()
	source := value(server.NewServer(options))(t)
	source.Start()
	t.Cleanup(func() { source.Shutdown(); source.WaitForShutdown() })
	if !source.ReadyForConnections(time.Minute) {
		t.Fatal("the source did not start")
	}
	return source
}

func startImportFrom(t *testing.T, source *server.Server) *importTest {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	x := &importTest{ctx: ctx, queueTest: startQueueTest(t, `jetstream { domain: new }, authorization { token: t0ken }, max_payload: 262144`)}
	x.from = source.ClientURL()
	connect := func(url string, option nats.Option) jetstream.JetStream {
		nc := value(nats.Connect(url, option))(t)
		t.Cleanup(nc.Close)
		return value(jetstream.New(nc))(t)
	}
	x.old, x.new = connect(x.from, nats.UserInfo("app", "s3cret")), connect(x.url, nats.Token("t0ken"))
	return x
}

// value is for steps that are not under test: value(f())(t) returns the result of f, or fails the test with its error.
func value[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// run runs the import as a user that can only read the source.
func (x *importTest) run(code int, to string, signals chan os.Signal, flags string, texts ...string) {
	x.t.Helper()
	var out bytes.Buffer
	args := fmt.Sprintf("import --from %s --from-user reader --from-password s3cret --from-js-domain old "+
		"--to %s --to-token t0ken --to-js-domain new --timeout 1m %s", x.from, to, flags)
	got := run(&shell.Env{Context: x.ctx, Signals: signals, Stdout: &out, Stderr: &out, Args: strings.Fields(args)})
	for _, text := range texts {
		if !strings.Contains(out.String(), text) {
			x.t.Errorf("import %s: the output lacks %q", flags, text)
		}
	}
	if got != code || x.t.Failed() {
		x.t.Fatalf("import %s: exit code %d, want %d:\n%s", flags, got, code, &out)
	}
}

// tap returns an address that forwards one connection to the node. After so many bytes it calls f, and goes on if that
// returns true.
func (x *importTest) tap(after int64, f func() bool) string {
	listener := value(net.Listen("tcp", "127.0.0.1:0"))(x.t)
	node := value(net.Dial("tcp", strings.TrimPrefix(x.url, "nats://")))(x.t)
	x.t.Cleanup(func() { listener.Close(); node.Close() })
	go func() {
		client, err := listener.Accept()
		if err != nil {
			return
		}
		defer client.Close()
		go io.Copy(client, node) //nolint:errcheck // ends with the connection
		rest := io.Discard
		if _, err := io.CopyN(node, client, after); err == nil && f() {
			rest = node
		}
		_, _ = io.Copy(rest, client)
	}()
	return listener.Addr().String()
}

func (x *importTest) fill(cfg jetstream.StreamConfig, n int) jetstream.Stream {
	cfg.Subjects = []string{cfg.Name + ".>"}
	s := value(x.old.CreateStream(x.ctx, cfg))(x.t)
	for i := range n {
		value(x.old.PublishMsg(x.ctx, &nats.Msg{
			Subject: fmt.Sprint(cfg.Name, ".", i%3), Data: bytes.Repeat([]byte{byte(i)}, 1000),
			Header: nats.Header{"N": {fmt.Sprint(i), "again"}},
		}))(x.t)
	}
	return s
}

// consume takes n messages and acknowledges all but some sequences.
func (x *importTest) consume(s jetstream.Stream, cfg jetstream.ConsumerConfig, n int, except ...uint64) {
	c := value(s.CreateConsumer(x.ctx, cfg))(x.t)
	if n > 0 {
		x.awaitPullSubject(c)
	}
	for range n {
		m := value(c.Next(jetstream.FetchContext(x.ctx)))(x.t)
		if !slices.Contains(except, value(m.Metadata())(x.t).Sequence.Stream) {
			x.must(m.DoubleAck(x.ctx))
		} else if cfg.MaxDeliver > 0 {
			value(x.old.Conn().RequestWithContext(x.ctx, m.Reply(), []byte("-NAK")))(x.t)
		}
	}
}

// awaitPullSubject waits until a consumer of the source replies to a malformed pull. A cluster confirms a new consumer before
// its subscription has reached the other servers.
func (x *importTest) awaitPullSubject(c jetstream.Consumer) {
	subject := "$JS.API.CONSUMER.MSG.NEXT." + c.CachedInfo().Stream + "." + c.CachedInfo().Name
	poll.For(x.t, "the consumer receives pulls", func() bool {
		_, err := x.old.Conn().RequestWithContext(x.ctx, subject, []byte("{"))
		return err == nil
	})
}

// wantDeliveries takes and acknowledges all that a consumer of the node has, and checks the first sequences and the number.
func (x *importTest) wantDeliveries(stream, name string, n int, first ...uint64) {
	x.t.Helper()
	c := value(x.new.Consumer(x.ctx, stream, name))(x.t)
	if got := c.CachedInfo().NumPending; got != uint64(n) {
		x.t.Fatalf("%s %s: %d pending, want %d", stream, name, got, n)
	}
	var got []uint64
	for m := range value(c.Fetch(n, jetstream.FetchContext(x.ctx)))(x.t).Messages() {
		got = append(got, value(m.Metadata())(x.t).Sequence.Stream)
		if len(got) < n {
			x.must(m.Ack())
		} else {
			x.must(m.DoubleAck(x.ctx))
		}
	}
	if len(got) != n || !slices.Equal(got[:len(first)], first) {
		x.t.Fatalf("%s %s: delivered %v, want %d from %v on", stream, name, got, n, first)
	}
}

func (x *importTest) wantSame(name string) {
	x.t.Helper()
	a, b := value(x.old.Stream(x.ctx, name))(x.t), value(x.new.Stream(x.ctx, name))(x.t)
	state := a.CachedInfo().State
	if diff := cmp.Diff(state, b.CachedInfo().State); diff != "" {
		x.t.Fatalf("%s: %s", name, diff)
	}
	for seq, n := uint64(0), state.Msgs; n > 0; n-- {
		want := value(a.GetMsg(x.ctx, seq+1, jetstream.WithGetMsgSubject(">")))(x.t)
		got := value(b.GetMsg(x.ctx, seq+1, jetstream.WithGetMsgSubject(">")))(x.t)
		seq = want.Sequence
		if !bytes.Equal(got.Data, want.Data) {
			x.t.Fatalf("%s: message %d has another payload", name, seq)
		}
		got.Data, want.Data = nil, nil
		if diff := cmp.Diff(want, got); diff != "" {
			x.t.Fatalf("%s: %s", name, diff)
		}
	}
}

func TestImportFromJetStreamSurvivesAnInterruption(t *testing.T) {
	t.Parallel()
	x := startImportTest(t)
	ctx := x.ctx
	const first = 1 << 45

	work := x.fill(jetstream.StreamConfig{Name: "WORK", Retention: jetstream.WorkQueuePolicy}, 40)
	x.consume(work, jetstream.ConsumerConfig{Durable: "w", AckWait: time.Hour}, 20, 3, 7)

	log := x.fill(jetstream.StreamConfig{Name: "LOG", FirstSeq: first, MaxAge: time.Hour, AllowDirect: true}, 900)
	x.must(log.Purge(ctx, jetstream.WithPurgeSubject("LOG.2"))) // which includes the last sequence
	x.consume(log, jetstream.ConsumerConfig{Durable: "half", AckWait: time.Hour}, 10, first+6)
	x.consume(log, jetstream.ConsumerConfig{Durable: "gaveup", MaxDeliver: 1, FilterSubject: "LOG.0"}, 5, first+3)
	x.consume(log, jetstream.ConsumerConfig{Durable: "new", DeliverPolicy: jetstream.DeliverNewPolicy}, 0)
	x.consume(log, jetstream.ConsumerConfig{Name: "ephemeral", AckPolicy: jetstream.AckNonePolicy, InactiveThreshold: time.Hour}, 0)

	fan := x.fill(jetstream.StreamConfig{Name: "FAN", Retention: jetstream.InterestPolicy}, 0)
	x.consume(fan, jetstream.ConsumerConfig{Durable: "slow"}, 0)
	x.consume(fan, jetstream.ConsumerConfig{Durable: "fast"}, 0)
	value(x.old.Publish(ctx, "FAN.a", nil))(t)
	value(x.old.Publish(ctx, "FAN.a", nil))(t)
	x.consume(fan, jetstream.ConsumerConfig{Durable: "fast"}, 1)

	kv := value(x.old.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "b", History: 2}))(t)
	for i := range 30 {
		value(kv.PutString(ctx, fmt.Sprint("k", i%3), fmt.Sprint(i)))(t)
	}
	x.must(kv.Delete(ctx, "k0"))
	x.must(kv.Purge(ctx, "k1"))
	object := bytes.Repeat([]byte("object"), 50000)
	value(value(x.old.CreateObjectStore(ctx, jetstream.ObjectStoreConfig{Bucket: "o"}))(t).PutBytes(ctx, "file", object))(t)

	sealed := x.fill(jetstream.StreamConfig{Name: "SEALED"}, 1).CachedInfo().Config
	value(x.old.Publish(ctx, "SEALED.max", bytes.Repeat([]byte("1234567."), 1<<15)))(t)
	sealed.Sealed = true
	value(x.old.UpdateStream(ctx, sealed))(t)
	x.must(x.fill(jetstream.StreamConfig{Name: "EMPTY"}, 3).Purge(ctx))
	value(x.old.CreateStream(ctx, jetstream.StreamConfig{
		Name: "QUEUE", Retention: jetstream.WorkQueuePolicy, Metadata: map[string]string{"holdfast.jobs": "true"},
	}))(t)

	x.run(shell.ExitFailed, x.url, nil, "--dry-run", "unsupported: job queues", "--exclude QUEUE", "LOG: 600 messages",
		"consumer ephemeral is ephemeral", "consumer gaveup may have given up")
	x.run(shell.ExitFailed, x.url, nil, "", "nothing was changed")
	x.run(shell.ExitOK, x.url, nil, "--dry-run --exclude QUEUE", "nothing is unsupported")
	if n := value(x.new.AccountInfo(ctx))(t).Streams; n != 0 {
		t.Fatalf("the target has %d streams", n)
	}

	signals := make(chan os.Signal, 1)
	interrupt := func() bool { signals <- os.Interrupt; return false }
	x.run(shell.ExitFailed, x.tap(600_000, interrupt), signals, "--exclude QUEUE", "stream LOG: interrupted", "resume")
	if n := value(x.new.Stream(ctx, "LOG"))(t).CachedInfo().State.Msgs; n == 0 || n == 600 {
		t.Fatalf("interrupted with %d messages", n)
	}
	if _, err := x.new.Publish(ctx, "LOG.0", nil); err == nil || !strings.Contains(err.Error(), "being imported") {
		t.Fatalf("a publish to the unfinished copy: %v", err)
	}
	x.run(shell.ExitOK, x.url, nil, "--exclude QUEUE", "resumes after sequence", "Imported 7 streams; the counts are verified")
	x.run(shell.ExitOK, x.url, nil, "--exclude QUEUE --restart", "LOG: already imported", "copied 0 messages")

	for _, name := range []string{"WORK", "FAN", "KV_b", "OBJ_o", "SEALED", "EMPTY"} {
		x.wantSame(name)
	}
	x.must(log.DeleteConsumer(ctx, "ephemeral"))
	x.wantSame("LOG")
	x.wantDeliveries("WORK", "w", 22, 3, 7, 21)
	x.wantDeliveries("FAN", "fast", 1, 2)
	x.wantDeliveries("FAN", "slow", 2, 1, 2)
	x.wantDeliveries("LOG", "half", 596, first+6, first+7)
	x.wantDeliveries("LOG", "gaveup", 300, first, first+3)
	value(x.new.Publish(ctx, "LOG.1", nil))(t)
	x.wantDeliveries("LOG", "new", 1, first+900)
	for _, name := range []string{"WORK", "FAN"} {
		if n := value(x.new.Stream(ctx, name))(t).CachedInfo().State.Msgs; n != 0 {
			t.Errorf("%s has %d messages after all acks", name, n)
		}
	}
	if !value(x.new.Stream(ctx, "SEALED"))(t).CachedInfo().Config.Sealed {
		t.Error("SEALED is not sealed")
	}
	kv = value(x.new.KeyValue(ctx, "b"))(t)
	if keys, entry := value(kv.Keys(ctx))(t), value(kv.Get(ctx, "k2"))(t); len(keys) != 1 || string(entry.Value()) != "29" ||
		value(kv.Update(ctx, "k2", nil, 30))(t) != 33 || len(value(kv.History(ctx, "k2"))(t)) != 2 {
		t.Errorf("the bucket has the keys %v and k2=%s", keys, entry.Value())
	}
	if got := value(value(x.new.ObjectStore(ctx, "o"))(t).GetBytes(ctx, "file"))(t); !bytes.Equal(got, object) {
		t.Errorf("the object has %d bytes", len(got))
	}
}

func TestImportDetectsAChangingSource(t *testing.T) {
	t.Parallel()
	x := startImportTest(t)
	ctx := x.ctx
	s := x.fill(jetstream.StreamConfig{Name: "S"}, 50)
	x.consume(s, jetstream.ConsumerConfig{Durable: "c"}, 5)
	during := func(f func()) string { return x.tap(20_000, func() bool { f(); return true }) }

	x.run(shell.ExitFailed, during(func() { value(x.old.Publish(ctx, "S.late", nil))(t) }), nil, "",
		"went from 50 to 51", "no import was finished")
	x.must(s.DeleteMsg(ctx, 9))
	x.run(shell.ExitFailed, x.url, nil, "", "the source has 50 messages and the target 51", "--restart")
	x.run(shell.ExitFailed, during(func() { x.consume(s, jetstream.ConsumerConfig{Durable: "c"}, 1) }), nil, "--restart",
		"consumer c is still in use")

	retried := jetstream.ConsumerConfig{Durable: "retried", MaxDeliver: 2, DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: 41}
	x.consume(s, retried, 12, 43) // one of them twice
	x.run(shell.ExitOK, x.url, nil, "", "verified")
	x.wantSame("S")
	x.wantDeliveries("S", "c", 44, 7, 8, 10)
	x.wantDeliveries("S", "retried", 11, 41, 42, 43)

	value(x.old.Publish(ctx, "S.late", nil))(t)
	x.run(shell.ExitFailed, x.url, nil, "--restart", "the source is now at 52")
	x.must(x.new.DeleteStream(ctx, "S"))
	x.run(shell.ExitOK, during(func() { value(x.old.Publish(ctx, "S.late", nil))(t) }), nil, "--allow-changes --skip-exhausted",
		"the copy is not complete")
	x.wantDeliveries("S", "retried", 1, 52)

	x.fill(jetstream.StreamConfig{Name: "USED"}, 1)
	value(x.new.CreateStream(ctx, jetstream.StreamConfig{Name: "USED"}))(t)
	value(x.new.Publish(ctx, "USED", nil))(t)
	x.run(shell.ExitFailed, x.url, nil, "--stream USED --restart", "has had a publish")
	x.run(shell.ExitFailed, x.url, nil, "--stream NONE", `no stream "NONE"`)
	x.run(shell.ExitFailed, x.url, nil, "--from-password wrong", "check --from-user")
	x.run(shell.ExitFailed, x.url, nil, "--to-js-domain other", "--to-js-domain")
	x.run(shell.ExitUsage, x.url, nil, "--to-tlscert c", "--to-tlskey")
}

func TestImportedMirrorsAndSourcesContinue(t *testing.T) {
	t.Parallel()
	x := startImportTest(t)
	x.fill(jetstream.StreamConfig{Name: "LOG"}, 30)
	origin := &jetstream.StreamSource{Name: "LOG", FilterSubject: "LOG.2"}
	configs := []jetstream.StreamConfig{{Name: "COPY", Mirror: origin}, {Name: "ALL", Sources: []*jetstream.StreamSource{origin}}}
	last := func(js jetstream.JetStream, name string) (string, uint64) {
		s := value(js.Stream(x.ctx, name))(t)
		m, err := s.GetMsg(x.ctx, s.CachedInfo().State.LastSeq)
		if err != nil {
			return "", 0
		}
		return string(m.Data), s.CachedInfo().State.Msgs
	}
	for _, cfg := range configs {
		value(x.old.CreateStream(x.ctx, cfg))(t)
		poll.For(t, "it has caught up", func() bool { _, n := last(x.old, cfg.Name); return n == 10 })
	}
	x.run(shell.ExitOK, x.url, nil, "", "continue to copy from the stream LOG", "Imported 3 streams; the counts are verified")
	value(x.new.Publish(x.ctx, "LOG.2", []byte("new")))(t)
	for _, cfg := range configs {
		if subjects := value(x.new.Stream(x.ctx, cfg.Name))(t).CachedInfo().Config.Subjects; len(subjects) > 0 {
			t.Errorf("%s has the subjects %q", cfg.Name, subjects)
		}
		poll.For(t, "it has the new message", func() bool { data, _ := last(x.new, cfg.Name); return data == "new" })
		if _, n := last(x.new, cfg.Name); n != 11 {
			t.Errorf("%s has %d messages, want 11", cfg.Name, n)
		}
	}
}
