package jobs

import (
	"cmp"
	"maps"
	"time"
)

// This file finds a job that crashes its worker when the worker process serves the queues of several Raft groups. As in
// lost.go, a suspect is a job whose worker was lost, and a trial runs a suspect alone on an idle process.
//
// The leaders of the groups share no memory, so no leader knows by itself whether a process is idle. While a group has
// suspects, the group therefore exchanges reports of running jobs with the other groups. Reports arrive late, so a trial
// first claims its process. A claim stops all groups from giving new jobs to the process.
//
// For example, a process serves EMAILS in group 1 and VIDEOS in group 2, and an email is due for a trial. Group 1 claims the
// process. Group 2 sees the claim in the next report, and starts no more videos there. The email starts once the claim is
// 1.25 s old (claimDelay) and group 2 reports no running video. If both groups claim the process, group 1 goes first.

const (
	// ReportEvery is the pause between two exchanges of reports.
	ReportEvery = 500 * time.Millisecond
	// reportLife is how long a report counts if no newer one arrives.
	reportLife = int64(6 * ReportEvery)
	// claimDelay is how old a claim must be for every group to have replied to it.
	claimDelay = int64(5 * ReportEvery / 2)
	// claimLife is how long a claim lasts after its trial has last polled.
	claimLife = int64(time.Second)
)

// A Report lists, by process ID, the jobs that run for the consumers of one group and account.
type Report map[uint64]Activity

// Activity summarizes the jobs that one process runs for a group, or for several groups together.
type Activity struct {
	Running  uint64 `json:"running,omitempty"`
	Suspects uint64 `json:"suspects,omitempty"`
	// Share is the lowest suspicion.share among the suspects, or 0.
	Share uint32 `json:"share,omitempty"`
	// Trial is set during the window of a trial, and Long if the process runs a long job.
	Trial bool `json:"trial,omitempty"`
	Long  bool `json:"long,omitempty"`
	// ClaimedBy is the lowest group that wants the process for a trial, or 0. The lowest group runs its trial first.
	ClaimedBy uint32 `json:"claimed_by,omitempty"`
}

func (a Activity) plus(b Activity) Activity {
	return Activity{
		Running: a.Running + b.Running, Suspects: a.Suspects + b.Suspects, Share: minNonZero(a.Share, b.Share),
		Trial: a.Trial || b.Trial, Long: a.Long || b.Long, ClaimedBy: minNonZero(a.ClaimedBy, b.ClaimedBy),
	}
}

// minNonZero returns the lower of two numbers, where 0 stands for none.
func minNonZero(a, b uint32) uint32 { return min(cmp.Or(a, b), cmp.Or(b, a)) }

// Groups connects Processes to the other groups of a cluster.
type Groups interface {
	// Own returns the number of this group, and whether there are others.
	Own() (group uint32, shared bool)
	// Exchange starts to exchange reports every ReportEvery, until Processes.Report says that none is needed.
	Exchange()
}

// otherGroups is the part of Processes that concerns other groups.
type otherGroups struct {
	groups  Groups // nil stands for a cluster with one group
	reports map[uint32]receivedReport
	claims  map[uint64]claim
	// watched holds the processes for which another group has reported suspects or a claim. Each is included in this
	// group's reports until the given time.
	watched map[uint64]int64
}

type receivedReport struct {
	Report

	at int64
}

// claim is the period for which this group keeps a process idle for a trial.
type claim struct{ since, until int64 }

// remoteSighting is when a process was last reported to run jobs and suspects for other groups.
type remoteSighting struct {
	jobsAt, suspectsAt int64
	suspects           uint64
}

// othersSince returns the jobs that other groups have reported after a time. The count of jobs is only 0 or 1.
func (s remoteSighting) othersSince(at int64) otherLeases {
	return otherLeases{jobs: valueIf(s.jobsAt > at, 1), suspects: valueIf(s.suspectsAt > at, s.suspects)}
}

// NewProcesses returns the Processes of one group in a cluster that may have several.
func NewProcesses(groups Groups) *Processes {
	return &Processes{otherGroups: otherGroups{
		groups: groups, reports: map[uint32]receivedReport{}, claims: map[uint64]claim{}, watched: map[uint64]int64{},
	}}
}

func (o *otherGroups) exist() bool {
	if o.groups == nil {
		return false
	}
	_, shared := o.groups.Own()
	return shared
}

// activity returns the sum of the other groups' current reports about a process.
func (o *otherGroups) activity(id uint64, now int64) (sum Activity) {
	for _, r := range o.reports {
		if now-r.at < reportLife {
			sum = sum.plus(r.Report[id])
		}
	}
	return sum
}

