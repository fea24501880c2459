package jobs

import (
	"fmt"
	"os"
	"testing"
	"time"
)

// groupFleet is the queue of one group. It implements Groups.
type groupFleet struct {
	*fleet

	number     uint32
	exchanging bool
	nextReport int64
}

func (g *groupFleet) Own() (group uint32, shared bool) { return g.number, true }
func (g *groupFleet) Exchange()                        { g.exchanging = true }

// groupedProcess is one process that serves a queue in each of several groups.
type groupedProcess struct {
	groups   []*groupFleet
	downtime time.Duration
}

func newGroupedProcess(t *testing.T, groups int, seed uint64) *groupedProcess {
	p := &groupedProcess{}
	for i := range groups {
		g := &groupFleet{fleet: newFleet(t, 1, 10, 3, seed+uint64(100*i)), number: uint32(i + 1)}
		g.shared = NewProcesses(g)
		g.failOver()
		p.groups = append(p.groups, g)
	}
	return p
}

func (p *groupedProcess) step() {
	for _, g := range p.groups {
		before := g.lastID
		g.step()
		if g.lastID == before {
			continue
		}
		for _, other := range p.groups {
			if other != g {
				other.restart(other.processes[0])
			}
			other.processes[0].upAt = g.now + int64(p.downtime)
		}
	}
	for _, g := range p.groups {
		if g.exchanging && g.nextReport <= g.now {
			p.exchange(g)
		}
	}
}

func (p *groupedProcess) exchange(g *groupFleet) {
	report, needed := g.shared.Report(g.now)
	g.exchanging, g.nextReport = needed, g.now+int64(ReportEvery)
	for _, other := range p.groups {
		if other != g {
			other.shared.Receive(g.number, report, other.now)
			reply, _ := other.shared.Report(other.now)
			g.shared.Receive(other.number, reply, g.now)
		}
	}
}

func TestJobOfAnotherGroupIsNotBlamedForACrash(t *testing.T) {
	t.Parallel()
	const s, m = time.Second, time.Minute
	seeds := uint64(2)
	if os.Getenv("SOAK") != "" {
		seeds = 30
	}
	for name, tc := range map[string]struct {
		groups, jobs              int
		length, ackWait, downtime time.Duration
		mostCrashes               int
	}{
		"one job":         {2, 1, 5 * s, 30 * s, s, 3},
		"five groups":     {5, 1, 5 * s, 30 * s, s, 4},
		"a backlog":       {2, 2000, s, 30 * s, s, 3},
		"one long job":    {2, 1, 10 * m, 30 * s, s, 6},
		"long jobs":       {3, 5, 2 * m, 30 * s, s, 6},
		"shorter leases":  {2, 1, 10 * m, 10 * s, s, 6},
		"a late restart":  {2, 1, 5 * s, 30 * s, 40 * s, 4},
		"a slow recovery": {2, 1, 5 * s, 30 * s, 3 * m, 12},
	} {
		for seed := range seeds {
			t.Run(fmt.Sprint(name, " ", seed), func(t *testing.T) {
				p := newGroupedProcess(t, tc.groups, seed)
				p.downtime = tc.downtime
				crashing := p.groups[int(seed)%tc.groups]
				crashing.settings.AckWait = tc.ackWait
				crashing.failOver()
				crashing.enqueueJobs(1, 2*s, Limits{})
				crashing.crashes[1] = 0
				for _, g := range p.groups {
					if g != crashing {
						g.enqueueJobs(tc.jobs, tc.length, Limits{})
					}
				}
				end := crashing.now + int64(time.Hour)
				for _, g := range p.groups {
					for crashing.Info().Dead == 0 || (g != crashing && len(g.jobs) > 0) {
						wronglyDead := g != crashing && g.Info().Dead > 0
						if wronglyDead || g.now > end || crashing.crashes[1] > tc.mostCrashes {
							t.Fatalf("%+v beside %+v after %d crashes", g.Info(), crashing.Info(), crashing.crashes[1])
						}
						p.step()
					}
				}
				for range 100 {
					p.step()
				}
				for _, g := range p.groups {
					if g.exchanging || g.shared.anyRestricted(g.now) {
						t.Errorf("group %d still exchanges reports or closes a process", g.number)
					}
				}
			})
		}
	}
}

// Only suspects are reported, so a group cannot know what ran beside a job at its first loss.
func TestFirstLossInSeveralGroupsUsesNoLastAttempt(t *testing.T) {
	t.Parallel()
	g := newGroupedProcess(t, 1, 0).groups[0]
	g.enqueueJobs(1, time.Hour, Limits{Attempts: 2})
	g.runFor(2 * time.Second)
	g.Nak(1, g.processes[0].running[0].ConsumerSeq, 0, g.now)
	g.runFor(time.Second)
	g.restart(g.processes[0])
	g.runFor(40 * time.Second)
	if g.Info().Dead != 0 || g.starts[1] != 3 {
		t.Errorf("%+v after %d starts, want a third one", g.Info(), g.starts[1])
	}
}
