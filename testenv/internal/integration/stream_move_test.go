package integration

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/node/admin"
	nodecluster "github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/testenv/internal/jobload"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// startMove asks a node to move a stream to a group. The move is nil if the stream is there already.
func (g *cluster) startMove(id, stream string, to int) (move *record.MoveStatus) {
	g.t.Helper()
	poll.For(g.t, "a move begins", func() error {
		return g.Admin(id, http.MethodPost, fmt.Sprintf("/move?stream=%s&to=%d", stream, to), &move)
	})
	return move
}

// awaitMove returns how a move has ended.
func (g *cluster) awaitMove(id string, move *record.MoveStatus) (status record.MoveStatus) {
	g.t.Helper()
	path := fmt.Sprintf("/move?id=%s&from=%d&to=%d&account=%s&stream=%s", move.ID, move.From, move.To, move.Account, move.Streams[0])
	poll.For(g.t, "the move ends", func() string {
		if err := g.Admin(id, http.MethodGet, path, &status); err != nil {
			return err.Error()
		}
		if status.Phase != record.MoveDone && status.Phase != record.MoveAborted {
			return fmt.Sprintf("%+v", status)
		}
		return ""
	})
	return status
}

// On an overloaded machine a move may be aborted or fall back to "outcome unknown", so the test continues until three have
// done neither.
func TestClientsWorkThroughStreamMoves(t *testing.T) {
	t.Parallel()
	ids := []string{"n1", "n2", "n3"}
	g := newCluster(t, testcluster.Options{Configure: func(cfg *node.Config) { cfg.Groups = 2 }})
	g.bootstrap(ids...)
	_, consumer := queue(t, g.Get("n1"), 3)
	var worked atomic.Int64
	worker, err := consumer.Consume(func(m jetstream.Msg) {
		worked.Add(1)
		_ = m.Ack() // a lost ack only repeats the message
	})
	noError(t, err)
	defer worker.Stop()

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var wg sync.WaitGroup
	var publishers []*pipelinedPublisher
	for _, id := range ids {
		js, err := jetstream.New(g.client(id).Conn(), jetstream.WithPublishAsyncTimeout(attempt))
		noError(t, err)
		p := &pipelinedPublisher{subject: "q." + id}
		publishers = append(publishers, p)
		wg.Go(func() { p.run(ctx, js) })
	}
	// failures waits until the publishers and the worker have made progress.
	failures := func() (n int64) {
		for _, p := range publishers {
			target := p.answered.Load() + 100
			poll.For(t, "replies to "+p.subject, func() bool { return p.answered.Load() >= target })
			n += p.failed.Load()
		}
		target := worked.Load() + 20
		poll.Within(t, soon, "deliveries", func() bool { return worked.Load() >= target })
		return n
	}
	for round, clean, limit := 0, 0, patiently(t); clean < 3; round++ {
		if limit.Err() != nil {
			t.Fatalf("only %d moves without a failed publish", clean)
		}
		before, id := failures(), ids[round%len(ids)]
		if move := g.startMove(id, "Q", 1+round%2); move != nil {
			status := g.awaitMove(id, move)
			t.Logf("%s after a pause of %v %s", status.Phase, time.Duration(status.Paused), status.Reason)
			if status.Phase == record.MoveDone && failures() == before {
				clean++
			}
		}
	}
	cancel()
	wg.Wait()

	s, err := g.client("n2").Stream(bounded(t), "Q")
	noError(t, err)
	last, acked, sent := int(s.CachedInfo().State.LastSeq), []uint64(nil), 0
	for _, p := range publishers {
		acked, sent = append(acked, p.sequences...), sent+p.sent
		if !slices.IsSorted(p.sequences) {
			t.Errorf("%s was stored out of order", p.subject)
		}
	}
	slices.Sort(acked)
	if len(slices.Compact(slices.Clone(acked))) != len(acked) || last < len(acked) || last > sent {
		t.Errorf("%d stored of %d sent and %d acknowledged, or a sequence was used twice", last, sent, len(acked))
	}

	for query, want := range map[string]string{
		"stream=Q&to=0": "not a stream group", "stream=X&to=1": "not found", "to=1": "give either", "from=1&to=1": "both the source",
	} {
		if err := g.Admin("n1", http.MethodPost, "/move?"+query, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", query, err, want)
		}
	}
}

// Job queues with workflows move all the time among four nodes with three copies. In every third move a leader of the two
// groups is killed, and in every third its leadership is transferred.
func TestJobsSurviveStreamMovesAndLeaderChanges(t *testing.T) {
	if os.Getenv("SOAK") != "1" {
		t.Skip("a minute of load; set SOAK=1")
	}
	ids := []string{"n1", "n2", "n3", "n4"}
	g := newCluster(t, testcluster.Options{Failover: true, Configure: func(cfg *node.Config) {
		cfg.Copies, cfg.Groups, cfg.PlacementTuning = 3, 2, "stable=200ms"
	}})
	g.bootstrap(ids[:3]...)
	g.launch("n4")
	var urls []string
	for _, id := range ids {
		urls = append(urls, g.Get(id).URL())
	}
	load, err := jobload.Start(t.Context(), jobload.Config{URLs: urls, Rate: 300, Seed: 1, Workflows: true, Limits: true})
	g.must(err)
	defer load.Close()
	rng, phases := rand.New(rand.NewPCG(1, 1)), make(map[string]int)
	for round := 0; round < 24; {
		target := load.Acked() + 100
		poll.For(t, "publishes", func() bool { return load.Acked() >= target })
		move := g.startMove("n1", []string{"JOBLOAD", "FLOWLOAD"}[rng.IntN(2)], 1+rng.IntN(2))
		if move == nil {
			continue
		}
		<-time.After(time.Duration(rng.IntN(60)) * time.Millisecond)
		group := 1 + rng.IntN(2)
		var a nodecluster.Availability
		g.must(g.Admin("n1", http.MethodGet, "/availability", &a))
		leader, _ := g.Node(a.Groups[group].Placement.Leader)
		round++
		switch {
		case leader == nil:
		case round%3 == 1:
			_ = g.Admin(leader.ID(), http.MethodPost, fmt.Sprint("/transfer?group=", group), new(admin.Transferred)) // may fail
		case round%3 == 2:
			stop(t, leader.Kill)
			g.must(leader.Start(bounded(t)))
			g.Ready(ids...)
		}
		phases[string(g.awaitMove("n1", move).Phase)]++
	}
	result, err := load.Finish(patiently(t))
	g.must(err)
	t.Log(phases, result)
	if len(result.Findings) > 0 || phases["done"] == 0 {
		t.Errorf("%v: %v", result.Findings, result.Examples)
	}
}
