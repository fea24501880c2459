package cutoff

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/hub"
	"github.com/holdfast-mq/holdfast/node/config"
)

// A fakeNode is behind a balancer that sends every client back to it.
type fakeNode struct {
	mu                   sync.Mutex
	problem              string
	lastID               uint64
	open                 []hub.ClientActivity
	notices, disconnects map[string]int
}

func startNode(t *testing.T, action string) *fakeNode {
	n := &fakeNode{notices: map[string]int{}, disconnects: map[string]int{}}
	w := &Watcher{
		Hub: n, Log: zap.NewNop(), Action: action,
		Problem: func() string {
			n.mu.Lock()
			defer n.mu.Unlock()
			return n.problem
		},
		JetStreamClients: func(context.Context) (func(string, []string, []string) bool, error) {
			return func(_ string, published, _ []string) bool { return published[0] != "core" }, nil
		},
	}
	go w.Run(t.Context())
	<-time.After(tick / 2) // the test acts between the ticks
	return n
}

func (n *fakeNode) connect(identities ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, identity := range identities {
		n.lastID++
		n.open = append(n.open, hub.ClientActivity{ID: n.lastID, Identity: identity, Published: []string{identity}})
	}
}

func (n *fakeNode) run(problem string, d time.Duration) {
	n.mu.Lock()
	n.problem = problem
	n.mu.Unlock()
	<-time.After(d)
}

func (n *fakeNode) ObserveClients() ([]hub.ClientActivity, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.open), nil
}

func (n *fakeNode) AdviseClientToLeave(id uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	c := n.find(id)
	n.notices[c.Identity]++
	if c.Identity == "library" {
		n.lastID++
		c.ID = n.lastID
	}
}

func (n *fakeNode) DisconnectClient(id uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	c := n.find(id)
	n.disconnects[c.Identity]++
	n.lastID++
	c.ID = n.lastID
}

func (n *fakeNode) find(id uint64) *hub.ClientActivity {
	return &n.open[slices.IndexFunc(n.open, func(c hub.ClientActivity) bool { return c.ID == id })]
}

func (n *fakeNode) want(t *testing.T, identity string, notices, disconnects int) {
	t.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.notices[identity] != notices || n.disconnects[identity] != disconnects {
		t.Errorf("%s: %d notices and %d disconnects, want %d and %d",
			identity, n.notices[identity], n.disconnects[identity], notices, disconnects)
	}
}

const noLeader = "no leader"

func TestElectionsSendNobodyAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, config.CutOffDisconnect)
		n.connect("stock", "library")
		for range 5 {
			n.run(noLeader, electionTime)
			n.run("", tick)
		}
		n.want(t, "stock", 0, 0)
		n.want(t, "library", 0, 0)
	})
}

func TestAJetStreamClientIsDisconnectedOncePerOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, config.CutOffDisconnect)
		n.connect("stock", "stock", "core")
		n.run(noLeader, 15*time.Second)
		n.want(t, "stock", 4, 2) // each connection is advised, also after its return
		n.connect("late")
		n.run(noLeader, time.Hour)
		n.want(t, "stock", 4, 2)
		n.want(t, "late", 2, 1)

		n.run("", time.Second)
		n.run(noLeader, time.Hour)
		n.want(t, "stock", 8, 4)
		n.want(t, "core", 0, 0)
	})
}

func TestAClientThatKeepsReturningIsAdvisedLessOften(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, config.CutOffDisconnect)
		n.connect("library")
		n.run(noLeader, 15*time.Second)
		n.want(t, "library", quickAdvice, 0)
		n.run(noLeader, 6*slowAdvice)
		n.want(t, "library", quickAdvice+6, 0)
	})
}

func TestNobodyIsDisconnectedUnlessTheOperatorAsks(t *testing.T) {
	for action, notices := range map[string]int{config.Default().CutOffAction: 1, "": 1, config.CutOffNone: 0} {
		synctest.Test(t, func(t *testing.T) {
			n := startNode(t, action)
			n.connect("stock")
			n.run(noLeader, time.Hour)
			n.want(t, "stock", notices, 0)
			n.run("", time.Second)
		})
	}
}

func TestEveryRunOfACommandIsAdvisedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, config.CutOffNotify)
		n.run(noLeader, electionTime)
		for id := range uint64(2 * quickAdvice) {
			n.mu.Lock()
			n.open = []hub.ClientActivity{{ID: id + 1, Name: "holdfast job", Identity: "script", Published: []string{"core"}}}
			n.mu.Unlock()
			n.run(noLeader, tick)
		}
		n.want(t, "script", 2*quickAdvice, 0)
	})
}
