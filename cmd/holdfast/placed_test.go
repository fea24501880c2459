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

	"github.com/holdfast-mq/holdfast/cmd/holdfast/internal/operate"
	"github.com/holdfast-mq/holdfast/cmd/node"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/testenv"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

// placedCluster is nodes with --copies 3 in this process.
type placedCluster struct {
	*testenv.Cluster
	queueTest
	ctx context.Context //nolint:containedctx // the test's
	dir string
}

// newPlacedCluster describes stopped nodes with four stream groups, so that each of four nodes lacks one.
func newPlacedCluster(t *testing.T, dir string, ids []string, change func(*node.Config)) *placedCluster {
	t.Helper()
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	cluster := backupCluster(t, dir, ids, func(all []node.Config, c *node.Config) {
		byGossip(all, c)
		c.Copies, c.Groups, c.PlacementTuning = 3, 4, "stable=200ms"
		if change != nil {
			change(c)
		}
	})
	return &placedCluster{cluster, queueTest{t: t}, ctx, dir}
}

func (c *placedCluster) node(id string) *testenv.Node {
	c.t.Helper()
	n, err := c.Node(id)
	c.must(err)
	return n
}

func (c *placedCluster) admin(id string) string { return c.node(id).Config().AdminListen }

func (c *placedCluster) client(id string) *backupClient {
	return newBackupClient(c.ctx, c.t, c.node(id).URL())
}

func (c *placedCluster) get(id, path string, out any) error {
	return (&operate.Flags{Admin: c.admin(id), Timeout: time.Minute}).Get(c.ctx, path, out)
}

// settle waits until every stream group has three healthy voters and no other replica, and every node at most its share. It
// returns the voters of all groups.
func (c *placedCluster) settle() (voters map[uint32][]string) {
	c.t.Helper()
	poll.Until(c.t, func() error {
		var a node.Availability
		if err := c.get(c.Nodes[0].ID(), "/availability", &a); err != nil {
			return err
		}
		voters = make(map[uint32][]string)
		for _, g := range a.Groups {
			if g.Placement == nil || g.Healthy < 3 || len(g.Placement.Moves) > 0 || g.Group != 0 && len(g.Placement.Members) != 3 {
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
			if err := c.get(n.ID(), "/raft", &held); err != nil || len(held)-1 > share {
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
func (c *placedCluster) addStreams(client *backupClient) map[uint32]string {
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
func (c *placedCluster) streamGroups() map[string]uint32 {
	c.t.Helper()
	var jsz struct {
		Accounts []struct {
			Streams []struct {
				Name  string
				Group string `json:"stream_raft_group"`
			} `json:"stream_detail"`
		} `json:"account_details"`
	}
	c.must(c.get(c.Nodes[0].ID(), "/jsz?streams=true&raft=true", &jsz))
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
func (c *placedCluster) publish(client *backupClient, stream string, nth uint64) {
	c.t.Helper()
	var stored jetstream.Stream
	poll.Until(c.t, func() error {
		ctx, cancel := context.WithTimeout(c.ctx, 2*time.Second)
		defer cancel()
		_, err := client.js.Publish(ctx, stream, nil, jetstream.WithMsgID(strconv.FormatUint(nth, 10)))
		if err == nil {
			stored, err = client.js.Stream(ctx, stream)
		}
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
