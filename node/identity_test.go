package node_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/node"
	nodecluster "github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/testenv"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// identityDamage is what can happen to a small file.
var identityDamage = map[string]func(t *testing.T, path string){
	"empty":     func(t *testing.T, path string) { t.Helper(); rewrite(t, path, 0) },
	"truncated": func(t *testing.T, path string) { t.Helper(); rewrite(t, path, 10) },
	"flipped":   func(t *testing.T, path string) { t.Helper(); flip(t, path, 3) },
	"missing": func(t *testing.T, path string) {
		t.Helper()
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
	},
}

func rewrite(t *testing.T, path string, size int64) {
	t.Helper()
	if err := os.Truncate(path, size); err != nil {
		t.Fatal(err)
	}
}

// TestDamagedIdentityIsReplaced: a node whose file NODE, or the INCARNATION of a group, is
// damaged says so, is a voter again by itself, and nothing is lost.
func TestDamagedIdentityIsReplaced(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		kind, membership, file string
	}{
		{"empty", "gossip", "groups/0/INCARNATION"},
		{"truncated", "fixed", "groups/1/INCARNATION"},
		{"flipped", "gossip", "groups/1/INCARNATION"},
		{"missing", "fixed", "groups/0/INCARNATION"},
	} {
		t.Run(tt.kind, func(t *testing.T) {
			t.Parallel()
			damagedIdentity(t, identityCluster(t, tt.membership), identityDamage[tt.kind], []string{"NODE", tt.file})
		})
	}
}

var threeIDs = []string{"n1", "n2", "n3"}

// identityCluster starts three nodes whose membership is "gossip" or "fixed".
func identityCluster(t *testing.T, membership string) *testcluster.Cluster {
	t.Helper()
	return testcluster.Start(t, 3, testcluster.Options{Gossip: membership == "gossip", Failover: true})
}

// TestAllIdentitiesDamaged: when no node knows any more who it is, nothing is founded beside
// the data, and every node says what happened.
func TestAllIdentitiesDamaged(t *testing.T) {
	t.Parallel()
	for _, membership := range []string{"gossip", "fixed"} {
		t.Run(membership, func(t *testing.T) {
			t.Parallel()
			c := identityCluster(t, membership)
			publishMore(t, stream(t, c.Nodes[0].URL()), 0, 1)
			cluster := clusterIDOf(t, c.Dir, "n1")
			for i, n := range c.Nodes {
				c.Kill(n.ID())
				kind := []string{"empty", "flipped", "missing"}[i]
				identityDamage[kind](t, filepath.Join(c.Dir, n.ID(), "NODE"))
			}
			c.Launch(threeIDs...)
			for _, n := range c.Nodes {
				r := c.Running(n.ID())
				poll.For(t, "both groups to wait for the others", func() bool {
					return strings.Count(strings.Join(r.Health().Reasons, "\n"), "a leader with a healthy majority") == 2
				})
			}
			for _, n := range c.Nodes {
				r := c.Running(n.ID())
				for _, st := range statusOf(t, r) {
					if st.Damage == nil || st.Damage.Aside != "" || st.Leader != "" || st.Role != replication.RoleDamaged {
						t.Errorf("%s: %+v", n.ID(), st)
					}
				}
				data := filepath.Join(c.Dir, n.ID())
				who, ok, err := replication.ReadIdentity(storage.DefaultFS(), data)
				otherCluster := who.Cluster != "" && who.Cluster != cluster
				if err != nil || !ok || otherCluster {
					t.Errorf("%s: %+v, %t, %v; it was of cluster %s", n.ID(), who, ok, err, cluster)
				}
				if logs, err := filepath.Glob(filepath.Join(data, "groups", "*", "log", "*.seg")); err != nil || len(logs) < 2 {
					t.Errorf("%s: its logs are %v, %v", n.ID(), logs, err)
				}
			}
		})
	}
}

// TestDamagedIdentityOfASingleNode: it does not start, and says which file it is and what to do.
func TestDamagedIdentityOfASingleNode(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	data := filepath.Join(dir, "n1")
	c := testcluster.Start(t, 1, testcluster.Options{Dir: dir})
	n := c.Nodes[0]
	js := client(t, n.URL())
	if _, err := js.AddStream(&nats.StreamConfig{Name: "DAMAGE", Subjects: []string{"damage.>"}}); err != nil {
		t.Fatal(err)
	}
	if _, err := js.Publish("damage.x", []byte("0")); err != nil {
		t.Fatal(err)
	}
	if err := n.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	identityDamage["flipped"](t, filepath.Join(data, "NODE"))
	err := n.Start(t.Context())
	for _, want := range []string{filepath.Join(data, "NODE"), "holdfast cluster recover " + data + " --survivor n1", "salvage"} {
		if !errors.Is(err, record.ErrDamaged) || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want one that says %q", err, want)
		}
	}
	if _, err := replication.Recover(replication.Config{NodeID: "n1", Dir: data}); err != nil {
		t.Fatal(err)
	}
	c.Launch(n.ID())
	c.Ready(n.ID())
	m, err := client(t, n.URL()).GetMsg("DAMAGE", 1)
	if err != nil || string(m.Data) != "0" {
		t.Errorf("%v, %v", m, err)
	}
}

