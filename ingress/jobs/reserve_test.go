package jobs

import (
	"testing"
	"time"
)

// mixedPulls implements WorkflowPulls for a consumer at which a pull without support always waits.
type mixedPulls struct{ fakePulls }

func (p *mixedPulls) Count() (supporting, others int) { return len(p.waiting), 1 }

func (p *mixedPulls) WithVersions(func(string) bool) Pulls { return p }

// changeFleet decides whether a worker that supports workflows is free for the next delivery.
func (r *trial) changeFleet() {
	r.supporting.waiting = nil
	r.m.supported = r.workers == nil && r.rng.IntN(2) == 0
	if r.m.supported {
		r.supporting.waiting = []uint64{0}
	}
}

// reserve treats every third job as a workflow, and reports whether the peeked job was passed over.
func (r *trial) reserve(j *modelJob) bool {
	if j.Seq%3 != 0 || r.workers != nil {
		return false
	}
	if got := r.Reserve(&j.Job); got == r.m.supported || r.Reserved(j.Seq) != (got || j.reserved) {
		r.t.Fatalf("Reserve of %+v = %t", j, got)
	} else if got {
		lane := r.m.lanes[j.lane()]
		lane.requeued, lane.resumedNext = r.now, !j.resumed
		r.m.lanes[j.lane()] = lane
		j.resumed, j.reserved = true, true
	}
	return !r.m.supported
}

func (r *trial) makeProgress() {
	if len(r.m.leases) == 0 {
		return
	}
	l := &r.m.leases[r.rng.IntN(len(r.m.leases))]
	r.RestartAttempts(l.Seq)
	if j := r.m.job(l.Seq); j != nil {
		j.deliveries, j.losses, j.share = 1, 0, 0
		l.deliveries, l.share, l.suspect, l.isolated = 1, 0, false, false
	}
}

// fetchAmid is fetch for a queue whose jobs up to a sequence are workflows. It also counts those that it passes over.
func (q *queue) fetchAmid(lastWorkflow uint64) (d Delivery, passed uint64) {
	for ; passed <= lastWorkflow; passed++ {
		next, status := q.Peek(q.now)
		if status != Found {
			break
		}
		if job := q.jobs[next.Seq]; job.Seq > lastWorkflow || !q.Reserve(job) {
			return q.Take(job, q.now), passed
		}
	}
	return d, passed
}

func TestWorkflowsWithoutAWorkerArePassedOverOnce(t *testing.T) {
	t.Parallel()
	const count = 2000
	q := newQueue(t, Config{})
	for i := range count {
		q.publish(Job{Priority: 9, Tenant: name(i % 100)}, 0)
	}
	for _, want := range []uint64{count, 0} {
		plain := q.publish(Job{}, 0)
		d, passed := q.fetchAmid(count)
		if d.Seq != plain || passed != want {
			t.Fatalf("delivered job %d after passing %d, want job %d after %d", d.Seq, passed, plain, want)
		}
		q.ack(d)
		q.failOver()
		if idle := q.measure(func() { q.fetchAmid(count) }); idle.total() != 0 || min(q.ReadyAt(), q.Deadline()) != Never {
			t.Fatalf("waiting costs %+v, with the timers %d and %d", idle, q.ReadyAt(), q.Deadline())
		}
	}
	if ready, next := q.Info().Ready, q.Upcoming(Name{}, 10, q.now); ready != count || len(next) != 10 {
		t.Fatalf("%d jobs are ready, and %v are next", ready, next)
	}
	q.supporting.waiting = []uint64{0}
	for range count {
		d, _ := q.fetchAmid(count)
		q.ack(d)
	}
	q.wantDrained()
}

func TestAWorkflowOnTrialKeepsNoJobFromTheOtherWorkers(t *testing.T) {
	t.Parallel()
	q, all := newQueue(t, Config{}), &fakePulls{waiting: []uint64{1}}
	q.pulls, q.supporting.waiting = all, []uint64{1}
	q.failOver()
	q.publish(Job{}, 0)
	for range trialLosses {
		q.fetchAmid(2)
		q.wait(31 * time.Second)
	}
	if d, _ := q.fetchAmid(2); d.Deliveries != trialLosses+1 {
		t.Fatalf("the trial is %+v", d)
	}
	all.waiting = []uint64{1, 2}
	workflow, plain := q.publish(Job{}, 0), q.publish(Job{}, 0)
	if d, _ := q.fetchAmid(2); d.Seq != plain {
		t.Fatalf("delivered %+v during the trial", d)
	}
	if _, status := q.Peek(q.now); status != Withheld {
		t.Fatalf("the status is %d, so nothing would notice the end of the trial", status)
	}
	q.RestartAttempts(1)
	if d, _ := q.fetchAmid(2); d.Seq != workflow {
		t.Fatalf("delivered %+v after the suspect had made progress", d)
	}
}
