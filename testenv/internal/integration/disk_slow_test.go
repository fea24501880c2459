package integration

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/holdfast-mq/holdfast/node"
	nodecluster "github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/testenv/faultfs"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// newSwitchedDisks starts three nodes whose disks setDisks controls.
func newSwitchedDisks(t *testing.T, groups int) *cluster {
	t.Helper()
	g := newCluster(t, testcluster.Options{Configure: func(cfg *node.Config) {
		cfg.Groups, cfg.FS = groups, faultfs.NewSwitch(vfs.Default, cfg.DataDir+".disk")
	}})
	g.bootstrap("n1", "n2", "n3")
	t.Cleanup(func() { g.setDisks("", "n1", "n2", "n3") })
	return g
}

func (g *cluster) setDisks(fault string, ids ...string) {
	g.t.Helper()
	for _, id := range ids {
		control := g.Get(id).Config().DataDir + ".disk"
		g.must(os.WriteFile(control+".new", []byte(fault), 0o600))
		g.must(os.Rename(control+".new", control))
	}
}

// awaitSlow waits until the status says that the disks of these nodes are slow.
func (g *cluster) awaitSlow(ids ...string) {
	g.t.Helper()
	g.untilAvailability("n1", "slow disks", func(a *nodecluster.Availability) string {
		for _, n := range a.Nodes {
			explained := strings.Contains(fmt.Sprint(a.Notes), "the disk of "+n.ID+" is slow")
			if slices.Contains(ids, n.ID) && (!n.SlowDisk || !explained) {
				return fmt.Sprintf("%+v", a)
			}
		}
		return ""
	})
}

func TestASlowDiskLeadsNothingUntilItRecovers(t *testing.T) {
	t.Parallel()
	g := newSwitchedDisks(t, 3)
	l := g.load(3, "n1", "n2", "n3")
	slow := g.leaderOf(0, "n1")
	witness := slices.DeleteFunc([]string{"n1", "n2"}, func(id string) bool { return id == slow })[0]
	g.setDisks(faultfs.Slow+"1s", slow)
	g.awaitSlow(slow)
	poll.For(t, "other leaders", func() bool {
		leaders := g.leaders(witness)
		return !slices.Contains(leaders, slow) && !slices.Contains(leaders, "")
	})
	if metrics := metricsOf(t, g.Get(slow)); !strings.Contains(metrics, "\nholdfast_disk_slow 1\n") {
		t.Errorf("the disk is not slow in\n%s", metrics)
	}

	// The disk counts as slow for many rounds of the balancer, which then returns a group.
	g.setDisks("", slow)
	poll.For(t, "the node leads again", func() bool { return slices.Contains(g.leaders(witness), slow) })
	if notes := fmt.Sprint(g.Running(slow).Health().Notes); strings.Contains(notes, "is slow") {
		t.Errorf("%s received a group with the notes %s", slow, notes)
	}
	l.end(t)
}

func TestLeadersStayWhenAllDisksAreSlow(t *testing.T) {
	t.Parallel()
	g := newSwitchedDisks(t, 1)
	l := g.load(3, "n1", "n2", "n3")
	before := g.leaders("n1")
	g.setDisks(faultfs.Slow+"1s", "n1", "n2", "n3")
	g.awaitSlow("n1", "n2", "n3")
	acked := l.Acked()
	poll.For(t, "several slow commits", func() bool { return l.Acked() >= acked+6 })
	if after := g.leaders("n1"); !slices.Equal(after, before) {
		t.Errorf("the leaders changed from %v to %v", before, after)
	}
	g.setDisks("", "n1", "n2", "n3")
	l.end(t)
}
