package node_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/node/admin"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/testenv"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// segment is the oldest segment of a group's log.
func segment(t *testing.T, dir string, group int) string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, "groups", fmt.Sprint(group), "log", "*.seg"))
	if err != nil || len(names) == 0 {
		t.Fatalf("no segments: %v", err)
	}
	slices.Sort(names)
	return names[0]
}

func flip(t *testing.T, path string, at int64) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var b [1]byte
	if _, err := f.ReadAt(b[:], at); err != nil {
		t.Fatal(err)
	}
	b[0] ^= 0x20
	if _, err := f.WriteAt(b[:], at); err != nil {
		t.Fatal(err)
	}
}

func get(t *testing.T, n *node.Node, path string) string {
	t.Helper()
	return ask(t, n, http.MethodGet, path)
}

func post(t *testing.T, n *node.Node, path string) string {
	t.Helper()
	return ask(t, n, http.MethodPost, path)
}

func ask(t *testing.T, n *node.Node, method, path string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, n.AdminURL()+path, http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func members(t *testing.T, n *node.Node) []cluster.MemberStatus {
	t.Helper()
	var out []cluster.MemberStatus
	if err := json.Unmarshal([]byte(get(t, n, "/members")), &out); err != nil {
		t.Fatal(err)
	}
	return out
}

// TestDamagedGroupOfASingleNode: the node goes on without the group, says which file it
// is and what to do, and replaces nothing.
func TestDamagedGroupOfASingleNode(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c := testcluster.Start(t, 1, testcluster.Options{Dir: dir, Configure: func(c *node.Config) {
		c.Groups = 2
	}})
	data := filepath.Join(dir, "n1")
	if err := c.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	bad := segment(t, data, 1)
	flip(t, bad, 64+40)
	if err := c.Nodes[0].Start(t.Context()); err != nil {
		t.Fatalf("one damaged group of three keeps the node from starting: %v", err)
	}
	n := c.Running(c.Nodes[0].ID())
	var status []replication.Status
	poll.For(t, "the other groups to be led", func() bool {
		status = nil
		return json.Unmarshal([]byte(get(t, n, "/raft")), &status) == nil && len(status) == 3 &&
			status[0].Role == replication.RoleLeader && status[2].Role == replication.RoleLeader
	})
	if st := status[1]; st.Role != replication.RoleDamaged || st.Damage == nil || st.Damage.File != bad {
		t.Errorf("group 1: %+v, %+v, want it damaged, file %s", st, st.Damage, bad)
	}
	poll.For(t, "health to say what to do", func() bool {
		return strings.Contains(get(t, n, "/healthz"), "salvage")
	})
	var health admin.Health
	if err := json.Unmarshal([]byte(get(t, n, "/healthz")), &health); err != nil {
		t.Fatal(err)
	}
	if health.OK || health.Status != "degraded" || len(health.Reasons) != 1 ||
		!strings.Contains(health.Reasons[0], "group 1") || !strings.Contains(health.Reasons[0], bad) {
		t.Errorf("health %+v", health)
	}
	metrics := strings.Split(get(t, n, "/metrics"), "\n")
	for _, line := range []string{
		`holdfast_group_damaged{group="0"} 0`, `holdfast_group_damaged{group="1"} 1`,
		`holdfast_damage_info{file="` + bad + `",group="1"} 1`,
	} {
		if !slices.Contains(metrics, line) {
			t.Errorf("no line %q", line)
		}
	}
	if _, err := os.Stat(bad); err != nil {
		t.Errorf("the damaged file was touched: %v", err)
	}
}

// TestDamagedNodeIsReseeded: with real nodes, a damaged event group and a damaged group 0
// of one of three come back by themselves, with everything that was acknowledged.
func TestDamagedNodeIsReseeded(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c := testcluster.Start(t, 3, testcluster.Options{Dir: dir, Failover: true})
	js := stream(t, c.Nodes[0].URL())
	stored := 0
	publish := func(n int) { t.Helper(); stored = publishMore(t, js, stored, n) }
	publish(50)
	victim := c.Nodes[2]
	for _, group := range []int{1, 0} {
		c.Kill(victim.ID())
		flip(t, segment(t, filepath.Join(dir, "n3"), group), 64+40)
		c.Launch(victim.ID())
		n := c.Running(victim.ID())
		if h := n.Health(); h.Status != "degraded" {
			t.Errorf("health right after the start: %+v", h)
		}
		publish(10)
		poll.For(t, "a new replica to have taken its place", func() bool { return n.Health().OK })
		aside, err := filepath.Glob(filepath.Join(dir, "n3", "groups", fmt.Sprint(group), "damaged-*", "log"))
		if err != nil || len(aside) != 1 {
			t.Errorf("set aside: %v, %v", aside, err)
		}
		publish(10)
	}
	servesAll(t, c, victim, stored)
}

// servesAll checks that a node, as the leader, serves every message that was stored, and that no replica holds
// anything else.
func servesAll(t *testing.T, c *testcluster.Cluster, leader *testenv.Node, stored int) {
	t.Helper()
	js := client(t, leader.URL())
	leads := func() bool {
		info, err := js.StreamInfo("DAMAGE")
		return err == nil && info.Cluster.Leader == leader.ID() && info.State.Msgs == uint64(stored)
	}
	// On a busy machine, an election may replace the leader during the reads. Every read must be correct, but only a
	// pass that begins and ends with this leader counts.
	poll.For(t, leader.ID()+" to lead during all reads", func() bool {
		if !leads() {
			for _, n := range c.Nodes { // one of them leads and can transfer leadership
				if r, err := n.Running(); err == nil && n != leader {
					post(t, r, "/transfer?group=1&to="+leader.ID())
				}
			}
			return false
		}
		for i := range stored {
			m, err := js.GetMsg("DAMAGE", uint64(i+1))
			if err != nil || string(m.Data) != fmt.Sprint(i) {
				t.Fatalf("message %d: %v, %v", i+1, m, err)
			}
		}
		info, err := js.StreamInfo("DAMAGE")
		if err != nil || info.State.Msgs != uint64(stored) {
			t.Fatalf("stream info after the reads: %+v, %v, want %d messages", info, err, stored)
		}
		if info.Cluster.Leader != leader.ID() {
			t.Logf("%q leads after the reads", info.Cluster.Leader)
		}
		return info.Cluster.Leader == leader.ID()
	})
	poll.For(t, "all replicas to hold the same", func() bool {
		var all []string
		for _, n := range c.Nodes {
			r := c.Running(n.ID())
			all = append(all, get(t, r, "/hash"))
		}
		return len(slices.Compact(all)) == 1
	})
}

func client(t *testing.T, url string) nats.JetStreamContext {
	t.Helper()
	js, err := testcluster.Connect(t, url).Conn().JetStream(nats.MaxWait(10 * time.Second))
	if err != nil {
		t.Fatal(err)
	}
	return js
}

func stream(t *testing.T, url string) jetstream.JetStream {
	t.Helper()
	js := testcluster.Connect(t, url)
	testcluster.Retry(t, func(ctx context.Context) error {
		_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "DAMAGE", Subjects: []string{"damage.>"}, Replicas: 3})
		return err
	})
	return js
}

