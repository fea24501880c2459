package integration

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/node/admin"
	nodecluster "github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/replication/placement"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// withCopies returns the settings of a cluster whose placement changes within seconds.
func withCopies(copies int) func(*node.Config) {
	return func(cfg *node.Config) {
		cfg.Copies, cfg.PlacementTuning, cfg.Membership.Silence = copies, "stable=1s,retire=1s", 2*time.Second
	}
}

func nodeIDs(from, to int) (ids []string) {
	for i := from; i <= to; i++ {
		ids = append(ids, fmt.Sprint("n", i))
	}
	return ids
}

// join adds nodes to a running cluster without --bootstrap-expect, and waits until they are ready.
func (g *cluster) join(ids ...string) {
	g.t.Helper()
	for _, id := range ids {
		g.start(id, 0)
	}
	g.Ready(ids...)
}

// createStreams adds streams with one message of 64 KiB each.
func (g *cluster) createStreams(js jetstream.JetStream, count int) {
	g.t.Helper()
	for i := range count {
		poll.For(g.t, "a stream is created", func(ctx context.Context) error {
			_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: streamName(i)})
			if err == nil {
				_, err = js.Publish(ctx, streamName(i), make([]byte, 64<<10), jetstream.WithMsgID("only"))
			}
			return err
		})
	}
}

// wantStreams checks that the streams of createStreams still have their message.
func (g *cluster) wantStreams(js jetstream.JetStream, count int) {
	g.t.Helper()
	for i := range count {
		poll.For(g.t, "the stream "+streamName(i)+" is intact", func(ctx context.Context) error {
			s, err := js.Stream(ctx, streamName(i))
			if err != nil || s.CachedInfo().State.Msgs != 1 {
				return fmt.Errorf("%+v, %w", s, err)
			}
			return nil
		})
	}
}

// untilAvailability waits until check finds nothing wrong with what a node reports.
func (g *cluster) untilAvailability(id, what string, check func(*nodecluster.Availability) string) {
	g.t.Helper()
	poll.For(g.t, what, func() string {
		var a nodecluster.Availability
		if err := g.Admin(id, http.MethodGet, "/availability", &a); err != nil {
			return err.Error()
		}
		return check(&a)
	})
}

// placed waits for a number of open groups, each with exactly that many voters on the given nodes and in as many zones as
// possible. Every node holds and leads its share, and has no other replica.
func (g *cluster) placed(groups, copies int, ids ...string) {
	g.t.Helper()
	zoneOf, zones := make(map[string]string), make(map[string]bool)
	for _, id := range ids {
		zoneOf[id] = g.Get(id).Config().Zone
		if zoneOf[id] == "" {
			zoneOf[id] = id
		}
		zones[zoneOf[id]] = true
	}
	g.untilAvailability(ids[0], "the groups are placed", func(a *nodecluster.Availability) string {
		if len(a.Groups) != 1+groups {
			return fmt.Sprintf("%d stream groups, want %d", len(a.Groups)-1, groups)
		}
		holds, leads := make(map[string]int), make(map[string]int)
		for _, group := range a.Groups[1:] {
			p, spread := group.Placement, make(map[string]bool)
			if p == nil || p.State != placement.Open || len(p.Moves) > 0 || group.Healthy != copies || len(p.Members) != copies {
				return fmt.Sprintf("group %d has %d healthy voters: %+v", group.Group, group.Healthy, p)
			}
			for _, m := range p.Members {
				holds[m.Node]++
				spread[zoneOf[m.Node]] = true
			}
			leads[p.Leader]++
			if len(spread) != min(copies, len(zones)) || spread[""] {
				return fmt.Sprintf("group %d is on %s", group.Group, roll(p.Members))
			}
		}
		for _, id := range ids {
			held, err := g.groups(id)
			share := func(total int) int { return (total + len(ids) - 1) / len(ids) }
			if err != nil || len(held) != 1+holds[id] || holds[id] > share(groups*copies) || leads[id] > share(groups) {
				return fmt.Sprintf("%s has %d replicas (%v); votes are %v and leaders %v", id, len(held)-1, err, holds, leads)
			}
		}
		return ""
	})
}

