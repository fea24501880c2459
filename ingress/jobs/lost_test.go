package jobs

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// fakePulls implements Pulls.
type fakePulls struct{ waiting []uint64 }

func (p *fakePulls) Choose(accept func(uint64) bool, _ int64) bool {
	i := slices.IndexFunc(p.waiting, accept)
	if i > 0 {
		p.waiting = slices.Concat(p.waiting[i:], p.waiting[:i])
	}
	return i >= 0
}

func (p *fakePulls) Next() (worker uint64, name string) {
	worker = p.waiting[0]
	if worker != 0 {
		name = fmt.Sprint("pid-", worker)
	}
	return worker, name
}

func (*fakePulls) Expire(uint64, int64) {}

// fleet simulates workers that a supervisor restarts a second after they have died.
type fleet struct {
	*queue
	fakePulls
	processes []*process
	slots     int
	unnamed   bool
	lastID    uint64
	length    map[uint64]time.Duration // until a job finishes or crashes
	crashes   map[uint64]int           // of each culprit
	starts    map[uint64]int
}

type process struct {
	id      uint64
	upAt    int64
	running []run
}

type run struct {
	Delivery
	end, renewAt int64
}

const fleetStep = 100 * time.Millisecond

func newFleet(t *testing.T, workers, slots, attempts int, seed uint64) *fleet {
	f := &fleet{
		queue: newQueue(t, Config{MaxDeliver: attempts, RetryBase: time.Second, RetryMax: time.Hour}), slots: slots,
		length: map[uint64]time.Duration{}, crashes: map[uint64]int{}, starts: map[uint64]int{},
	}
	f.pulls, f.rand = &f.fakePulls, rand.New(rand.NewPCG(seed, 2)).Int64N
	f.failOver()
	for range workers {
		p := &process{}
		f.restart(p)
		f.processes = append(f.processes, p)
	}
	return f
}

func (f *fleet) restart(p *process) {
	f.lastID++
	*p = process{id: f.lastID, upAt: f.now + int64(time.Second)}
}

func (f *fleet) enqueueJobs(count int, length time.Duration, limits Limits) {
	for range count {
		f.length[f.publish(Job{Limits: limits}, 0)] = length
	}
}

func (f *fleet) step() {
	f.wait(fleetStep)
	for _, p := range f.processes {
		f.work(p)
	}
	for f.dispatch() {
		f.processes = append(f.processes[1:], f.processes[0])
	}
}

func (f *fleet) work(p *process) {
	for i := range p.running {
		r := &p.running[i]
		if _, culprit := f.crashes[r.Seq]; culprit && r.end <= f.now {
			f.crashes[r.Seq]++
			f.restart(p)
			return
		}
		if r.renewAt <= f.now {
			r.renewAt += int64(5 * time.Second)
			f.Extend(r.Seq, r.ConsumerSeq, 0, f.now)
		}
	}
	p.running = slices.DeleteFunc(p.running, func(r run) bool {
		if r.end <= f.now {
			f.ack(r.Delivery)
		}
		return r.end <= f.now
	})
}

func (f *fleet) dispatch() bool {
	free := map[uint64]*process{}
	f.waiting = nil
	for _, p := range f.processes {
		if id := p.id * valueIf(!f.unnamed, 1); p.upAt <= f.now && len(p.running) < f.slots {
			f.waiting, free[id] = append(f.waiting, id), p
		}
	}
	if len(free) == 0 {
		return false
	}
	d := f.fetch()
	if p := free[f.waiting[0]]; d.Seq != 0 {
		f.starts[d.Seq]++
		p.running = append(p.running, run{d, f.now + int64(f.length[d.Seq]), f.now + int64(5*time.Second)})
	}
	return d.Seq != 0
}

func (f *fleet) runFor(d time.Duration) {
	for range d / fleetStep {
		f.step()
	}
}

// crashCase is a queue in which some jobs kill their workers. The defaults are one worker of ten slots, one culprit and
// three attempts.
type crashCase struct {
	workers, slots, attempts, culprits, jobs int
	length, crashAfter                       time.Duration
	freshEvery, failOverEvery                time.Duration
	limits                                   Limits
	unnamed                                  bool

	within      time.Duration // until the culprits are dead
	mostCrashes int
}

