package integration

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv/internal/freeport"
	"github.com/holdfast-mq/holdfast/testenv/internal/harness"
	"github.com/holdfast-mq/holdfast/testenv/internal/processtest"
	"github.com/holdfast-mq/holdfast/testenv/process"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// A killer kills a node, and returns the function that brings it back.
type killer func(id string) (restart func())

// threeInProcess starts three nodes with two groups, and returns their URLs.
func threeInProcess(t *testing.T, natsConfig string) (string, killer) {
	c := testcluster.Start(t, 3, testcluster.Options{Failover: true, Configure: func(cfg *node.Config) {
		cfg.Listen, cfg.NATSConfig, cfg.Groups = "127.0.0.1:0", natsConfig, 2
		cfg.AllowAnonymous = true
	}})
	return c.Nodes[0].URL() + "," + c.Nodes[1].URL() + "," + c.Nodes[2].URL(), func(id string) func() {
		n := c.Get(id)
		stop(t, n.Kill)
		return func() { noError(t, n.Restart(bounded(t))) }
	}
}

// threeProcesses is threeInProcess with the binary and SIGKILL.
func threeProcesses(t *testing.T, natsConfig string) (string, killer) {
	bin, err := process.Build(t.Context(), "../../..", t.TempDir())
	noError(t, err)
	c := processtest.Start(t, process.Config{Bin: bin, Nodes: 3, Args: []string{"--allow-anonymous", "--nats-config", natsConfig, "--groups", "2"}})
	return c.URLs(), func(id string) func() {
		n := c.Nodes[slices.IndexFunc(c.Nodes, func(n *process.Node) bool { return n.ID == id })]
		noError(t, n.Kill())
		return func() {
			noError(t, n.Start())
			noError(t, c.WaitReady(bounded(t)))
		}
	}
}