// noted waits until a node's notes contain a text, or until it has none if the text is empty.
func (g *cluster) noted(id, text string) {
	g.t.Helper()
	g.untilAvailability(id, "the note "+text, func(a *nodecluster.Availability) string {
		notes := strings.Join(a.Notes, "; ")
		unexpectedNotes := text == "" && notes != ""
		if !strings.Contains(notes, text) || unexpectedNotes {
			return "the notes are: " + notes
		}
		return ""
	})
}

// restartWith restarts nodes one at a time with another --copies.
func (g *cluster) restartWith(copies int, ids ...string) {
	g.t.Helper()
	for _, id := range ids {
		cfg := g.Get(id).Config()
		g.must(g.Get(id).Stop(patiently(g.t)))
		cfg.Copies = copies
		g.must(g.Add(&cfg).Start(bounded(g.t)))
		g.Ready(id)
	}
}

func TestGroupsFollowTheNumberOfNodes(t *testing.T) {
	t.Parallel()
	g := newCluster(t, testcluster.Options{Failover: true, Configure: withCopies(3)})
	g.bootstrap(nodeIDs(1, 3)...)
	load := g.load(3, "n2", "n3")
	g.createStreams(load.js, 3)
	g.placed(1, 3, nodeIDs(1, 3)...)

	g.join("n4")
	g.placed(4, 3, nodeIDs(1, 4)...)

	g.Kill("n1")
	g.placed(1, 3, nodeIDs(2, 4)...)
	load.end(t)
}

func TestTheFirstStreamsOfANewClusterAreSpread(t *testing.T) {
	t.Parallel()
	g := newCluster(t, testcluster.Options{Configure: func(cfg *node.Config) { cfg.Copies = 3 }})
	g.bootstrap(nodeIDs(1, 4)...)
	nc, _ := queue(t, g.Get("n1"), 3)
	var first nodecluster.Availability
	if err := g.Admin("n1", http.MethodGet, "/availability", &first); err != nil || len(first.Groups) != 1+4 {
		t.Fatalf("the first stream was created before each node had a group: %+v, %v", first.Groups, err)
	}
	// A create avoids a group that is between leaders. Group 1 must change its first leader to end its wildcard
	// subscriptions, so that happens before the creates.
	poll.For(t, "group 1 to change its leader", func() (err error) {
		for _, id := range nodeIDs(1, 4) {
			err = g.Admin(id, http.MethodPost, "/transfer?group=1", nil)
			if err == nil {
				break
			}
		}
		return err
	})
	g.placed(4, 3, nodeIDs(1, 4)...)
	var creates sync.WaitGroup
	for i := range 7 {
		creates.Go(func() { streamCall("CREATE", streamName(i), "").await(t, nc, hasCode(0)) })
	}
	creates.Wait()
	g.untilAvailability("n1", "two streams in each of four groups", func(a *nodecluster.Availability) string {
		for _, group := range a.Groups[1:] {
			if streams := group.Placement.Streams; streams != 2 {
				return fmt.Sprintf("group %d has %d streams", group.Group, streams)
			}
		}
		return ""
	})
}

