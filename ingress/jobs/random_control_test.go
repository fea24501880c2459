package jobs

import (
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func (r *trial) snooze(d Delivery, l *modelLease, j *modelJob) (Result, Outcome) {
	delay := pick(r.rng, 0, 2*time.Second)
	got := r.Snooze(d.Seq, d.ConsumerSeq, delay, r.now)
	if l == nil {
		return got, LeaseLost
	}
	if r.m.endAttempt(*l, r.now) == nil {
		return got, Gone
	}
	j.state, j.resumed, j.snoozed, j.backoff, j.at = queued, true, true, false, r.now+int64(delay)
	j.deliveries--
	j.losses, j.share = 0, 0
	return got, Retrying
}

func (r *trial) moveJob() {
	if len(r.m.jobs) == 0 {
		return
	}
	j, due := &r.m.jobs[r.rng.IntN(len(r.m.jobs))], r.now+int64(pick(r.rng, -time.Second, 0, 0, 3*time.Second))
	waits := j.state == blocked || j.state == queued
	if moved := r.Move(&j.Job, due, r.now); moved != waits {
		r.t.Fatalf("Move of %+v = %t", j, moved)
	}
	alreadyDue := j.state == queued && j.resumed && max(j.at, due) <= r.now
	if !waits || alreadyDue {
		return
	}
	j.at, j.backoff, j.resumed, j.reserved = max(due, r.now), false, true, false
}

func (r *trial) markCancelled(seq uint64) {
	r.Cancel(seq)
	for i := range r.m.leases {
		if l := &r.m.leases[i]; l.Seq == seq {
			l.cancelled = true
		}
	}
}

func (r *trial) modelState(j *modelJob) jsapi.JobState {
	delayedAndUnindexed := j.state == unindexed && j.Due > r.now
	switch {
	case j.state == running:
		return jsapi.JobRunning
	case j.state == dead:
		return jsapi.JobDead
	case j.state == blocked:
		return jsapi.JobBlocked
	case j.at > r.now || delayedAndUnindexed:
		return jsapi.JobDelayed
	}
	return jsapi.JobReady
}

// inspect compares what Describe, Find, ReadySince and Orphaned report with the model.
func (r *trial) inspect() {
	dirty, byState, since := r.Dirty(), map[jsapi.JobState][]uint64{}, int64(0)
	for i := range r.m.jobs {
		j, info := &r.m.jobs[i], jsapi.JobInfo{}
		r.Describe(&j.Job, &info, r.now)
		state, waits := r.modelState(j), j.state == queued || j.state == blocked
		wrongDue := waits && info.Due.UnixNano() != j.at
		wrongReason := j.state == dead && info.Reason != j.reason.String()
		if info.State != state || info.Attempts != j.deliveries || info.MaxAttempts != r.m.maxAttempts(j) ||
			wrongDue || wrongReason {
			r.t.Fatalf("Describe = %+v for %+v", info, j)
		}
		if j.state == unindexed {
			continue
		}
		byState[state] = append(byState[state], j.Seq)
		if state == jsapi.JobReady && !r.m.limits[j.Tenant].Paused && (since == 0 || j.at < since) {
			since = j.at
		}
	}
	for _, state := range []jsapi.JobState{jsapi.JobBlocked, jsapi.JobDelayed, jsapi.JobReady, jsapi.JobRunning, jsapi.JobDead} {
		got, ok := r.Find(state, r.now)
		slices.Sort(got)
		if !ok || !slices.Equal(got, byState[state]) {
			r.t.Fatalf("Find(%s) = %v, %t, want %v", state, got, ok, byState[state])
		}
	}
	if got := r.Census().ReadySince(r.now); got != since {
		r.t.Fatalf("ReadySince = %d, want %d", got, since)
	}
	for _, l := range r.m.leases {
		if gone, cancelled := r.Orphaned(l.Seq); gone != (r.m.job(l.Seq) == nil) || cancelled != l.cancelled {
			r.t.Fatalf("Orphaned = %t, %t for %+v", gone, cancelled, l)
		}
	}
	r.inspectHolds()
	r.inspectTenants()
	if r.Dirty() != dirty {
		r.t.Fatal("inspecting made the scheduler dirty")
	}
}
