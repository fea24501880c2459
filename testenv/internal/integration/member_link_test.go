package integration

import (
	"context"
	"errors"
	"fmt"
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
	"github.com/holdfast-mq/holdfast/testenv/netcut"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// How long a leader keeps a group without its hub link, and when another one leads on a busy machine: who gets it
// while two of three have no link may have none, for which a few tries are allowed. If nobody handed over no other
// would lead ever: Raft does not see the hubs.
const (
	linkPatience = time.Second
	handedOver   = linkPatience + 2*time.Second
	handedOn     = linkPatience + 10*time.Second
)

// linked is a cluster whose hubs' leafnode listeners, where the links go, are known.
type linked struct {
	*cluster

	leafs map[string]int
}

func newLinked(t *testing.T, change func(*node.Config)) *linked {
	t.Helper()
	l := &linked{leafs: make(map[string]int)}
	l.cluster = newCluster(t, testcluster.Options{Failover: true, Configure: func(cfg *node.Config) {
		if change != nil {
			change(cfg)
		}
		port, err := l.Ports.Reserve()
		l.must(err)
		l.leafs[cfg.NodeID] = port
		cfg.NATSConfig = filepath.Join(l.Dir, cfg.NodeID+".conf")
		l.must(os.WriteFile(cfg.NATSConfig, fmt.Appendf(nil, "leafnodes { listen: \"127.0.0.1:%d\" }\n", port), 0o600))
	}})
	return l
}

// client returns a client of some nodes that reconnects at once.
func (g *cluster) client(ids ...string) jetstream.JetStream {
	g.t.Helper()
	var urls []string
	for _, id := range ids {
		urls = append(urls, g.Get(id).URL())
	}
	return testcluster.Connect(g.t, strings.Join(urls, ","), nats.MaxReconnects(-1), nats.ReconnectWait(readyPoll))
}

// leadsAll makes a node the leader of every group.
func (g *cluster) leadsAll(id string) {
	g.t.Helper()
	g.leads(id)
	poll.For(g.t, id+" leads group 0", func() string {
		groups, err := g.groups(id)
		if err != nil {
			return err.Error()
		}
		switch groups[0].Leader {
		case id:
			return ""
		case "":
			return "it is being elected"
		}
		var done any
		return fmt.Sprint(g.Admin(groups[0].Leader, http.MethodPost, "/transfer?group=0&to="+id, &done))
	})
	g.leads(id) // it was not taken meanwhile
}

// leaders are the leaders of all groups as a node sees them.
func (g *cluster) leaders(id string) []string {
	g.t.Helper()
	groups, err := g.groups(id)
	g.must(err)
	var out []string
	for i := range groups {
		out = append(out, groups[i].Leader)
	}
	return out
}

// The node that leads everything loses its hub link for good while Raft is healthy; once, so has another one before. A
// node whose link lives leads within the bound, and clients of every hub go on, those of the ones without a link
// included. No publish is answered twice.
//
// The test is not parallel, because the other clusters of this package would take the CPU time that its bound assumes.
func TestLeaderWithoutHubLink(t *testing.T) {
	for name, c := range map[string]struct {
		cut    []string // in this order; the last one leads
		within time.Duration
	}{
		"one of three": {[]string{"n1"}, handedOver},
		"two of three": {[]string{"n2", "n1"}, handedOn},
	} {
		t.Run(name, func(t *testing.T) {
			g := newLinked(t, nil)
			g.bootstrap("n1", "n2", "n3")
			s := g.createQ(g.client("n3"), 3)
			g.leadsAll("n1")
			loads := []*traffic{g.rawLoad(s, "here", "n1"), g.rawLoad(s, "there", "n2")}
			goOn := func(n int) {
				t.Helper()
				for _, l := range loads {
					l.awaitAcks(t, n)
				}
			}
			goOn(20)
			for _, id := range c.cut {
				g.sever(id)
			}
			cut := time.Now()
			poll.For(t, "others lead", func() string {
				for group, id := range g.leaders("n3") {
					if id == "" || slices.Contains(c.cut, id) {
						return fmt.Sprintf("%q leads group %d", id, group)
					}
				}
				return ""
			})
			took := time.Since(cut)
			if took > c.within {
				t.Errorf("others lead after %v, want %v and a moment", took, linkPatience)
			}
			goOn(1)
			t.Logf("others lead after %v, publishes go on after %v", took, time.Since(cut))
			goOn(50)
			for _, id := range []string{"n1", "n2", "n3"} {
				g.apiAnswers(id)
			}
			g.caughtUp(c.cut...)
			for _, l := range loads {
				l.end(t)
			}
		})
	}
}

// sever cuts a node's link for good: its hub does not listen for links any more. It is the hub of clients all the same.
func (l *linked) sever(id string) {
	l.t.Helper()
	l.must(netcut.Sever(l.leafs[id]))
	running := l.Running(id)
	poll.For(l.t, "the link of "+id+" is down", func() string {
		if why := strings.Join(running.Readiness(), "; "); !strings.Contains(why, "hub link down") {
			return "not ready because of: " + why
		}
		return ""
	})
}

// apiAnswers asks, through a node, what the leader of the metadata group answers. A change of leader may lose an answer.
func (g *cluster) apiAnswers(id string) {
	g.t.Helper()
	js := g.client(id)
	poll.For(g.t, "the API answers at "+id, func(ctx context.Context) error {
		if _, err := js.Stream(ctx, "none"); !errors.Is(err, jetstream.ErrStreamNotFound) {
			return fmt.Errorf("a stream that is not there: %w", err)
		}
		cfg := jetstream.StreamConfig{Name: "by-" + id, Subjects: []string{"by." + id}}
		if _, err := js.CreateStream(ctx, cfg); err != nil {
			return fmt.Errorf("a new stream: %w", err)
		}
		return nil
	})
}