// publishNumbers stores each number of a range once, spread over subjects.
func publishNumbers(ctx context.Context, js jetstream.JetStream, from, to int, subjects ...string) error {
	for ; from < to; from += 2000 {
		err := harness.Until(ctx, readyPoll, func() error {
			var acks []jetstream.PubAckFuture
			for i := from; i < min(from+2000, to); i++ {
				text := strconv.Itoa(i)
				ack, err := js.PublishAsync(subjects[i%len(subjects)], []byte(text), jetstream.WithMsgID(text))
				if err != nil {
					return err
				}
				acks = append(acks, ack)
			}
			var failed error
			for _, ack := range acks {
				select {
				case <-ack.Ok():
				case failed = <-ack.Err():
				}
			}
			return failed
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// wantEachOnce checks that a stream holds total different numbers, in the order of their origins and without a gap.
func wantEachOnce(ctx context.Context, t *testing.T, s jetstream.Stream, total int) {
	t.Helper()
	info := awaitInfo(ctx, t, s, func(info *jetstream.StreamInfo) bool { return info.State.Msgs >= uint64(total) })
	if info.State.Msgs != uint64(total) || info.State.LastSeq != uint64(total) {
		t.Fatalf("%s: %+v, want %d messages", info.Config.Name, info.State, total)
	}
	c, err := s.OrderedConsumer(ctx, jetstream.OrderedConsumerConfig{})
	noError(t, err)
	messages, err := c.Messages(jetstream.PullMaxMessages(5000))
	noError(t, err)
	defer messages.Stop()
	seen, last := make(map[string]bool, total), make(map[string]int)
	for range total {
		m, err := messages.Next(jetstream.NextContext(ctx))
		noError(t, err)
		if seen[string(m.Data())] {
			t.Fatalf("%s holds %s twice", info.Config.Name, m.Data())
		}
		seen[string(m.Data())] = true
		if from := strings.Fields(m.Headers().Get("Nats-Stream-Source")); len(from) > 1 {
			last[from[0]]++
			if from[1] != strconv.Itoa(last[from[0]]) {
				t.Fatalf("%s: message %d from %s has the sequence %s", info.Config.Name, last[from[0]], from[0], from[1])
			}
		}
	}
}

// ALL has three sources and MIRROR copies from nats-server. Their leader is killed while both are busy. It also leads the
// origin of FAN_COPY, which is in the other group, and that of nats-server's mirror BACK.
func TestCopiesSurviveLeaderKills(t *testing.T) {
	total, kills, start, patience := 6000, 1, threeInProcess, 2*time.Minute
	soak := os.Getenv("SOAK") == "1"
	if soak {
		total, kills, start, patience = 1_000_000, 5, threeProcesses, 15*time.Minute
	} else {
		t.Parallel() // the long run would starve the other tests
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	addr, err := freeport.New(t).Address()
	noError(t, err)
	theirs := startJetStream(t, fmt.Sprintf("jetstream { domain: old }\nleafnodes { listen: %q }", addr))
	urls, kill := start(t, natsFile(t, fmt.Sprintf("jetstream { domain: hf }\nleafnodes { remotes: [{ url: \"nats://%s\" }] }", addr)))
	old := testcluster.Connect(t, theirs.ClientURL())
	nc := testcluster.Connect(t, urls, nats.MaxReconnects(-1), nats.ReconnectWait(readyPoll)).Conn()
	js, err := jetstream.New(nc, jetstream.WithPublishAsyncTimeout(2*time.Second))
	noError(t, err)

	type config = jetstream.StreamConfig
	createStream(t, old, config{Name: "OLD"})
	createStream(t, js, config{Name: "LOG"}) // streams go to the two groups in turn
	all := createStream(t, js, config{Name: "ALL", Sources: []*jetstream.StreamSource{{Name: "LOG"}, {Name: "WORK"}, {Name: "FAN"}}})
	work := createStream(t, js, config{Name: "WORK", Retention: jetstream.WorkQueuePolicy})
	mirror := createStream(t, js, config{Name: "MIRROR", Mirror: &jetstream.StreamSource{Name: "OLD", Domain: "old"}})
	fanCopy := createStream(t, js, config{Name: "FAN_COPY", Mirror: &jetstream.StreamSource{Name: "FAN"}})
	fan := createStream(t, js, config{Name: "FAN", Retention: jetstream.InterestPolicy})
	awaitInfo(ctx, t, fan, func(info *jetstream.StreamInfo) bool { return info.State.Consumers == 2 })
	copies := map[jetstream.Stream]int{all: total, mirror: total, fanCopy: total / 3}
	if soak { // nats-server may take half a minute to notice a failure
		copies[createStream(t, old, config{Name: "BACK", Mirror: &jetstream.StreamSource{Name: "ALL", Domain: "hf"}})] = total
	}

	for round := range kills {
		from, to := round*total/kills, (round+1)*total/kills
		var publishers sync.WaitGroup
		failures := make([]error, 2)
		publishers.Go(func() { failures[0] = publishNumbers(ctx, js, from, to, "LOG", "WORK", "FAN") })
		publishers.Go(func() { failures[1] = publishNumbers(ctx, old, from, to, "OLD") })
		var info *jetstream.StreamInfo
		for _, s := range []jetstream.Stream{all, mirror} {
			info = awaitInfo(ctx, t, s, func(info *jetstream.StreamInfo) bool { return info.State.Msgs > uint64(from+(to-from)/20) })
		}
		restart := kill(info.Cluster.Leader)
		t.Logf("killed %s; the mirror had %d of %d messages", info.Cluster.Leader, info.State.Msgs, to)
		publishers.Wait()
		noError(t, failures[0])
		noError(t, failures[1])
		restart()
	}
	for s, count := range copies {
		wantEachOnce(ctx, t, s, count)
	}
	for _, s := range []jetstream.Stream{work, fan} {
		awaitInfo(ctx, t, s, func(info *jetstream.StreamInfo) bool { return info.State.Msgs == 0 })
	}
}
