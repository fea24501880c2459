package integration

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

func queueWithHistory(name, letters string) jetstream.StreamConfig {
	cfg := queueWithLetters(name, letters)
	cfg.Metadata[jsapi.MetaHistory] = name + "_HISTORY"
	return cfg
}

func historyOf(queue string) jetstream.StreamConfig {
	return jetstream.StreamConfig{Name: queue + "_HISTORY", Metadata: map[string]string{jsapi.MetaHistoryFor: queue}}
}

func TestAQueueAndItsHistoryShareAGroupInEitherOrder(t *testing.T) {
	t.Parallel()
	g := newCluster(t, testcluster.Options{Configure: func(cfg *node.Config) { cfg.Groups = 2 }})
	g.bootstrap("n1")
	js, ctx := g.client("n1"), bounded(t)
	create := func(all ...jetstream.StreamConfig) {
		t.Helper()
		for _, cfg := range all {
			_, err := js.CreateStream(ctx, cfg)
			g.must(err)
		}
	}
	wantOtherGroup := func(_ jetstream.Stream, err error) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), "another Raft group") {
			t.Fatalf("naming a stream in another group: %v", err)
		}
	}
	// Streams without an existing partner go to the group that has fewer. D_HISTORY would count as a partner of D_DEAD.
	withStray := queueWithHistory("D", "D_DEAD")
	withStray.Metadata[jsapi.MetaHistory] = "OTHER_HISTORY"
	create(historyOf("OTHER"), lettersOf("D", "D_DEAD"))
	wantOtherGroup(js.CreateStream(ctx, withStray))
	create(queueWithLetters("D", "D_DEAD"))
	wantOtherGroup(js.UpdateStream(ctx, withStray))
	g.must(js.DeleteStream(ctx, "OTHER_HISTORY"))
	create(lettersOf("C", "C_DEAD"), queueWithLetters("C", "C_DEAD"))
	for _, cfg := range []jetstream.StreamConfig{withStray, queueWithHistory("C", "C_DEAD")} {
		_, err := js.UpdateStream(ctx, cfg)
		g.must(err)
	}
	create(queueWithHistory("A", ""), historyOf("A"), historyOf("B"), queueWithHistory("B", "B_DEAD"), lettersOf("B", "B_DEAD"))

	finish := func(queue string) {
		t.Helper()
		c, err := js.CreateOrUpdateConsumer(ctx, queue, jetstream.ConsumerConfig{Durable: "w"})
		g.must(err)
		_, err = js.Publish(ctx, queue, nil)
		g.must(err)
		job, err := c.Next(jetstream.FetchContext(ctx))
		g.must(err)
		g.must(job.DoubleAck(ctx))
	}
	finish("C")
	create(historyOf("C"))
	for _, queue := range []string{"A", "B", "C"} {
		finish(queue)
		g.streamHolds(js, queue+"_HISTORY", 1)
	}
	if metrics := metricsOf(t, g.Get("n1")); !strings.Contains(metrics, "\nholdfast_job_records_dropped_total 1\n") {
		t.Errorf("the record that had no stream is not counted in\n%s", metrics)
	}
}

// publishIDs publishes the jobs from one number up to another, each with its number as ID and payload. It repeats them
// until all are confirmed, and returns how many were not confirmed as duplicates.
func (g *cluster) publishIDs(js jetstream.JetStream, from, to int) (stored int) {
	g.t.Helper()
	const window = 500
	for ; from < to; from += window {
		var fresh int
		poll.For(g.t, "publishing", func(ctx context.Context) error {
			var acks []jetstream.PubAckFuture
			for i := from; i < min(from+window, to); i++ {
				ack, err := js.PublishMsgAsync(&nats.Msg{
					Subject: "Q", Header: nats.Header{jsapi.HdrJobID: {strconv.Itoa(i)}}, Data: fmt.Appendf(nil, "%-128d", i),
				})
				if err != nil {
					return err
				}
				acks = append(acks, ack)
			}
			fresh = 0
			for _, ack := range acks {
				select {
				case ok := <-ack.Ok():
					if !ok.Duplicate {
						fresh++
					}
				case err := <-ack.Err():
					return err
				case <-ctx.Done():
					return ctx.Err()
				}
			}
			return nil
		})
		stored += fresh
	}
	return stored
}

