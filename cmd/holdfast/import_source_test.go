package main

import (
	"bytes"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/testenv"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

func portOf(t *testing.T, address string) int {
	_, port, _ := net.SplitHostPort(address)
	return value(strconv.Atoi(port))(t)
}

// startClusterImportTest has a source of three servers.
func startClusterImportTest(t *testing.T) *importTest {
	t.Helper()
	ports := testenv.NewPorts(t)
	var routes []*url.URL
	for range 3 {
		routes = append(routes, &url.URL{Scheme: "nats", Host: value(ports.Address())(t)})
	}
	var servers []*server.Server
	for i, route := range routes {
		options := sourceOptions(t)
		options.ServerName, options.Routes = fmt.Sprint("old", i), routes
		options.Cluster = server.ClusterOpts{Name: "old", Host: route.Hostname(), Port: portOf(t, route.Host)}
		servers = append(servers, startSource(t, options))
	}
	x := startImportFrom(t, servers[0])
	poll.For(t, "the source has a leader and three servers", func() bool {
		return slices.ContainsFunc(servers, func(s *server.Server) bool { return len(s.JetStreamClusterPeers()) == 3 })
	})
	return x
}

// take fetches n messages of a consumer, and acknowledges all but some sequences.
func (x *importTest) take(s jetstream.Stream, name string, n int, except ...uint64) {
	c := value(s.Consumer(x.ctx, name))(x.t)
	x.awaitPullSubject(c)
	for range n {
		if m := value(c.Next(jetstream.FetchContext(x.ctx)))(x.t); !slices.Contains(except, value(m.Metadata())(x.t).Sequence.Stream) {
			x.must(m.DoubleAck(x.ctx))
		}
	}
}

func (x *importTest) publish(subjects ...string) {
	for _, subject := range subjects {
		value(x.old.Publish(x.ctx, subject, nil))(x.t)
	}
}

// replicated waits until every server of the source has all messages of a stream, so that a new consumer starts at the
// same sequence on any of them.
func (x *importTest) replicated(s jetstream.Stream) {
	poll.For(x.t, "the stream is replicated", func() bool {
		peers := value(s.Info(x.ctx))(x.t).Cluster.Replicas
		return !slices.ContainsFunc(peers, func(p *jetstream.PeerInfo) bool { return !p.Current || p.Lag > 0 })
	})
}

func TestImportKeepsThePositionsOfReplicatedConsumers(t *testing.T) {
	t.Parallel()
	x := startClusterImportTest(t)
	create := func(s jetstream.Stream, cfg jetstream.ConsumerConfig) {
		cfg.AckWait = time.Hour
		value(s.CreateConsumer(x.ctx, cfg))(t)
	}

	// The ack floor of this consumer passes its last initial message.
	keys := x.fill(jetstream.StreamConfig{Name: "KEYS", Replicas: 3}, 0)
	x.publish(slices.Repeat([]string{"KEYS.k.a"}, 10)...)
	x.publish("KEYS.k.b", "KEYS.k.c", "KEYS.other", "KEYS.other", "KEYS.other")
	x.replicated(keys)
	create(keys, jetstream.ConsumerConfig{Durable: "c", DeliverPolicy: jetstream.DeliverLastPerSubjectPolicy, FilterSubject: "KEYS.k.*"})
	x.take(keys, "c", 3, 12)

	// These report no ack floor, because their first message is not acknowledged.
	log := x.fill(jetstream.StreamConfig{Name: "LOG", Replicas: 3}, 99)
	x.replicated(log)
	create(log, jetstream.ConsumerConfig{Durable: "new", DeliverPolicy: jetstream.DeliverNewPolicy})
	create(log, jetstream.ConsumerConfig{Durable: "idle", DeliverPolicy: jetstream.DeliverNewPolicy})
	create(log, jetstream.ConsumerConfig{Durable: "last", DeliverPolicy: jetstream.DeliverLastPolicy})
	create(log, jetstream.ConsumerConfig{Durable: "filtered", DeliverPolicy: jetstream.DeliverLastPolicy, FilterSubjects: []string{"LOG.0", "LOG.1"}})
	create(log, jetstream.ConsumerConfig{Durable: "time", DeliverPolicy: jetstream.DeliverByStartTimePolicy, OptStartTime: new(time.Now())})
	create(log, jetstream.ConsumerConfig{Durable: "seq", DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: 100})
	x.publish(slices.Repeat([]string{"LOG.0", "LOG.2"}, 5)...)
	first := map[string]uint64{"new": 100, "last": 99, "filtered": 98, "time": 100, "seq": 100}
	for name, seq := range first {
		x.take(log, name, 4, seq)
	}

	work := x.fill(jetstream.StreamConfig{Name: "WORK", Replicas: 3, Retention: jetstream.WorkQueuePolicy}, 10)
	create(work, jetstream.ConsumerConfig{Durable: "w"})
	x.take(work, "w", 5, 1)
	poll.For(t, "the acknowledged jobs are removed", func() bool { return value(work.Info(x.ctx))(t).State.Msgs == 6 })

	x.run(shell.ExitOK, x.url, nil, "--dry-run", "oldest unacknowledged message of consumer last,", "oldest unacknowledged message of consumer c,")
	x.run(shell.ExitOK, x.url, nil, "", "the counts are verified", "num_replicas is 1 instead of 3")
	for _, want := range []struct {
		stream, name string
		n            int
		first        uint64
	}{
		{"KEYS", "c", 3, 10},
		{"WORK", "w", 6, 1},
		{"LOG", "new", 10, 100},
		{"LOG", "idle", 10, 100},
		{"LOG", "last", 11, 99},
		{"LOG", "filtered", 6, 98},
		{"LOG", "time", 10, 100},
		{"LOG", "seq", 10, 100},
	} {
		t.Run(want.name, func(t *testing.T) {
			sub := *x
			sub.t = t
			sub.wantDeliveries(want.stream, want.name, want.n, want.first)
		})
	}
}

func TestImportFailsIfAConsumerHasLessToDeliverThanOnTheSource(t *testing.T) {
	t.Parallel()
	x := startImportTest(t)
	x.fill(jetstream.StreamConfig{Name: "A"}, 1)
	s := x.fill(jetstream.StreamConfig{Name: "S"}, 9)
	cfg := jetstream.ConsumerConfig{Durable: "c", AckWait: time.Hour}
	x.consume(s, cfg, 2, 1, 2)
	cfg.FilterSubject = "S.2" // the source still redelivers the two others
	value(s.UpdateConsumer(x.ctx, cfg))(t)
	x.run(shell.ExitFailed, x.url, nil, "", "consumer c has 3 messages to deliver, but the source has 3 pending and 2 awaiting an ack",
		"no import was finished")
	if _, err := x.new.Publish(x.ctx, "A.0", nil); err == nil {
		t.Fatal("the import of the other stream was finished")
	}
	x.run(shell.ExitOK, x.url, nil, "--allow-changes", "the copy is not complete")
}

func TestResumedImportAcceptsOnlyExpiredMessagesAsSurplus(t *testing.T) {
	t.Parallel()
	x := startImportTest(t)
	ctx := x.ctx
	// leaveOpen copies a stream, and publishes meanwhile so that the import is not finished.
	leaveOpen := func(name string) {
		x.run(shell.ExitFailed, x.tap(3000, func() bool { x.publish(name + ".late"); return true }), nil, "--stream "+name, "no import was finished")
	}

	work := x.fill(jetstream.StreamConfig{Name: "WORK", Retention: jetstream.WorkQueuePolicy, MaxAge: 7 * 24 * time.Hour}, 20)
	leaveOpen("WORK")
	x.consume(work, jetstream.ConsumerConfig{Durable: "w"}, 5)
	poll.For(t, "the acknowledged jobs are removed", func() bool { return value(work.Info(ctx))(t).State.Msgs == 16 })
	x.run(shell.ExitFailed, x.url, nil, "--stream WORK", "the source has 16 messages and the target 21", "--restart")
	x.run(shell.ExitOK, x.url, nil, "--stream WORK --restart", "verified")
	x.wantDeliveries("WORK", "w", 16, 6)

	erased := x.fill(jetstream.StreamConfig{Name: "ERASED", MaxAge: time.Hour, AllowMsgTTL: true}, 20)
	leaveOpen("ERASED")
	x.must(erased.SecureDeleteMsg(ctx, 9))
	x.run(shell.ExitFailed, x.url, nil, "--stream ERASED", "the source has 20 messages and the target 21", "--restart")

	ttl := x.fill(jetstream.StreamConfig{Name: "TTL", AllowMsgTTL: true}, 20)
	value(x.old.Publish(ctx, "TTL.short", nil, jetstream.WithMsgTTL(time.Second)))(t)
	leaveOpen("TTL")
	poll.For(t, "the message has expired", func() bool { return value(ttl.Info(ctx))(t).State.Msgs == 21 })
	x.run(shell.ExitOK, x.url, nil, "--stream TTL", "verified")

	aged := x.fill(jetstream.StreamConfig{Name: "AGED", MaxAge: time.Hour}, 20)
	leaveOpen("AGED")
	cfg := aged.CachedInfo().Config
	cfg.MaxAge, cfg.Duplicates = 100*time.Millisecond, 100*time.Millisecond
	value(x.old.UpdateStream(ctx, cfg))(t)
	poll.For(t, "the messages have expired", func() bool { return value(aged.Info(ctx))(t).State.Msgs == 0 })
	x.run(shell.ExitOK, x.url, nil, "--stream AGED", "20 copied messages have since expired", "verified")
}

func TestImportStopsAtASubjectThatIsNotUTF8(t *testing.T) {
	t.Parallel()
	x := startImportTest(t)
	s := x.fill(jetstream.StreamConfig{Name: "U"}, 0)
	x.publish("U.caf\xe9", "U.caf\ufffd")
	x.run(shell.ExitFailed, x.url, nil, "", "the subject of message 1 is not valid UTF-8")
	x.must(s.DeleteMsg(x.ctx, 1))
	x.run(shell.ExitOK, x.url, nil, "", "verified")
	x.wantSame("U")
}

// violationLog is a server's logger that counts the connections closed because of max_payload.
type violationLog struct{ violations atomic.Int64 }

func (*violationLog) Noticef(string, ...any) {}
func (*violationLog) Warnf(string, ...any)   {}
func (*violationLog) Fatalf(string, ...any)  {}
func (*violationLog) Debugf(string, ...any)  {}
func (*violationLog) Tracef(string, ...any)  {}

func (l *violationLog) Errorf(format string, args ...any) {
	if strings.Contains(fmt.Sprintf(format, args...), server.ErrMaxPayload.Error()) {
		l.violations.Add(1)
	}
}

func TestImportDoesNotRepeatAGetThatCutsALeafnodeLink(t *testing.T) {
	t.Parallel()
	address := value(testenv.NewPorts(t).Address())(t)
	hubOptions, edgeOptions := sourceOptions(t), sourceOptions(t)
	hubOptions.JetStreamDomain, hubOptions.Users[1].Permissions = "hub", nil
	hubOptions.LeafNode = server.LeafNodeOpts{Host: "127.0.0.1", Port: portOf(t, address)}
	edgeOptions.LeafNode.ReconnectInterval = 10 * time.Millisecond
	edgeOptions.LeafNode.Remotes = []*server.RemoteLeafOpts{
		{URLs: []*url.URL{{Scheme: "nats", Host: address, User: url.UserPassword("app", "s3cret")}}},
	}
	hub, log := startSource(t, hubOptions), &violationLog{}
	hub.SetLogger(log, false, false)
	x := startImportFrom(t, startSource(t, edgeOptions))
	large := bytes.Repeat([]byte("x"), 200_000)
	x.fill(jetstream.StreamConfig{Name: "SMALL"}, 3)
	x.fill(jetstream.StreamConfig{Name: "LARGE"}, 0)
	value(x.old.Publish(x.ctx, "LARGE.a", large))(t)
	x.fill(jetstream.StreamConfig{Name: "MIXED"}, 3)
	value(x.old.Publish(x.ctx, "MIXED.a", large))(t)
	poll.For(t, "the hub reaches the source", func() bool {
		return hub.GlobalAccount().SubscriptionInterest("$JS.old.API.STREAM.NAMES")
	})
	viaHub := " --from " + hub.ClientURL()

	x.run(shell.ExitOK, x.url, nil, "--stream SMALL"+viaHub, "verified")
	x.run(shell.ExitFailed, x.url, nil, "--dry-run --stream LARGE"+viaHub, "unsupported:", "leafnode", "a server of the domain old")
	x.run(shell.ExitOK, x.url, nil, "--dry-run --stream MIXED"+viaHub, "note:", "leafnode")
	x.run(shell.ExitFailed, x.url, nil, "--stream MIXED --timeout 2s"+viaHub, "leafnode", "a server of the domain old")
	if n := log.violations.Load(); n != 1 {
		t.Fatalf("the link was cut %d times", n)
	}
	x.run(shell.ExitOK, x.url, nil, "", "verified")
	x.wantSame("LARGE")
	x.wantSame("MIXED")
}
