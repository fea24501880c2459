package integration

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/holdfast-mq/holdfast/node"
	nodecluster "github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// newWatchedCluster returns a cluster that may fail over, and the warnings and errors that its nodes log.
func newWatchedCluster(t *testing.T) (*cluster, *observer.ObservedLogs) {
	t.Helper()
	core, logs := observer.New(zap.WarnLevel)
	return newCluster(t, testcluster.Options{Failover: true, Configure: func(c *node.Config) {
		c.Logger = zap.New(core).Named(c.NodeID)
	}}), logs
}

func expectNoWarning(t *testing.T, logged []observer.LoggedEntry, during string) {
	t.Helper()
	for _, e := range logged {
		t.Errorf("%s: %s logged at %v: %s %v", during, e.LoggerName, e.Level, e.Message, e.ContextMap())
	}
}

// reportsDelay reports whether a line is one that a node rightly logs when the test's machine stalls. Unit tests check
// the levels of Raft's lines among these.
func reportsDelay(e observer.LoggedEntry) bool {
	for _, text := range []string{
		"a voter does not reply", "failed to contact quorum", "timeout reached", "Refuting a suspect", "UDP probes failed",
	} {
		if strings.Contains(e.Message, text) {
			return true
		}
	}
	return false
}

// awaitAvailability waits until a node's /availability has the given summary.
func (g *cluster) awaitAvailability(id, want string) {
	g.t.Helper()
	poll.For(g.t, "/availability of "+id, func() string {
		var a nodecluster.Availability
		if err := g.Admin(id, http.MethodGet, "/availability", &a); err != nil {
			return err.Error()
		}
		got := fmt.Sprintf("majority=%t may_fail=%d", a.Majority, a.MayFail)
		for _, n := range a.Nodes {
			got += fmt.Sprintf(" %s=%t", n.ID, n.Reachable)
		}
		if got != want {
			return fmt.Sprintf("%s, want %s (%+v)", got, want, a.Groups)
		}
		return ""
	})
}

func TestSingleNodeStartsAndStopsWithoutWarning(t *testing.T) {
	t.Parallel()
	g, logs := newWatchedCluster(t)
	cfg := g.Config("n1")
	g.Add(&cfg)
	for _, run := range []string{"first run", "second run"} {
		g.Launch("n1")
		g.Ready("n1")
		g.awaitAvailability("n1", "majority=true may_fail=0 n1=true")
		g.terminate("n1")
		expectNoWarning(t, logs.TakeAll(), run)
	}
}

func TestRestartsLogNoWarningButACrashDoes(t *testing.T) {
	t.Parallel()
	const allUp = "majority=true may_fail=1 n1=true n2=true n3=true"
	ids := []string{"n1", "n2", "n3"}
	g, logs := newWatchedCluster(t)
	warnings := func() []observer.LoggedEntry { return slices.DeleteFunc(logs.TakeAll(), reportsDelay) }
	g.bootstrap(ids...)
	expectNoWarning(t, warnings(), "bootstrap")

	for _, id := range ids {
		g.awaitAvailability(id, allUp)
		g.must(g.Get(id).Restart(patiently(t)))
		expectNoWarning(t, warnings(), "restart of "+id)
	}

	g.terminate(ids...)
	expectNoWarning(t, warnings(), "shutdown of all nodes")
	g.Launch(ids...)
	g.Ready(ids...)
	g.awaitAvailability("n1", allUp)
	expectNoWarning(t, warnings(), "start of all nodes")

	g.Kill("n3")
	g.awaitAvailability("n1", "majority=true may_fail=0 n1=true n2=true n3=false")
	poll.For(t, "a warning about the crash", func() string {
		for _, e := range logs.TakeAll() {
			if !strings.HasPrefix(e.LoggerName, "n3") && strings.Contains(fmt.Sprint(e.ContextMap()), "n3/") {
				return ""
			}
		}
		return "no warning names n3"
	})
	g.Kill("n2")
	g.awaitAvailability("n1", "majority=false may_fail=0 n1=true n2=false n3=false")
}