// workWithResults runs the jobs of a consumer until stop is called. A job's result is its number.
func workWithResults(ctx context.Context, nc *nats.Conn, c jetstream.Consumer) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	for range 2 {
		wg.Go(func() {
			for ctx.Err() == nil {
				batch, err := c.Fetch(200, jetstream.FetchMaxWait(250*time.Millisecond))
				if err == nil {
					for job := range batch.Messages() {
						_ = nc.Publish(job.Reply(), []byte("+ACK "+strings.TrimSpace(string(job.Data())))) // or it runs again
					}
					err = batch.Error()
				}
				if err != nil { // the queue has no leader
					<-time.After(readyPoll)
				}
			}
		})
	}
	return func() {
		cancel()
		wg.Wait()
	}
}

func TestEachJobLeavesOneRecordAcrossLeaderKills(t *testing.T) {
	t.Parallel()
	jobs, kills := 1000, 1
	if os.Getenv("SOAK") != "" {
		jobs, kills = 100_000, 5
	}
	g := newCluster(t, testcluster.Options{Failover: true, Configure: func(cfg *node.Config) { cfg.Groups = 1 }})
	ids := []string{"n1", "n2", "n3"}
	g.bootstrap(ids...)
	nc, err := nats.Connect(g.Get("n1").URL()+","+g.Get("n2").URL(), nats.MaxReconnects(-1), nats.ReconnectWait(readyPoll))
	g.must(err)
	t.Cleanup(nc.Close)
	js, err := jetstream.New(nc, jetstream.WithPublishAsyncTimeout(attempt))
	g.must(err)
	var queue jetstream.Stream
	var workers jetstream.Consumer
	poll.For(t, "creating the queue", func(ctx context.Context) (err error) {
		queue, err = js.CreateStream(ctx, queueWithHistory("Q", ""))
		if err == nil {
			_, err = js.CreateStream(ctx, historyOf("Q"))
		}
		if err == nil {
			workers, err = queue.CreateOrUpdateConsumer(ctx, jetstream.ConsumerConfig{
				Durable: "w", AckWait: time.Second, Metadata: map[string]string{jsapi.MetaRetryMax: "0s"},
			})
		}
		return err
	})
	// A share of the jobs is stored before the workers start, so that each kill meets jobs that are being acknowledged.
	share := jobs / (kills + 1)
	for round := range kills {
		g.publishIDs(js, round*share, (round+1)*share)
		var leader string
		poll.For(t, "finding the leader", func(ctx context.Context) error {
			info, err := queue.Info(ctx)
			if err == nil {
				leader = info.Cluster.Leader
			}
			return err
		})
		acked, err := nc.SubscribeSync("$JS.ACK.>")
		g.must(err)
		g.must(acked.AutoUnsubscribe(share / 2))
		stopWork := workWithResults(t.Context(), nc, workers)
		for i, ctx := 0, bounded(t); i < share/2; i++ {
			_, err := acked.NextMsgWithContext(ctx)
			g.must(err)
		}
		g.Kill(leader)
		g.Launch(leader)
		g.Ready(ids...)
		stopWork()
	}
	stopWorkers := workWithResults(t.Context(), nc, workers)
	defer stopWorkers()
	g.publishIDs(js, kills*share, jobs)
	g.streamHolds(js, "Q", 0)
	if stored := g.publishIDs(js, 0, jobs); stored != 0 {
		t.Errorf("%d IDs were stored a second time", stored)
	}

	history := g.streamHolds(js, "Q_HISTORY", uint64(jobs))
	var records jetstream.MessagesContext
	poll.For(t, "reading the records", func(ctx context.Context) error {
		reader, err := history.OrderedConsumer(ctx, jetstream.OrderedConsumerConfig{FilterSubjects: []string{"done.Q"}})
		if err == nil {
			records, err = reader.Messages()
		}
		return err
	})
	defer records.Stop()
	seen := make(map[string]bool)
	for ctx := bounded(t); len(seen) < jobs; {
		m, err := records.Next(jetstream.NextContext(ctx))
		g.must(err)
		var info jsapi.JobInfo
		if err := json.Unmarshal(m.Data(), &info); err != nil || seen[info.ID] || string(info.Result) != info.ID {
			t.Fatalf("record %s: %v; seen before: %v", m.Data(), err, seen[info.ID])
		}
		seen[info.ID] = true
	}
}
