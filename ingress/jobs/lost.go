package jobs

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// A job that crashes its worker also makes the worker's other jobs fail. An expired lease is called a loss, and its job is
// a suspect until a worker next replies for it. These rules find the faulty job among the suspects:
//
//   - Most losses have other causes, such as a killed process, so a suspect runs as usual after its first loss.
//   - After each further loss, a suspect gets a trial. For one trial window it can start only on an idle worker, which then
//     takes no other job for up to one window. If no worker is idle, one worker is drained.
//   - Long jobs outlast that window. Running them one by one would stop the queue, so they then run beside other jobs. From
//     the third loss on, a suspect has a share: a limit on the suspects of its worker, which shrinks with each loss.
//   - A loss beside other jobs does not use a job's last attempt. A job that was not a suspect loses no attempt at all if it
//     ran beside a suspect.
//
// groups.go extends these rules to a worker process that serves several Raft groups.
//
// A job with a single attempt must never start twice, so it dies with its worker once it may have started. While such
// jobs are being delivered, suspects get a trial after their first loss too. A worker is unnamed if its pulls carry no
// worker ID. The jobs of unnamed workers use an attempt for every loss, because stock NATS clients fail a job by letting
// its lease expire.

const (
	// The numbers of consecutive losses from which a suspect gets a trial, gets a share, and can use up its last attempt
	// beside jobs that are not suspects.
	trialLosses      = 2
	limitShareLosses = 3
	guiltyLosses     = 5
	// shareDivisor is the factor by which each loss shrinks a suspect's share.
	shareDivisor   = 4
	maxTrialWindow = 30 * time.Second

	// WithheldPause is how long the owner waits after the status Withheld before it calls Peek again, unless something
	// changes first.
	WithheldPause = 100 * time.Millisecond
)

// suspicion is the part of an entry that records lost workers.
type suspicion struct {
	losses uint32 // how many leases in a row have expired
	share  uint32 // how many suspects its worker may run, including this job; 0 means no limit

	undelivered uint8 // how many deliveries were lost on a connection since a worker last replied; see undelivered.go
}

func (s suspicion) suspect() bool { return s.losses > 0 }

// workerLoss describes an expired lease whose worker is presumed dead.
type workerLoss struct {
	suspicion             // as it was before this loss
	otherLeases           // the jobs that the worker ran beside this job
	named          bool   // the worker has an ID
	maybeUnstarted bool   // the lease was ahead, and was never renewed
	maybeOthers    bool   // jobs of other groups may have run beside it, because only suspects are reported
	attempt, limit uint64 // the number of the lost attempt, and the job's limit or 0
}

// lossOf describes the loss of a lease. It counts the worker's other jobs from two sources. The jobs that began before the
// lease's last renewal come from lease.otherLeases, because their own leases may have expired first. The jobs that began
// later still have leases, unless they belong to a consumer with shorter leases.
func (r *roster) lossOf(l *lease, limit int, now int64) workerLoss {
	p := l.holder.process
	with := l.currentOthers().atLeast(l.otherLeases)
	if p.firstLoss.byOtherConsumerAfter(r, l.heardAt) {
		// Another consumer noticed the loss first, so the process also ran at least one job of that consumer.
		otherSuspects := p.lostSuspects - min(p.lostSuspects, valueIf(l.suspect(), 1))
		with = with.atLeast(otherLeases{jobs: 1, suspects: otherSuspects})
	} else if p.firstLoss.at <= l.heardAt {
		p.firstLoss = consumerEvent{r, now}
		p.lostSuspects = p.suspects
	}
	elsewhere := p.remote.othersSince(l.heardAt)
	return workerLoss{
		suspicion: l.suspicion, named: l.holder.named(), attempt: l.deliveries, limit: uint64(limit),
		otherLeases: otherLeases{with.jobs + elsewhere.jobs, with.suspects + elsewhere.suspects},
		maybeOthers: !l.suspect() && r.processes.otherGroups.exist(), maybeUnstarted: l.mayBeUnstarted(),
	}
}

