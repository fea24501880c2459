package jobs

import (
	"bytes"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// lease is a delivery whose worker has not replied yet.
type lease struct {
	entry // as it was in the lane, with this delivery counted

	consumerSeq uint64
	start, end  int64
	skipped     int64  // by how much the clock has jumped since start
	gone        bool   // the job has left the stream
	cancelled   bool   // see Cancel
	replaced    bool   // see Replace
	worker      any    // see SetWorker
	graces      uint64 // the outages that have prolonged it since it was last renewed
	heard       int64  // when it was made, renewed or prolonged; 0 if that was before Load

	holder   *holder
	company  company // when it was made or last renewed
	isolated bool    // it began as a trial
	renewed  bool
	loaded   bool  // it was made before Load
	probes   uint8 // see lostByElection

	index        int
	older, newer *lease
}

func (l *lease) before(other *lease) bool {
	return l.end < other.end || l.end == other.end && l.consumerSeq < other.consumerSeq
}

func (l *lease) setIndex(i int) { l.index = i }

// These flags follow the flag of a job that is gone and two bits of graces in a lease row.
const (
	flagCancelled = 8
	flagReplaced  = 16
	flagHolder    = 32
	flagRenewed   = 64
	flagIsolated  = 128
)

func (s *Scheduler) putLease(l *lease) {
	flags := bit(l.gone, 1) | bit(l.cancelled, flagCancelled) | bit(l.replaced, flagReplaced)
	if l.graces > 0 && s.owner.Level6() {
		flags |= l.graces << 1
	}
	if l.holder.named() {
		flags |= flagHolder | bit(l.renewed, flagRenewed) | bit(l.isolated, flagIsolated)
	}
	value := l.append(appendUints(s.valueBuf[:0], flags, uint64(l.start), uint64(l.end-l.start)))
	if l.holder.named() {
		value = appendUints(value, l.holder.id, l.company.jobs, l.company.suspects)
		// Most leases are short first attempts. They leave out the name, unless a dead letter may need it.
		if l.renewed || l.deliveries > 1 || l.company.jobs == 0 || s.maxAttempts(l.limits) == 1 {
			value = append(value, l.holder.name...)
		}
	}
	s.rows.Put(s.numberKey(kindLease, l.consumerSeq), value)
	s.dirty = true
}

func (d *decoder) lease(consumerSeq uint64, r *roster) *lease {
	flags := d.upTo(2*flagIsolated - 1)
	l := &lease{consumerSeq: consumerSeq, gone: flags&1 != 0, graces: flags >> 1 & maxGraces, start: d.time()}
	l.end, l.cancelled, l.replaced = l.start+d.time(), flags&flagCancelled != 0, flags&flagReplaced != 0
	l.entry = d.entry()
	l.loaded, l.renewed, l.isolated = true, flags&flagRenewed != 0, flags&flagIsolated != 0
	if flags&flagHolder == 0 {
		l.holder = r.holderOf(0, "")
		return l
	}
	worker := d.number()
	l.company = company{d.number(), d.number()}
	l.holder, d.rest = r.holderOf(worker, string(d.rest)), nil
	return l
}

// track adds a lease to memory. Leases come in the order of their consumer sequences.
func (s *Scheduler) track(l *lease) *tenant {
	s.leases[l.seq] = l
	if l.key != (Name{}) {
		s.heldKeys[l.key] = l
	}
	s.expiries.add(l)
	s.roster.add(l)
	if l.older = s.newest; l.older == nil {
		s.oldest = l
	} else {
		l.older.newer = l
	}
	s.newest = l
	return s.countLease(s.lane(l.lane))
}

// endLease deletes a lease. If its job is gone, it also releases the key.
func (s *Scheduler) endLease(l *lease) {
	s.rows.Delete(s.numberKey(kindLease, l.consumerSeq))
	s.dirty, s.ended = true, append(s.ended, l.consumerSeq)
	delete(s.leases, l.seq)
	if l.key != (Name{}) {
		delete(s.heldKeys, l.key)
	}
	s.expiries.remove(l.index)
	s.roster.remove(l)
	if l.older == nil {
		s.oldest = l.newer
	} else {
		l.older.newer = l.newer
	}
	if l.newer == nil {
		s.newest = l.older
	} else {
		l.newer.older = l.older
	}
	s.uncountLease(s.lane(l.lane))
	if l.gone {
		s.releaseKey(&l.entry)
		s.reportStopped(l)
	}
}

func (s *Scheduler) reportStopped(l *lease) {
	if s.stopped != nil {
		s.stopped(l.seq)
	}
}

// ReportOrphans calls Env.Stopped for each lease whose job has left the stream. It precedes the deletion of the consumer.
func (s *Scheduler) ReportOrphans() {
	for l := s.oldest; l != nil; l = l.newer {
		if l.gone {
			s.reportStopped(l)
		}
	}
}

// orphan records that the job of a lease has left the stream.
func (s *Scheduler) orphan(l *lease) {
	if !l.gone {
		l.gone = true
		s.uncountRedelivered(&l.entry)
		s.putLease(l)
	}
}

// leaseOf advances the clock and returns the lease of a delivery, or nil if it has ended.
func (s *Scheduler) leaseOf(seq, consumerSeq uint64, now int64) *lease {
	s.advance(now)
	if l := s.leases[seq]; l != nil && l.consumerSeq == consumerSeq {
		return l
	}
	return nil
}

// Outcome is the effect of a worker's reply.
type Outcome uint8

// The outcomes.
const (
	// Unknown is the outcome of an ack for a job that is not stored, or that this consumer never delivered. The owner
	// replies only in the first case.
	Unknown Outcome = iota
	// LeaseLost means that the delivery does not hold the lease. Nothing changed.
	LeaseLost
	// Finished means that the owner must remove the job from the stream, in the same envelope.
	Finished
	// Gone means that the job had left the stream already, or is among the Replaced. If the delivery held the lease,
	// that has ended.
	Gone
	// Retrying means that the job will be delivered again.
	Retrying
	// Died means that the job is dead.
	Died
)

// Result describes the effect of a worker's reply.
type Result struct {
	Outcome Outcome
	// Deliveries is how often the job was delivered.
	Deliveries uint64
	// Elapsed is the age of the lease that ended, if one did.
	Elapsed time.Duration
	// Late is set if an ack has finished a job after the lease of its delivery had ended.
	Late bool
}

func (s *Scheduler) result(l *lease, outcome Outcome) Result {
	return Result{Outcome: outcome, Deliveries: l.deliveries, Elapsed: time.Duration(s.clock - l.start)}
}

// Ack finishes a job. The ack of any delivery counts, but only that of the current one ends the lease.
func (s *Scheduler) Ack(seq, consumerSeq uint64, now int64) Result {
	if l := s.leaseOf(seq, consumerSeq, now); l != nil {
		return s.finish(l)
	}
	r := Result{Outcome: Finished, Late: true}
	if l := s.leases[seq]; l != nil {
		if r.Deliveries = l.deliveries; l.gone {
			r.Outcome, r.Late = Gone, false
			return r
		}
		s.orphan(l)
	} else {
		e, ok := s.jobRow(seq)
		if !ok || e.deliveries == 0 && !e.snoozed {
			return Result{Outcome: Unknown}
		}
		r.Deliveries = e.deliveries
		s.discard(&e)
	}
	s.finished, s.ackTime = seq, s.clock
	return r
}

func (s *Scheduler) finish(l *lease) Result {
	outcome := Gone
	if !l.gone {
		outcome, l.gone, s.finished = Finished, true, l.seq
		s.uncountRedelivered(&l.entry)
	}
	s.ackTime = s.clock
	l.holder.noteContact(s.clock)
	s.endLease(l)
	return s.result(l, outcome)
}

// Backoff is the delay of a plain nak. The job then waits for a random time that grows with its deliveries.
const Backoff time.Duration = -1

// Nak ends a lease in failure. The job is retried after the delay, or dies if it has reached max_deliver.
func (s *Scheduler) Nak(seq, consumerSeq uint64, delay time.Duration, now int64) Result {
	l := s.leaseOf(seq, consumerSeq, now)
	if l == nil {
		return Result{Outcome: LeaseLost}
	}
	if l.deadline() <= s.clock {
		return s.fail(l, ReasonTimeout, "", delay)
	}
	return s.fail(l, ReasonNak, "", delay)
}

func (s *Scheduler) fail(l *lease, reason Reason, detail string, delay time.Duration) Result {
	if !s.endAttempt(l) {
		return s.result(l, Gone)
	}
	l.suspicion, l.backoff = suspicion{}, delay == Backoff
	switch limit := s.maxAttempts(l.limits); {
	case limit > 0 && l.deliveries >= uint64(limit):
		s.kill(l.entry, reason, detail)
		return s.result(l, Died)
	case l.backoff:
		delay = s.backoff(&l.entry)
	}
	s.resumeAfter(l.entry, int64(max(delay, 0)))
	s.offerKey(l.key)
	return s.result(l, Retrying)
}

// backoff returns a random time from d/2 to d, where d doubles with each delivery up to RetryMax.
func (s *Scheduler) backoff(e *entry) time.Duration {
	base, d := s.retryRange(e.limits)
	if doublings := max(e.deliveries, 1) - 1; base <= d>>doublings {
		d = base << doublings
	}
	return d - time.Duration(s.random(int64(d/2)+1))
}

// Term ends a lease and gives up on its job, which dies if Config.DeadLetter is set and is finished otherwise.
func (s *Scheduler) Term(seq, consumerSeq uint64, detail string, now int64) Result {
	l := s.leaseOf(seq, consumerSeq, now)
	switch {
	case l == nil:
		return Result{Outcome: LeaseLost}
	case l.gone || !s.cfg.DeadLetter && !l.replaced:
		return s.finish(l)
	case !s.endAttempt(l):
		return s.result(l, Gone)
	}
	s.kill(l.entry, ReasonTerm, detail)
	return s.result(l, Died)
}

// Extend makes a lease end after d. If d is 0 it restarts ack_wait, unless that would shorten the lease. latestEnd
// bounds both. It returns false if the delivery does not hold the lease.
func (s *Scheduler) Extend(seq, consumerSeq uint64, d time.Duration, now int64) bool {
	l := s.leaseOf(seq, consumerSeq, now)
	if l == nil {
		return false
	}
	end := jsapi.After(s.clock, int64(d))
	if d == 0 {
		end = max(l.end, jsapi.After(s.clock, int64(s.cfg.AckWait)))
	}
	end = min(end, s.latestEnd(l))
	if l.holder.noteContact(s.clock); s.clock-l.start > s.roster.window {
		l.holder.process.longJobAt = s.clock
	}
	if l.heard = s.clock; end != l.end || l.graces > 0 || !l.renewed {
		l.end, l.graces, l.renewed, l.company = end, 0, true, l.currentCompany()
		s.expiries.fix(l.index)
		s.putLease(l)
	}
	return true
}

// ParseExtension returns the argument of Extend for the text that follows "+WPI". It returns false unless that is
// empty or a duration from 1s to 24h.
func ParseExtension(arg []byte) (time.Duration, bool) {
	if arg = bytes.TrimSpace(arg); len(arg) == 0 {
		return 0, true
	}
	d, err := jsapi.ParseDuration(string(arg))
	return d, err == nil && d >= time.Second && d <= 24*time.Hour
}