// anyRestriction reports whether a claim or a report may prevent deliveries to some process. It drops the expired claims and
// reports.
func (o *otherGroups) anyRestriction(now int64) bool {
	if len(o.reports)+len(o.claims) == 0 {
		return false
	}
	o.dropExpired(now)
	return len(o.reports)+len(o.claims) > 0
}

func (o *otherGroups) dropExpired(now int64) {
	maps.DeleteFunc(o.reports, func(_ uint32, r receivedReport) bool { return now-r.at >= reportLife })
	maps.DeleteFunc(o.claims, func(_ uint64, c claim) bool { return c.until <= now })
}

// hasEarlierClaim reports whether another group's claim in an Activity precedes those of this group.
func (o *otherGroups) hasEarlierClaim(a Activity) bool {
	own, _ := o.groups.Own()
	return a.ClaimedBy != 0 && a.ClaimedBy < own
}

func (o *otherGroups) hasClaimed(id uint64, now int64) bool { return o.claims[id].until > now }

// claimProcess claims a process for a trial, or renews the claim, until the trial has had time to poll again.
func (o *otherGroups) claimProcess(id uint64, now int64) {
	c := o.claims[id]
	if c.until <= now {
		c.since = now
	}
	c.until = now + claimLife
	o.claims[id] = c
	o.groups.Exchange()
}

// allowsTrial reports whether a process is known to be idle in the other groups, and to stay so.
func (o *otherGroups) allowsTrial(id uint64, now int64) bool {
	if id == 0 || !o.exist() {
		return true
	}
	a := o.activity(id, now)
	return o.hasClaimed(id, now) && now-o.claims[id].since >= claimDelay && a.Running == 0 && !o.hasEarlierClaim(a)
}

// Report returns this group's activity on each process that runs suspects or is claimed, in this group or in another.
// needed is true while this group has suspects or claims itself.
func (ps *Processes) Report(now int64) (report Report, needed bool) {
	o := &ps.otherGroups
	o.dropExpired(now)
	maps.DeleteFunc(o.watched, func(_ uint64, until int64) bool { return until <= now })
	report = Report{}
	for id, p := range ps.byID {
		if p.suspects > 0 || o.watched[id] != 0 || o.hasClaimed(id, now) {
			report[id] = p.activity(now)
			needed = needed || p.suspects > 0
		}
	}
	for id := range o.claims {
		a := report[id]
		a.ClaimedBy, _ = o.groups.Own()
		report[id] = a
	}
	return report, needed || len(o.claims) > 0
}

func (p *workerProcess) activity(now int64) Activity {
	return Activity{
		Running: p.running, Suspects: p.suspects, Share: p.lowestShare(),
		Trial: p.inTrial(now), Long: now-p.longJobAt <= int64(maxTrialWindow/2),
	}
}

// Receive replaces the report of another group.
func (ps *Processes) Receive(group uint32, report Report, now int64) {
	o := &ps.otherGroups
	if len(report) == 0 {
		delete(o.reports, group)
		return
	}
	o.reports[group] = receivedReport{report, now}
	for id, a := range report {
		if a.Suspects > 0 || a.ClaimedBy != 0 {
			o.watched[id] = now + int64(maxTrialWindow)
		}
		p := ps.byID[id]
		if p != nil && a.Running > 0 {
			p.remote.jobsAt = now
		}
		if p != nil && a.Suspects > 0 {
			p.remote.suspectsAt = now
			p.remote.suspects = o.activity(id, now).Suspects
		}
	}
}

// claimLeastBusy replaces drainLeastBusy in a cluster with several groups. It also claims a process that is idle in this
// group, because the process may be busy in others. A process that is already claimed counts as having no load, so a claim
// is kept for as long as it may succeed.
func (r *roster) claimLeastBusy(now int64) {
	o := &r.processes.otherGroups
	// Choose stops at the first accepted worker, so it is called until no worker is better than the best so far.
	var best, bestLoad, candidate, candidateLoad uint64
	better := func(worker uint64) bool {
		a := o.activity(worker, now)
		if p := r.processes.byID[worker]; p != nil {
			a.Running += p.running
			a.Long = a.Long || now-p.longJobAt <= r.trialWindow/2
		}
		candidate = worker
		candidateLoad = valueIf(!o.hasClaimed(worker, now), a.Running+1)
		winsTie := candidateLoad == bestLoad && worker < best
		return worker != 0 && !a.Long && !o.hasEarlierClaim(a) &&
			(best == 0 || candidateLoad < bestLoad || winsTie)
	}
	for r.pulls.Choose(better, now) {
		best, bestLoad = candidate, candidateLoad
	}
	if best != 0 {
		o.claimProcess(best, now)
	}
}
