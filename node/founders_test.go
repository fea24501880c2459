package node

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/nodetest"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

// TestNoStreamsBeforeAllFoundersAreThere: a create is answered 10008, and the node is not
// ready, while a founder has not said that it holds the first configuration, unless that one
// is not to be in the cluster any more.
func TestNoStreamsBeforeAllFoundersAreThere(t *testing.T) {
	t.Parallel()
	for name, settle := range map[string]func(t *testing.T, n *Node){
		"it registers": func(t *testing.T, n *Node) {
			t.Helper()
			nodetest.Put(t, n.host, replication.NodeKey("late"), replication.NodeRow{})
		},
		"another one is in its place": func(t *testing.T, n *Node) {
			t.Helper()
			nodetest.Put(t, n.host, cluster.MembershipKey, membership.Desired{Voters: []string{n.cfg.NodeID}})
		},
		"an operator removes it": func(t *testing.T, n *Node) {
			t.Helper()
			n.peers.Update([]discovery.Member{{
				NodeID: "late", Status: discovery.Failed, Since: time.Now(), Tags: discovery.Tags{Incarnations: "i"},
			}})
			if err := n.member.RemoveNode(t.Context(), "late"); err != nil {
				t.Fatal(err)
			}
		},
		"an operator removes it, and only the first configuration knows it": func(t *testing.T, n *Node) {
			t.Helper()
			holding := func() (in int) {
				for _, g := range n.host.Groups() {
					if cluster.HasReplica(g.Status(), "late/i") {
						in++
					}
				}
				return in
			}
			for _, g := range n.host.Groups() {
				if err := g.Configure(t.Context(), replication.AddNonvoter, "late/i", 0); err != nil {
					t.Fatal(err)
				}
			}
			if err := n.member.RemoveNode(t.Context(), "late"); err != nil {
				t.Fatal(err)
			}
			poll.Until(t, func() bool { return holding() == 0 })
			if !n.view.Leaving("late") {
				t.Error("it was removed, and does not leave any more")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			lateFounder(t, startNode(t, nil), settle)
		})
	}
}

func lateFounder(t *testing.T, n *Node, settle func(*testing.T, *Node)) {
	t.Helper()
	nc, err := nats.Connect(n.ClientURL())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	create := func() string {
		t.Helper()
		m, err := nc.Request("$JS.API.STREAM.CREATE.F",
			[]byte(`{"name":"F","subjects":["f"],"retention":"limits","storage":"file"}`), 20*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		return string(m.Data)
	}
	poll.Until(t, func() bool { _, version := n.view.Desired(); return version != 0 })
	nodetest.Put(t, n.host, cluster.MembershipKey, membership.Desired{Voters: []string{"late", n.cfg.NodeID}})
	nodetest.Put(t, n.host, cluster.InitialVotersKey, []string{n.cfg.NodeID, "late"})
	if body := create(); !strings.Contains(body, `"err_code":10008`) {
		t.Fatalf("created before all founders are there: %s", body)
	}
	if why := n.Readiness(); !slices.ContainsFunc(why, func(s string) bool { return strings.Contains(s, "initial voter late") }) {
		t.Fatalf("ready, or for another reason not: %q", why)
	}
	settle(t, n)
	if body := create(); !strings.Contains(body, `"did_create":true`) {
		t.Fatalf("not created when no founder is missing: %s", body)
	}
	if why := n.Readiness(); len(why) != 0 {
		t.Fatalf("not ready: %q", why)
	}
}