func TestOnlyTheCulpritDies(t *testing.T) {
	t.Parallel()
	const s, m = time.Second, time.Minute
	seeds := uint64(3)
	if os.Getenv("SOAK") != "" {
		seeds = 100
	}
	for name, tc := range map[string]crashCase{
		"short jobs":             {jobs: 999, within: 100 * s, mostCrashes: 3},
		"a late crash":           {jobs: 300, length: 2 * s, crashAfter: s, within: 2 * m, mostCrashes: 3},
		"jobs with timeouts":     {jobs: 99, length: s, limits: Limits{Timeout: 2 * s}, within: 2 * m, mostCrashes: 3},
		"two attempts":           {attempts: 2, jobs: 99, length: s, within: 2 * m, mostCrashes: 3},
		"one slot":               {slots: 1, jobs: 200, length: s, within: 2 * m, mostCrashes: 3},
		"five workers":           {workers: 5, jobs: 99, length: 2 * s, freshEvery: fleetStep, within: 2 * m, mostCrashes: 3},
		"two culprits":           {culprits: 2, jobs: 99, length: s, freshEvery: s / 5, within: 2 * m, mostCrashes: 3},
		"twenty culprits":        {culprits: 20, jobs: 200, length: s, freshEvery: s, within: 15 * m, mostCrashes: 7},
		"leader changes":         {jobs: 9, length: 2 * s, freshEvery: s, failOverEvery: 7 * s, within: 6 * m, mostCrashes: 7},
		"long jobs":              {jobs: 9, length: 3 * m, crashAfter: m, within: 40 * m, mostCrashes: 6},
		"a stream of long jobs":  {jobs: 9, length: 3 * m, crashAfter: m, freshEvery: m / 2, within: 60 * m, mostCrashes: 6},
		"a hundred long jobs":    {slots: 100, jobs: 99, length: 2 * m, within: 40 * m, mostCrashes: 7},
		"workers without a name": {unnamed: true, jobs: 9, length: s, within: 2 * m, mostCrashes: 3},
	} {
		for seed := range seeds {
			t.Run(fmt.Sprint(name, " ", seed), func(t *testing.T) { tc.run(t, seed) })
		}
	}
}

func (tc crashCase) run(t *testing.T, seed uint64) {
	f := newFleet(t, cmp.Or(tc.workers, 1), cmp.Or(tc.slots, 10), cmp.Or(tc.attempts, 3), seed)
	f.unnamed = tc.unnamed
	for range cmp.Or(tc.culprits, 1) {
		f.enqueueJobs(1, tc.crashAfter, tc.limits)
		f.crashes[f.last] = 0
		f.enqueueJobs(3, tc.length, tc.limits)
	}
	f.enqueueJobs(tc.jobs-3*len(f.crashes), tc.length, tc.limits)
	for elapsed := fleetStep; int(f.Info().Dead) < len(f.jobs); elapsed += fleetStep {
		alive := int(f.Info().Dead) < len(f.crashes)
		tooSlow := alive && elapsed > tc.within
		if tooSlow || elapsed > 2*time.Hour {
			t.Fatalf("%+v after %v and the crashes %v", f.Info(), elapsed, f.crashes)
		}
		if alive && tc.freshEvery > 0 && elapsed%tc.freshEvery == 0 {
			f.enqueueJobs(1, tc.length, tc.limits)
		}
		if f.step(); tc.failOverEvery > 0 && elapsed%tc.failOverEvery == 0 {
			f.failOver()
		}
	}
	for _, d := range f.Dead(MaxStep) {
		lacksWorkerName := !tc.unnamed && !strings.HasPrefix(d.Detail, "worker pid-")
		if n := f.crashes[d.Seq]; n == 0 || n > tc.mostCrashes || int(d.Deliveries) != f.settings.MaxDeliver || d.Reason != ReasonAckWait ||
			lacksWorkerName {
			t.Errorf("%+v has died after it crashed %d workers", d, n)
		}
	}
}

func TestLongJobsRunTogetherAfterOrdinaryKills(t *testing.T) {
	t.Parallel()
	for _, attempts := range []int{2, 3, 30} {
		f := newFleet(t, 1, 100, attempts, 0)
		f.enqueueJobs(100, time.Hour, Limits{})
		f.runFor(time.Minute)
		for kill, want := range []struct {
			after   time.Duration
			running int
		}{{32 * time.Second, 100}, {63 * time.Second, 100}, {65 * time.Second, 25}} {
			f.restart(f.processes[0])
			if f.runFor(want.after); len(f.processes[0].running) != want.running || f.Info().Dead != 0 {
				t.Fatalf("%d attempts: %+v after kill %d, want %+v", attempts, f.Info(), kill+1, want)
			}
			f.runFor(10 * time.Second)
		}
		f.enqueueJobs(10, time.Second, Limits{})
		if f.runFor(2 * time.Second); len(f.jobs) != 100 {
			t.Errorf("fresh jobs wait behind the suspects: %+v", f.Info())
		}
	}
}

func TestJobsWithOneAttemptStartOnceAndAvoidSuspects(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, 10, 3, 0)
	f.enqueueJobs(1, 0, Limits{})
	f.crashes[1] = 0
	f.enqueueJobs(999, time.Second, Limits{Attempts: 1})
	f.runFor(3 * time.Minute)
	for seq := uint64(2); seq <= f.last; seq++ {
		if stored := f.jobs[seq] != nil; f.starts[seq] != 1 || stored != (seq <= 10) {
			t.Errorf("job %d has started %d times; stored: %t", seq, f.starts[seq], stored)
		}
	}
	if f.Info().Dead != 10 {
		t.Errorf("%+v, want the jobs of the first crash dead", f.Info())
	}
}