func damagedIdentity(t *testing.T, c *testcluster.Cluster, damage func(*testing.T, string), files []string) {
	t.Helper()
	nodes, dir := c.Nodes, c.Dir
	js := stream(t, nodes[0].URL())
	stored := 0
	publish := func(n int) { t.Helper(); stored = publishMore(t, js, stored, n) }
	publish(20)
	victim, data := nodes[2], filepath.Join(dir, "n3")
	cluster := clusterIDOf(t, dir, "n1")
	for _, file := range files {
		before := incarnations(t, victim)
		c.Kill(victim.ID())
		damage(t, filepath.Join(data, file))
		c.Launch(victim.ID())
		n := c.Running(victim.ID())
		saidSo(t, n, filepath.Join(data, file))
		publish(5)
		poll.For(t, "the node to be sound", func() bool { return n.Health().OK && len(n.Readiness()) == 0 })
		poll.For(t, "the node to be a voter", func() bool {
			return slices.ContainsFunc(members(t, n), func(m nodecluster.MemberStatus) bool {
				return m.ID == "n3" && len(m.Votes) == 2 && len(m.Follows) == 0
			})
		})
		for i, server := range incarnations(t, victim) {
			if mine := file == "NODE" || strings.Contains(file, fmt.Sprint(i)); mine == (server == before[i]) {
				t.Errorf("%s was damaged: group %d was %s, is %s", file, i, before[i], server)
			}
		}
		if _, err := os.ReadFile(filepath.Join(data, file)); err != nil {
			t.Error(err)
		}
	}
	poll.For(t, "its cluster to be written", func() bool {
		who, ok, err := replication.ReadIdentity(storage.DefaultFS(), data)
		return err == nil && ok && who.Node == "n3" && who.Cluster == cluster
	})
	// NODE is of both groups, the other file of one.
	if kept, _ := filepath.Glob(filepath.Join(data, "groups", "*", "damaged-*", "log")); len(kept) != 3 {
		t.Errorf("set aside: %v, want three logs", kept)
	}
	complete(t, nodes, stored)
}

// saidSo expects health and metrics to name a damaged file.
func saidSo(t *testing.T, n *node.Node, file string) {
	t.Helper()
	h := n.Health()
	if h.OK || h.Status != "degraded" || !strings.Contains(strings.Join(h.Reasons, "\n"), file) {
		t.Errorf("health %+v, want it to name %s", h, file)
	}
	if filepath.Base(file) == "NODE" {
		if len(h.Reasons) != 2 {
			t.Errorf("health %+v, want both groups out of service", h)
		}
		kept, err := filepath.Glob(filepath.Join(filepath.Dir(file), "damaged-*", "NODE"))
		if err != nil || len(kept) > 1 || (len(kept) == 1 && !strings.Contains(h.Reasons[0], filepath.Dir(kept[0]))) {
			t.Errorf("health %+v, want it to name where the file is kept: %v, %v", h, kept, err)
		}
	}
	if metrics := get(t, n, "/metrics"); !strings.Contains(metrics, `holdfast_damage_info{file="`+file+`"`) {
		t.Errorf("no metric names %s", file)
	}
}

// incarnations are the replicas of a node.
func incarnations(t *testing.T, n *testenv.Node) []string {
	t.Helper()
	r, err := n.Running()
	if err != nil {
		t.Fatal(err)
	}
	var out []string
	for _, st := range statusOf(t, r) {
		out = append(out, st.Server)
	}
	return out
}

func statusOf(t *testing.T, n *node.Node) (out []replication.Status) {
	t.Helper()
	if err := json.Unmarshal([]byte(get(t, n, "/raft")), &out); err != nil {
		t.Fatal(err)
	}
	return out
}

// complete expects all messages when the first node is gone: the last one holds them.
func complete(t *testing.T, nodes []*testenv.Node, stored int) {
	t.Helper()
	if err := nodes[0].Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	js := client(t, nodes[2].URL())
	poll.For(t, "all messages", func() bool {
		info, err := js.StreamInfo("DAMAGE")
		return err == nil && info.State.Msgs == uint64(stored)
	})
	for i := range stored {
		m, err := js.GetMsg("DAMAGE", uint64(i+1))
		if err != nil || string(m.Data) != fmt.Sprint(i) {
			t.Fatalf("message %d: %v, %v", i+1, m, err)
		}
	}
}
