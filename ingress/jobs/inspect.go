package jobs

import (
	"cmp"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// The methods in this file change nothing, so the owner may call them at any time.

// location is the part of the index that holds a job.
type location uint8

const (
	notIndexed location = iota
	inLane              // or kept by a Rebuild
	inChain
	inParking
	inLease
	inDeadList
)

// locate returns the entry of a stored job, and where the index holds it. It tries the leases, the kept rows (for a job of
// the backlog), the job rows, the chain of the job's key, and the new jobs of its lane, in this order.
func (ix *jobIndex) locate(job *Job) (entry, location) {
	if l := ix.leases.bySeq[job.Seq]; l != nil {
		return l.entry, inLease
	}
	fresh, where := newEntry(job), inLane
	var e entry
	var ok bool
	inBacklog := ix.inBacklog(job)
	if inBacklog {
		e, ok = ix.findKept(job)
	} else {
		e, ok = ix.rows.jobRow(job.Seq)
	}
	if !ok && !inBacklog {
		e, ok = ix.keys.chainedEntry(&fresh)
		if ok {
			where = inChain
		} else {
			l := cmp.Or(ix.lanes.byID[fresh.lane], newLane(fresh.lane))
			e, ok = fresh, l.startsWith(&fresh) || ix.lanes.hasNew(l, &fresh)
		}
	}
	switch {
	case !ok:
		return fresh, notIndexed
	case e.dead:
		where = inDeadList
	case e.parked:
		where = inParking
	}
	e.at = cmp.Or(e.at, job.Due) // a chain may omit the time; see acquireKey
	return e, where
}

// Timestamp converts a cluster time for a jsapi.JobInfo.
func Timestamp(t int64) time.Time { return time.Unix(0, t).UTC() }

// Describe fills in the state and the due time of a job that no consumer has indexed.
func (j *Job) Describe(info *jsapi.JobInfo, now int64) {
	info.MaxAttempts = j.Limits.Or(j.Declared).Attempts
	j.Declared.Describe(info, j.Limits)
	describeWait(info, j.Due, max(now, j.Time))
}

func describeWait(info *jsapi.JobInfo, due, now int64) {
	info.State, info.Due = jsapi.JobReady, Timestamp(due)
	if due > now {
		info.State = jsapi.JobDelayed
	}
}

// Describe fills in the state of a stored job, its times and attempts, and why it died. If a dead job's info has no Errors,
// Describe adds the error that killed it.
func (s *Scheduler) Describe(job *Job, info *jsapi.JobInfo, now int64) {
	e, where := s.index.locate(job)
	limits := e.limitsFor(job)
	limits.Describe(info, job.Limits)
	info.Attempts, info.MaxAttempts = e.deliveries, s.policy.maxAttempts(limits)
	info.HeldRuns = e.held.count
	switch where {
	case inLease:
		l := s.leases.bySeq[job.Seq]
		info.State = jsapi.JobRunning
		info.Started, info.LeaseEnd = Timestamp(l.start), Timestamp(l.end)
	case inDeadList:
		dead := s.index.deathOf(&e)
		info.State, info.Reason = jsapi.JobDead, dead.Reason.String()
		if len(info.Errors) == 0 {
			info.Errors = []jsapi.JobError{{Time: Timestamp(e.at), Reason: info.Reason, Text: dead.Detail}}
		}
	case inChain, inParking:
		info.State, info.Due = jsapi.JobBlocked, Timestamp(s.policy.correctedDue(job, &e))
	default:
		describeWait(info, s.policy.correctedDue(job, &e), max(now, s.policy.clock, job.Time))
	}
}

// Progress returns the attempts that a stored job has used, and when it is due.
func (s *Scheduler) Progress(job *Job) (attempts uint64, due int64) {
	e, _ := s.index.locate(job)
	return e.deliveries, s.policy.correctedDue(job, &e)
}

// BlockingLimit returns the first limit of the consumer that keeps a ready job from running, or "".
func (s *Scheduler) BlockingLimit(job *Job, now int64) jsapi.JobHold {
	bound, _ := s.ValueBound(job.Value, now)
	switch t := s.lanes.tenants[job.Tenant]; {
	case s.policy.limitsOf(job.Tenant).Paused:
		return jsapi.HeldByTenantPaused
	case s.HeldUntil(job.Tenant) > max(now, s.policy.clock):
		return jsapi.HeldByHold
	case bound != "":
		return jsapi.HeldByLimit
	case s.leases.atLimit():
		return jsapi.HeldByMaxAckPending
	case t != nil && t.atCap():
		return jsapi.HeldByTenantMaxRunning
	case s.rates.tenants.allowedAt(job.Tenant) > max(now, s.policy.clock):
		return jsapi.HeldByTenantRate
	case s.rates.consumerAllowedAt() > max(now, s.policy.clock):
		return jsapi.HeldByRate
	}
	return ""
}

// JobLeasingKey returns the job whose lease holds a key, or false if there is none.
func (s *Scheduler) JobLeasingKey(key Name) (seq uint64, ok bool) {
	if l := s.leases.byKey[key]; l != nil {
		return l.seq, true
	}
	return 0, false
}
