package jobqueue

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// This file has the methods of control.Index for the views of JOB.LIST. They combine the results of all consumers.

// maxCountedSchedules bounds the rows that Counts reads.
const maxCountedSchedules = 4096

// allSchedulers iterates over the schedulers of the queue's consumers.
func (x controlIndex) allSchedulers(yield func(*jobs.Scheduler) bool) {
	for j := range x.queue.allConsumers {
		if j.handle.Gone() {
			continue
		}
		more := yield(j.scheduler)
		j.repairIfInconsistent()
		if !more {
			return
		}
	}
}

func (x controlIndex) Counts() (map[jsapi.JobState]uint64, bool) {
	counts := make(map[jsapi.JobState]uint64)
	var indexed uint64
	for s := range x.allSchedulers {
		if _, indexing := s.Backlog(); indexing {
			return nil, false
		}
		in := s.Info()
		waiting := s.CountWaiting()
		running, _ := s.Find(jsapi.JobRunning, 0) // unlike in.Running, without the leases of removed jobs
		counts[jsapi.JobBlocked] += in.Blocked
		counts[jsapi.JobWaiting] += waiting
		counts[jsapi.JobDelayed] += in.Delayed - waiting
		counts[jsapi.JobReady] += in.Ready
		counts[jsapi.JobRunning] += uint64(len(running))
		counts[jsapi.JobDead] += in.Dead
		indexed += in.Blocked + in.Delayed + in.Ready + uint64(len(running)) + in.Dead
	}
	stored := x.queue.planned.State().Messages
	// A message in no index is a schedule, but without a default consumer it may also be a job.
	if indexed > stored || (x.queue.defaultConsumer() == nil && !x.hasSchedules(stored-indexed)) {
		return nil, false
	}
	counts[jsapi.JobSchedule] = stored - indexed
	maps.DeleteFunc(counts, func(_ jsapi.JobState, n uint64) bool { return n == 0 })
	return counts, true
}

func (x controlIndex) Paused() (paused bool) {
	now := x.queue.now()
	for j := range x.queue.allConsumers {
		if !j.handle.Gone() {
			paused = j.delivery.Config().PauseUntil > now
			if !paused {
				break
			}
		}
	}
	return paused
}

// hasSchedules reports whether the queue is known to have at least n schedules.
func (x controlIndex) hasSchedules(n uint64) bool {
	return n <= maxCountedSchedules && x.queue.scheduleRows().Count(n) == n
}

func (x controlIndex) Upcoming(tenant string, limit int) (seqs []uint64) {
	var all []jobs.Upcoming
	for s := range x.allSchedulers {
		all = append(all, s.Upcoming(jobs.TenantName(tenant), limit, x.queue.now())...)
	}
	slices.SortStableFunc(all, func(a, b jobs.Upcoming) int {
		return cmp.Or(cmp.Compare(b.Priority, a.Priority), a.Round-b.Round)
	})
	for _, job := range all[:min(len(all), limit)] {
		seqs = append(seqs, job.Seq)
	}
	return seqs
}

func (x controlIndex) NextRetry(from uint64) (first uint64, retry bool) {
	for s := range x.allSchedulers {
		seq, isRetry := s.NextRetry(from, x.queue.now())
		if seq != 0 && (first == 0 || seq < first || (seq == first && isRetry)) {
			first, retry = seq, isRetry
		}
	}
	retries := func(w jsapi.JobWait) bool { return w.Retry }
	return first, retry || (first != 0 && slices.ContainsFunc(x.queue.journals.Waits(first, x.queue.now()), retries))
}

func (x controlIndex) NextTenant(after jobs.Name) (first jobs.Name, found bool) {
	for s := range x.allSchedulers {
		if tenant, ok := s.NextTenant(after); ok && (!found || bytes.Compare(tenant[:], first[:]) < 0) {
			first, found = tenant, true
		}
	}
	return first, found
}

func (x controlIndex) ActiveTenants() (all []jobs.Name, complete bool) {
	complete = true
	for s := range x.allSchedulers {
		tenants, ok := s.ActiveTenants()
		all = append(all, tenants...)
		complete = complete && ok
	}
	return all, complete
}