// TestLostDisk: a node whose whole data directory is gone comes back as another replica,
// the one that founded the cluster, too. It serves what was stored before and meanwhile.
func TestLostDisk(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c := testcluster.Start(t, 3, testcluster.Options{Dir: dir})
	js := stream(t, c.Nodes[2].URL())
	const messages = 200
	stored := publishMore(t, js, 0, messages)
	victim := c.Nodes[0]
	if err := victim.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(filepath.Join(dir, "n1")); err != nil {
		t.Fatal(err)
	}
	c.Launch(victim.ID())
	n := c.Running(victim.ID())
	for stored < 2*messages {
		stored = publishMore(t, js, stored, 1)
	}
	poll.For(t, "the node to be a voter again", func() bool {
		stored = publishMore(t, js, stored, 1)
		votes := slices.ContainsFunc(members(t, n), func(m cluster.MemberStatus) bool {
			return m.ID == "n1" && len(m.Votes) == 2
		})
		return votes && len(n.Readiness()) == 0
	})
	stored = publishMore(t, js, stored, 1)
	servesAll(t, c, victim, stored)
	if id := clusterIDOf(t, dir, "n1"); id != clusterID(t, dir) {
		t.Errorf("it belongs to cluster %s, the others to %s", id, clusterID(t, dir))
	}
}

// TestDirectoryOfAnotherCluster: a node that is given the data of another cluster ends,
// and says which two clusters those are; the others go on.
func TestDirectoryOfAnotherCluster(t *testing.T) {
	t.Parallel()
	clusters := [2]*testcluster.Cluster{testcluster.Start(t, 3, testcluster.Options{}), testcluster.Start(t, 3, testcluster.Options{})}
	dirs := [2]string{clusters[0].Dir, clusters[1].Dir}
	ids := [2]string{clusterID(t, dirs[0]), clusterID(t, dirs[1])}
	if err := clusters[0].Nodes[2].Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := clusters[1].Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(filepath.Join(dirs[0], "n3")); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(filepath.Join(dirs[1], "n3"), filepath.Join(dirs[0], "n3")); err != nil {
		t.Fatal(err)
	}
	clusters[0].Launch("n3")
	n := clusters[0].Running("n3")
	select {
	case err := <-n.Failed():
		for _, want := range append(ids[:], "--data-dir") {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("%v does not name %q", err, want)
			}
		}
	case <-time.After(30 * time.Second):
		t.Fatal("the node runs among the nodes of another cluster")
	}
	for _, o := range clusters[0].Nodes[:2] {
		r := clusters[0].Running(o.ID())
		poll.For(t, "the others to serve", func() bool { return len(r.Readiness()) == 0 })
		select {
		case err := <-r.Failed():
			t.Errorf("%s ended: %v", o.ID(), err)
		default:
		}
	}
}

func clusterID(t *testing.T, dir string) string {
	t.Helper()
	return clusterIDOf(t, dir, "n3")
}

func clusterIDOf(t *testing.T, dir, id string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(dir, id, "NODE"))
	if err != nil {
		t.Fatal(err)
	}
	var v struct{ Cluster string }
	if err := json.Unmarshal(b, &v); err != nil || v.Cluster == "" {
		t.Fatalf("no cluster id: %v", err)
	}
	return v.Cluster
}

// publishMore publishes n messages, numbered on from those that are stored, and returns how many are stored then.
func publishMore(t *testing.T, js jetstream.JetStream, stored, n int) int {
	t.Helper()
	for i := stored; i < stored+n; i++ {
		if sequence := testcluster.Publish(t, js, "damage.x", fmt.Sprint(i)); sequence != uint64(i+1) {
			t.Fatalf("message %d got sequence %d", i+1, sequence)
		}
	}
	return stored + n
}
