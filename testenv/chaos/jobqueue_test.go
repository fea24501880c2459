package chaos

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/testenv/internal/jobload"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

// TestJobQueueKeepsOrderAndCapsAcrossKills publishes JOBS jobs, and meanwhile kills the leader KILLS times and all nodes
// ALL times. In this build a kill is a power cut.
func TestJobQueueKeepsOrderAndCapsAcrossKills(t *testing.T) {
	long(t)
	kills, all, total := setting(t, "KILLS", 2), setting(t, "ALL", 1), setting(t, "JOBS", 4000)
	ctx, cancel := context.WithTimeout(t.Context(), time.Duration(5+kills+2*all)*time.Minute)
	defer cancel()
	c := newCluster(ctx, t, "powerloss")
	must(t, "starting", c.StartAll())
	must(t, "waiting for the cluster", c.WaitReady(ctx))
	load, err := jobload.Start(ctx, jobload.Config{URLs: strings.Split(c.URLs(), ","), Rate: 1500, Seed: 1, Limits: true})
	must(t, "starting the load", err)
	defer load.Close()
	finishVerifying := keepVerifying(ctx, t, c)
	publishShare := func() {
		want := load.Acked() + total/(kills+all+1)
		must(t, "publishing", process.Until(ctx, func() error {
			if n := load.Acked(); n < want {
				return fmt.Errorf("%d jobs are acked, want %d", n, want)
			}
			return nil
		}))
	}
	for range kills {
		publishShare()
		leader, err := c.Leader(ctx, 1)
		must(t, "finding the leader", err)
		must(t, "killing the leader", leader.Kill())
		must(t, "starting it again", leader.Start())
		must(t, "waiting for the cluster", c.WaitReady(ctx))
	}
	for range all {
		publishShare()
		must(t, "killing all", c.KillAll())
		must(t, "starting all", c.StartAll())
		must(t, "waiting for the cluster", c.WaitReady(ctx))
	}
	publishShare()
	finishVerifying()
	r, err := load.Finish(ctx)
	must(t, "reading the queue", err)
	t.Log(r)
	for _, kind := range r.Kinds() {
		t.Errorf("%s: %d, such as %q", kind, r.Findings[kind], r.Examples[kind])
	}
	if r.MostRunning <= 2 {
		t.Errorf("at most %d jobs ran at once: the cap of one tenant held up the others", r.MostRunning)
	}
}
