package jobs

import (
	"cmp"
	"slices"
	"time"
)

// modelHolder is what a lease knows about its worker.
type modelHolder struct {
	worker                     uint64
	company                    otherLeases
	share                      uint32
	suspect, isolated, renewed bool
	ahead                      bool
	trialEnd                   int64 // a later change of AckWait does not move it
	// contact is the worker's last ack or renewal of any job, and probedSince when the lease was first probed.
	contact, probedSince int64
}

type modelTrial struct{ from, until int64 }

func (m *model) window() int64 { return int64(min(m.cfg.AckWait, 30*time.Second)) }

func (m *model) companyOf(l *modelLease) (c otherLeases) {
	for _, o := range m.leases {
		if o.worker == l.worker && o.Seq != l.Seq {
			c = otherLeases{c.jobs + 1, c.suspects + valueIf(o.suspect, 1)}
		}
	}
	return c
}

// assign follows take.
func (m *model) assign(j *modelJob, worker uint64, now int64) {
	l := &m.leases[len(m.leases)-1]
	l.modelHolder = modelHolder{worker: worker, share: j.share, suspect: j.losses > 0, isolated: j.at > now, trialEnd: now + m.window()}
	l.company, j.trial, j.at = m.companyOf(l), modelTrial{}, min(j.at, now)
	if m.maxAttempts(j) == 1 {
		m.singleAt = now
	}
}

func (m *model) offerTrial(j *modelJob, from int64) {
	j.at = from + m.window()
	j.trial = modelTrial{from, j.at}
}

// forgetTrials drops what is not stored.
func (m *model) forgetTrials() {
	m.singleAt = 0
	for i := range m.jobs {
		m.jobs[i].trial = modelTrial{}
	}
	for i := range m.leases {
		l := &m.leases[i]
		l.contact, l.probedSince = 0, 0
		if l.worker == 0 {
			l.company, l.isolated, l.renewed = otherLeases{}, false, false
		}
	}
}

// beginOutage replaces the outage by a silence in which leases expire, if the workers are known. The tests of package
// jobqueue cover their deliveries across elections.
func (r *trial) beginOutage() {
	if r.workers == nil {
		r.outage = r.now
	} else {
		r.expire(r.settings.AckWait)
	}
}

func (m *model) noteContact(worker uint64, now int64) {
	for i := range m.leases {
		if l := &m.leases[i]; l.worker == worker {
			l.contact = now
		}
	}
}

// handleUndelivered prolongs an expired lease whose job may never have reached its worker, or retries that job. It reports
// whether it did. No job of a trial comes near the limit of such deliveries.
func (m *model) handleUndelivered(l *modelLease, now int64) bool {
	silence := time.Duration(now - l.contact)
	mayBeAlive := l.probedSince != 0 || (l.contact > l.start && silence <= 15*time.Second)
	if l.worker == 0 || l.renewed || !mayBeAlive {
		return false
	}
	l.probedSince = cmp.Or(l.probedSince, now)
	switch {
	case time.Duration(l.contact-l.probedSince) >= 6*time.Second:
		if j := m.endAttempt(*l, now); j != nil {
			j.state, j.resumed, j.snoozed, j.backoff, j.at = queued, true, true, false, now
			j.deliveries--
		}
	case silence > min(time.Duration(m.window()/2), 6*time.Second) && time.Duration(now-l.probedSince) >= time.Second:
		return false
	default:
		l.end = now + int64(250*time.Millisecond)
	}
	return true
}

// lose ends an expired lease.
func (r *trial) lose(l modelLease) Outcome {
	m, j := r.m, r.m.job(l.Seq)
	if r.workers == nil || j == nil || l.replaced || m.overran(l) {
		return m.fail(l, m.expiry(l), Backoff, r.jitter, r.now)
	}
	limit, losses, named := uint64(m.maxAttempts(j)), j.losses+1, l.worker != 0
	shared := named && limit != 1 && l.company.jobs+m.companyOf(&l).jobs > 0
	suspects, last := max(l.company.suspects, m.companyOf(&l).suspects), limit > 0 && j.deliveries >= limit
	sparesLastAttempt := last && (losses < 5 || suspects > 0)
	sparesFirstLoss := losses == 1 && suspects > 0
	spared := (shared && (sparesLastAttempt || sparesFirstLoss)) || (l.ahead && !l.renewed)
	if last && !spared {
		return m.fail(l, m.expiry(l), Backoff, r.jitter, r.now)
	}
	m.endLease(l, r.now)
	j.state, j.resumed, j.backoff, j.at = queued, true, true, r.now+int64(m.backoff(j, r.jitter))
	suspectsJob := named && (losses > 1 || r.now-m.singleAt < 2*m.window())
	beforeLastAttempt := losses > 1 && suspects > 0 && j.deliveries+1 == limit
	if suspectsJob || beforeLastAttempt {
		m.offerTrial(j, j.at)
	}
	j.losses, j.share = losses, 0
	if named && losses >= 3 {
		j.share = shrunk(l.share, uint32(suspects)+1)
	}
	if spared {
		j.deliveries, j.snoozed = j.deliveries-1, true
	}
	return Retrying
}

func shrunk(share, group uint32) uint32 {
	if share != 0 {
		group = min(group, share)
	}
	return max(group/4, 1)
}

// admits reports whether the shares of a job and of a worker's suspects let them run together.
func (m *model) admits(worker uint64, j *modelJob) bool {
	suspects := uint32(m.companyOf(&modelLease{modelHolder: modelHolder{worker: worker}}).suspects)
	exceeds := func(share uint32) bool { return share != 0 && suspects >= share }
	withinShares := !exceeds(j.share) &&
		!slices.ContainsFunc(m.leases, func(l modelLease) bool { return l.worker == worker && exceeds(l.share) })
	return worker == 0 || j.losses == 0 || withinShares
}

func (m *model) dueTrial(now int64) (first *modelJob) {
	for i := range m.jobs {
		j := &m.jobs[i]
		if j.state == queued && j.at == j.trial.until && j.trial.from <= now && now < j.at &&
			(first == nil || j.trial.from < first.trial.from) {
			first = j
		}
	}
	return first
}

// checkPlacement narrows the result of candidates to what the waiting worker may take. held is set if Peek was right to
// hold a job back.
func (r *trial) checkPlacement(seqs []uint64, want, got Status) (allowed []uint64, status Status, held bool) {
	worker, due := r.workers.waiting[0], r.m.dueTrial(r.now)
	busy := worker != 0 && slices.ContainsFunc(r.m.leases, func(l modelLease) bool { return l.worker == worker })
	onTrial := slices.ContainsFunc(r.m.leases, func(l modelLease) bool {
		return l.worker == worker && l.isolated && r.now < l.trialEnd
	})
	switch {
	case due != nil && !busy && !onTrial && !r.m.indexing && r.BlockingLimit(&due.Job, r.now) == "":
		return []uint64{due.Seq}, Found, false
	case want != Found:
		return seqs, want, false
	case busy && (onTrial || (due != nil && got == Withheld)):
		return nil, Withheld, got == Withheld
	}
	for _, seq := range seqs {
		j := r.m.job(seq)
		if e, _ := r.Scheduler.rows.jobRow(seq); r.m.admits(worker, j) {
			allowed = append(allowed, seq)
		} else if got == Unfinished && e.at > r.now {
			j.at, held = e.at, true
		}
	}
	return allowed, Found, held
}