func TestNineNodesSurviveAZoneAndShrinkToThree(t *testing.T) {
	if !fullSize {
		t.Skip("takes a minute; set SOAK=1")
	}
	t.Parallel()
	g := newCluster(t, testcluster.Options{Failover: true, Configure: func(cfg *node.Config) {
		withCopies(3)(cfg)
		cfg.Zone = fmt.Sprint("zone", (cfg.NodeID[1]-'1')%3)
		cfg.PlacementTuning = "stable=2s,retire=10s,rest=1s,min-bytes=1"
	}})
	g.bootstrap(nodeIDs(1, 3)...)
	load := g.load(3, "n2", "n3")
	g.createStreams(load.js, 27)
	g.join(nodeIDs(4, 9)...)
	g.placed(9, 3, nodeIDs(1, 9)...)
	g.untilAvailability("n1", "the streams are spread", func(a *nodecluster.Availability) string {
		for _, group := range a.Groups[1:] {
			if streams := group.Placement.Streams; streams < 2 || streams > 4 {
				return fmt.Sprintf("group %d has %d of 28 streams", group.Group, streams)
			}
		}
		return ""
	})
	g.untilAvailability("n1", "the votes of group 0 are spread", func(a *nodecluster.Availability) string {
		votes := make(map[string]int)
		for _, m := range a.Groups[0].Placement.Members {
			if m.Voter {
				votes[g.Get(m.Node).Config().Zone]++
			}
		}
		if !slices.Equal(slices.Sorted(maps.Values(votes)), []int{1, 2, 2}) {
			return fmt.Sprint(votes)
		}
		return ""
	})

	zone := []string{"n1", "n4", "n7"}
	g.Kill(zone...)
	g.placed(6, 3, "n2", "n3", "n5", "n6", "n8", "n9")
	g.Launch(zone...)
	g.placed(9, 3, nodeIDs(1, 9)...)

	var stops sync.WaitGroup
	for _, id := range []string{"n1", "n4", "n5", "n6", "n8", "n9"} {
		stops.Go(func() {
			if err := g.Get(id).Stop(t.Context()); err != nil {
				t.Errorf("%s: %v", id, err)
			}
		})
	}
	stops.Wait()
	g.placed(1, 3, "n2", "n3", "n7")
	g.wantStreams(load.js, 27)
	load.end(t)
}

func TestCopiesChangeByARollingRestart(t *testing.T) {
	if !fullSize {
		t.Skip("takes a minute; set SOAK=1")
	}
	t.Parallel()
	all := nodeIDs(1, 5)
	g := newCluster(t, testcluster.Options{Configure: withCopies(0)})
	g.bootstrap(all...)
	load := g.load(5, all...)
	g.createStreams(load.js, 4)

	g.restartWith(3, "n1", "n2")
	g.noted("n5", "the nodes disagree on --copies (all on n3, n4, n5; 3 on n1, n2)")
	g.restartWith(3, "n3", "n4", "n5")
	g.noted("n1", "stream Q has num_replicas 5")
	g.members("n1 n2 n3 n4 n5", all...)

	poll.For(t, "num_replicas is lowered", func() error {
		s, err := load.js.Stream(bounded(t), "Q")
		if err == nil {
			cfg := s.CachedInfo().Config
			cfg.Replicas = 3
			_, err = load.js.UpdateStream(bounded(t), cfg)
		}
		return err
	})
	g.placed(5, 3, all...)
	g.noted("n1", "")
	if _, err := load.js.CreateStream(bounded(t), jetstream.StreamConfig{Name: "FIVE", Replicas: 5}); err == nil {
		t.Error("a stream with more replicas than copies was created")
	}

	g.restartWith(0, all...)
	g.placed(1, 5, all...)
	load.end(t)
}

func TestCopiesOfWipedAndRemovedNodesAreReplaced(t *testing.T) {
	if !fullSize {
		t.Skip("takes half a minute; set SOAK=1")
	}
	t.Parallel()
	all := nodeIDs(1, 5)
	g := newCluster(t, testcluster.Options{Failover: true, Configure: func(cfg *node.Config) {
		withCopies(3)(cfg)
		cfg.Membership.ReapAfter = 15 * time.Second // so that the wiped node returns before it is replaced
	}})
	g.bootstrap(all...)
	load := g.load(3, "n1", "n2")
	g.createStreams(load.js, 4)
	g.placed(5, 3, all...)

	g.Kill("n3")
	g.wipe("n3")
	g.Launch("n3")
	g.Ready("n3")
	g.placed(5, 3, all...)

	g.must(g.Admin("n1", http.MethodPost, "/remove?node=n5", new(admin.Health)))
	g.refused(g.Get("n5"), "--data-dir", "was removed")
	g.placed(4, 3, nodeIDs(1, 4)...)
	g.wantStreams(load.js, 4)
	load.end(t)
}