// usesAttempt reports whether the loss counts against the job's attempts.
func (l workerLoss) usesAttempt() bool {
	switch {
	case l.maybeUnstarted:
		return false
	case !l.named || l.limit == 1: // these losses always count; see the top of the file
		return true
	case l.jobs == 0 && !l.maybeOthers: // it ran alone
		return true
	case l.limit > 0 && l.attempt >= l.limit: // the last attempt is used only if no other job is a likely cause
		return l.suspects == 0 && l.losses+1 >= guiltyLosses
	}
	return l.suspect() || l.suspects == 0 // an ordinary job is spared if it ran beside a suspect
}

// nextSuspicion returns the suspicion of the job after the loss.
func (l workerLoss) nextSuspicion() suspicion {
	next := suspicion{losses: min(l.losses, math.MaxUint32-1) + 1, undelivered: l.undelivered}
	if l.named && next.losses >= limitShareLosses {
		suspects := min(l.suspects+1, uint64(cmp.Or(l.share, math.MaxUint32)))
		next.share = uint32(max(suspects/shareDivisor, 1))
	}
	return next
}

// needsTrial reports whether the next attempt after a loss should start alone.
func (r *roster) needsTrial(l workerLoss, now int64) bool {
	repeated := l.losses+1 >= trialLosses
	if !l.named {
		nextIsLastAttempt := l.attempt+1 == l.limit
		return repeated && l.suspects > 0 && nextIsLastAttempt
	}
	singleAttemptJobsRun := now-r.singleAttemptAt < 2*r.trialWindow
	return repeated || singleAttemptJobsRun
}

// errorText returns the error to record for the job. It is empty if the worker has neither a name nor an ID, because the
// Reason then says all that is known.
func (l workerLoss) errorText(worker string) string {
	if worker == "" && !l.named {
		return ""
	}
	text := workerPhrase(worker) + " was lost"
	switch {
	case l.maybeUnstarted:
		return text + ": it crashed, froze or was cut off; the job may not have started, so no attempt was used"
	case !l.named, l.jobs == 0 && l.maybeOthers:
	case l.jobs == 0:
		text += " while it ran only this job"
	default:
		text += " while it ran this job and others"
	}
	text += ": it crashed, froze or was cut off, and did not renew the lease"
	if l.suspect() {
		text += fmt.Sprintf("; the job has lost its worker %d times in a row", l.losses+1)
	}
	if !l.usesAttempt() {
		text += "; another job may be the cause, so no attempt was used"
	}
	return text
}

func workerPhrase(name string) string {
	if name == "" {
		return "the worker"
	}
	return "worker " + cleanDetail(name)
}

// tracksWorkers reports whether the rows may hold workers and suspicions.
func (lt *leaseTable) tracksWorkers() bool {
	return lt.roster.pulls != nil
}

// Pulled records the arrival of a worker's pull, which shows that the worker is alive.
func (s *Scheduler) Pulled(worker uint64, now int64) {
	if h := s.roster.holders[worker]; h != nil {
		h.noteContact(max(now, s.policy.clock))
	}
}

// expireLease ends a lease that was not renewed in time, and reports whether its job has died.
func (s *Scheduler) expireLease(l *lease, reason Reason) (died bool) {
	lost := s.roster.lossOf(l, s.policy.maxAttempts(l.limits), s.policy.clock)
	name := l.holder.name
	if name == "" && l.worker != nil {
		name = s.policy.owner.WorkerName(l.worker)
	}
	text := lost.errorText(name)
	overran := l.renewedAfterTimeout(s.policy.cfg.AckWait)
	if overran && text != "" {
		text = "the job timed out, and " + workerPhrase(name) + " did not stop it"
	}
	if s.onExpired != nil && !l.gone {
		s.onExpired(l.seq, reason, text)
	}
	lastAttempt := lost.limit > 0 && lost.attempt >= lost.limit
	usesLastAttempt := lastAttempt && lost.usesAttempt()
	if overran || !s.leases.tracksWorkers() || usesLastAttempt {
		return s.failAttempt(l, reason, text, Backoff).Outcome == Died
	}
	if s.endAttempt(l) {
		s.retrySuspect(l, lost)
	}
	return false
}

