package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// placedTest is a test of nodes with --copies 3.
type placedTest struct {
	*testcluster.Cluster
	queueTest
	ctx context.Context //nolint:containedctx // the test's
}

// newPlacedTest describes stopped nodes with four stream groups, so that each of four nodes lacks one.
func newPlacedTest(t *testing.T, options testcluster.Options, ids ...string) *placedTest {
	t.Helper()
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	configure := options.Configure
	options.Gossip, options.Configure = true, func(c *node.Config) {
		c.Copies, c.Groups, c.PlacementTuning = 3, 4, "stable=200ms"
		if configure != nil {
			configure(c)
		}
	}
	return &placedTest{backupCluster(t, options, ids...), queueTest{t: t}, ctx}
}

func (c *placedTest) admin(id string) string { return c.Get(id).Config().AdminListen }

func (c *placedTest) client(id string) *backupClient {
	return newBackupClient(c.ctx, c.t, c.Get(id).URL())
}

// settle waits until every stream group has three healthy voters and no other replica, and every node at most its share. It
// returns the voters of all groups.
func (c *placedTest) settle() (voters map[uint32][]string) {
	c.t.Helper()
	poll.Until(c.t, func() error {
		var a cluster.Availability
		if err := c.Admin(c.Nodes[0].ID(), http.MethodGet, "/availability", &a); err != nil {
			return err
		}
		voters = make(map[uint32][]string)
		for _, g := range a.Groups {
			if g.Placement == nil || g.Healthy < 3 || len(g.Placement.Moves) > 0 || (g.Group != 0 && len(g.Placement.Members) != 3) {
				return fmt.Errorf("group %d: %+v, %+v", g.Group, g, g.Placement)
			}
			for _, m := range g.Placement.Members {
				if m.Voter {
					voters[g.Group] = append(voters[g.Group], m.Node)
				}
			}
		}
		share, total := (3*(len(a.Groups)-1)+len(c.Nodes)-1)/len(c.Nodes), 0
		for _, n := range c.Nodes {
			var held []replication.Status
			if err := c.Admin(n.ID(), http.MethodGet, "/raft", &held); err != nil || len(held)-1 > share {
				return errors.Join(fmt.Errorf("%s holds %d stream groups", n.ID(), len(held)-1), err)
			}
			total += len(held) - 1
		}
		if total != 3*(len(a.Groups)-1) {
			return fmt.Errorf("%d replicas of %d stream groups", total, len(a.Groups)-1)
		}
		return nil
	})
	return voters
}

// addStreams creates the streams S0 to S3, each with one message, and returns them by group.
func (c *placedTest) addStreams(client *backupClient) map[uint32]string {
	c.t.Helper()
	for i := range 4 {
		name := "S" + strconv.Itoa(i)
		_, err := client.js.CreateStream(c.ctx, jetstream.StreamConfig{Name: name})
		c.must(err)
		c.publish(client, name, 1)
	}
	streams := make(map[uint32]string)
	for name, group := range c.streamGroups() {
		streams[group] = name
	}
	if len(streams) != 4 {
		c.t.Fatalf("the streams are not in four groups: %v", streams)
	}
	return streams
}

// streamGroups returns the group of each stream.
func (c *placedTest) streamGroups() map[string]uint32 {
	c.t.Helper()
	var jsz struct {
		Accounts []struct {
			Streams []struct {
				Name  string
				Group string `json:"stream_raft_group"`
			} `json:"stream_detail"`
		} `json:"account_details"`
	}
	c.must(c.Admin(c.Nodes[0].ID(), http.MethodGet, "/jsz?streams=true&raft=true", &jsz))
	groups := make(map[string]uint32)
	for _, account := range jsz.Accounts {
		for _, s := range account.Streams {
			digits := slices.DeleteFunc([]byte(s.Group), func(b byte) bool { return b < '0' || b > '9' })
			group, err := strconv.Atoi(string(digits))
			c.must(err)
			groups[s.Name] = uint32(group)
		}
	}
	return groups
}

// publish stores a message, which must be the nth of its stream. It waits for the stream's group to serve.
func (c *placedTest) publish(client *backupClient, stream string, nth uint64) {
	c.t.Helper()
	testcluster.Publish(c.t, client.js, stream, "")
	var stored jetstream.Stream
	testcluster.Retry(c.t, func(ctx context.Context) (err error) {
		stored, err = client.js.Stream(ctx, stream)
		return err
	})
	if got := stored.CachedInfo().State.Msgs; got != nth {
		c.t.Fatalf("stream %s has %d messages, want %d", stream, got, nth)
	}
}

func needsSoak(t *testing.T) {
	t.Helper()
	if os.Getenv("SOAK") != "1" {
		t.Skip("set SOAK=1: it takes more than a few seconds")
	}
}
