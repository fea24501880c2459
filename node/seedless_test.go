package node_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/secret"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// growFromSeedlessNode starts n1 without --join, and lets further nodes join it. With three or more, it stores a message.
func growFromSeedlessNode(t *testing.T, size int) *testcluster.Cluster {
	t.Helper()
	shared := secret.New()
	c := testcluster.New(t, testcluster.Options{Gossip: true, Failover: true, Configure: func(cfg *node.Config) {
		cfg.ClusterSecret, cfg.Profile, cfg.Join = shared, "local", cfg.Join[:min(len(cfg.Join), 1)]
		cfg.Membership.Stable, cfg.Membership.ReapAfter = time.Second/4, time.Second
	}})
	var ids []string
	for i := range size {
		ids = append(ids, fmt.Sprint("n", i+1))
		c.Add(new(c.Config(ids[i])))
	}
	c.Launch(ids...)
	c.Ready(ids...)
	poll.For(t, "the votes", func() bool {
		voters := slices.DeleteFunc(membersOf(c, ids[size-1]), func(m cluster.MemberStatus) bool { return len(m.Votes) < 2 })
		return len(voters) == size-(size+1)%2
	})
	if size >= 3 {
		publishMore(t, stream(t, c.Get(ids[size-1]).URL()), 0, 1)
	}
	return c
}

// membersOf returns nil if the node does not reply.
func membersOf(c *testcluster.Cluster, id string) (members []cluster.MemberStatus) {
	_ = c.Admin(id, "GET", "/members", &members)
	return members
}

func wipe(t *testing.T, c *testcluster.Cluster, id string) {
	t.Helper()
	c.Kill(id)
	if err := os.RemoveAll(filepath.Join(c.Dir, id)); err != nil {
		t.Fatal(err)
	}
}

func awaitForgotten(t *testing.T, c *testcluster.Cluster, id string) {
	t.Helper()
	poll.For(t, "the cluster to forget "+id, func() bool {
		members := membersOf(c, "n2")
		return members != nil && !slices.ContainsFunc(members, func(m cluster.MemberStatus) bool { return m.ID == id })
	})
}

func wantRejoin(t *testing.T, c *testcluster.Cluster) {
	t.Helper()
	c.Launch("n1")
	c.Ready("n1")
	if clusterIDOf(t, c.Dir, "n1") != clusterIDOf(t, c.Dir, "n2") {
		t.Fatal("n1 has started a second cluster")
	}
	publishMore(t, testcluster.Connect(t, c.Get("n1").URL()), 1, 1)
}

func TestAWipedFirstNodeRejoinsThree(t *testing.T) {
	t.Parallel()
	c := growFromSeedlessNode(t, 3)
	wipe(t, c, "n1")
	wantRejoin(t, c)
}

func TestAForgottenFirstNodeRejoinsUntilItIsRemoved(t *testing.T) {
	t.Parallel()
	c := growFromSeedlessNode(t, 5)
	wipe(t, c, "n1")
	awaitForgotten(t, c, "n1")
	wantRejoin(t, c)

	c.Kill("n1")
	awaitForgotten(t, c, "n1")
	poll.For(t, "the removal", func() error { return c.Admin("n2", "POST", "/remove?node=n1", nil) })
}

func TestAWipedSoleVoterWaitsForARecovery(t *testing.T) {
	t.Parallel()
	c := growFromSeedlessNode(t, 2)
	wipe(t, c, "n1")
	c.Kill("n2") // without a leader, it then has the addresses only in its log
	c.Launch("n2", "n1")
	poll.For(t, "n1 to be dialled", func() bool {
		return strings.Contains(strings.Join(c.Running("n1").Readiness(), ";"), "node n2 has this node as a member")
	})
}

func TestASecondClusterYieldsToTheFirst(t *testing.T) {
	t.Parallel()
	c := growFromSeedlessNode(t, 3)
	c.Kill("n2", "n3")
	wipe(t, c, "n1")
	c.Launch("n1")
	c.Ready("n1")

	const want = "has this node as its member"
	c.Launch("n2")
	poll.For(t, "n1 to fail", func() bool { return len(c.Running("n1").Failed()) > 0 })
	if err := <-c.Running("n1").Failed(); !strings.Contains(err.Error(), want) {
		t.Errorf("n1 has failed with %v", err)
	}
	poll.For(t, "n2 to meet n1", func() bool {
		return strings.Contains(strings.Join(c.Running("n2").Readiness(), ";"), "n1 has started a cluster of its own")
	})
	c.Kill("n1")
	if err := c.Get("n1").Start(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("the restart of n1 gives %v", err)
	}

	c.Launch("n3")
	c.Ready("n2", "n3")
	wipe(t, c, "n1")
	wantRejoin(t, c)
	if len(c.Running("n2").Failed())+len(c.Running("n3").Failed()) > 0 {
		t.Error("a member of the first cluster has failed")
	}
}