// retrySuspect puts the job of a lost lease back into its lane after a backoff, with a trial if it needs one.
func (s *Scheduler) retrySuspect(l *lease, lost workerLoss) {
	e := l.entry
	due := jsapi.After(s.policy.clock, int64(s.policy.randomBackoff(&e)))
	e.suspicion = lost.nextSuspicion()
	e.backoff = true
	if !lost.usesAttempt() {
		s.index.refundAttempt(&e)
	}
	if s.roster.needsTrial(lost, s.policy.clock) {
		due = s.roster.offerTrial(e.seq, due)
		if lost.named {
			s.roster.pulls.Expire(l.holder.id, s.policy.clock) // a frozen worker would look idle
		}
	}
	s.index.resume(e, due)
	s.index.offerKey(e.key)
}

// offerTrial lets a suspect start alone during the trial window that begins at from. It returns the job's due time in its
// lane, which is the end of that window, so the job runs as usual if no worker becomes idle.
func (r *roster) offerTrial(seq uint64, from int64) (due int64) {
	if r.trials.Len() >= maxTrials {
		return from
	}
	due = jsapi.After(from, r.trialWindow)
	r.trials.add(&trialOffer{seq: seq, from: from, until: due})
	return due
}

// takeTrialOffer reports whether the job that Peek has returned is starting a trial, and if so removes its offer. Only a
// job on trial is returned before its due time.
func (r *roster) takeTrialOffer(e *entry, now int64) bool {
	offered := e.suspect() && e.at > now
	if offered {
		r.trials.remove(0)
	}
	return offered
}

// dueTrial returns the suspect whose trial is next, if its time has come. It drops the trials that are over, or whose
// jobs have moved. The status is Found, Empty or Unfinished.
func (r *roster) dueTrial(rows *rowStore, now int64) (entry, Status) {
	for range MaxStep {
		t := r.trials.first()
		if t == nil || t.from > now {
			return entry{}, Empty
		}
		if t.until > now {
			if e, ok := rows.jobRow(t.seq); ok && e.at == t.until && e.suspect() && !e.parked {
				return e, Found
			}
		}
		r.trials.remove(0)
	}
	return entry{}, Unfinished
}

// chooseWorker returns Found if a waiting worker may take the next job of a lane. If the job is a suspect that only a share
// keeps from running, it is postponed, so that the jobs behind it can run.
func (s *Scheduler) chooseWorker(e *entry, draining *workerProcess) Status {
	r := &s.roster
	// When a worker returns, the suspects of several groups would all start before any report can enforce their shares.
	// Half of them therefore yield at random.
	yields := e.share != 0 && r.processes.otherGroups.exist() && s.policy.random(2) == 0
	if !e.suspect() && draining == nil && !r.processes.anyRestricted(s.policy.clock) {
		return Found // any worker will do
	}
	if !yields && r.chooseAdmitting(r.pulls, e.suspicion, draining, s.policy.clock) {
		return Found
	}
	if !e.suspect() || !r.chooseAdmitting(r.pulls, suspicion{}, draining, s.policy.clock) {
		return Withheld // no worker could take an ordinary job either
	}
	s.lanes.removeEntry(e)
	s.index.resume(*e, s.suspectRetryAt())
	return Unfinished
}

// suspectRetryAt returns a random time at which a suspect that no worker admits is offered again.
func (s *Scheduler) suspectRetryAt() int64 {
	return s.policy.clock + int64(WithheldPause) + s.policy.random(s.roster.trialWindow/2+1)
}
