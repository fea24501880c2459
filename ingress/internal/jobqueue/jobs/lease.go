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

// leaseTable holds the leases of a consumer, and the sequences and times of its latest delivery and ack. Every lease is in
// memory and has a row.
type leaseTable struct {
	policy *policy
	rows   *rowStore
	roster *roster

	bySeq          map[uint64]*lease // by stream sequence
	byKey          map[Name]*lease   // the leases of the jobs that have a key
	expiries       ranking[*lease]
	oldest, newest *lease // the ends of a linked list, in the order of consumer sequences

	deliveredConsumer, deliveredStream uint64 // the highest sequences delivered
	deliveredTime, ackTime             int64
	// purgedBelow is the first stream sequence after the last purge. A purge rewrites no lease row, so Load needs it to
	// recognize the leases whose jobs are gone.
	purgedBelow uint64

	ended     []uint64         // the consumer sequences of the leases that ended since the last Flush
	finished  uint64           // the last job that the owner was asked to remove
	replaced  []replacedJob    // see Scheduler.Replaced
	onStopped func(seq uint64) // Env.Stopped; may be nil
}

func (lt *leaseTable) putRow(l *lease) {
	flags := bit(l.gone, 1) | bit(l.cancelled, flagCancelled) | bit(l.replaced, flagReplaced)
	if l.graces > 0 && lt.policy.owner.Level6() {
		flags |= l.graces << 1
	}
	if l.holder.named() {
		flags |= flagHolder | bit(l.renewed, flagRenewed) | bit(l.isolated, flagIsolated)
	}
	value := l.append(appendUints(lt.rows.valueBuf[:0], flags, uint64(l.start), uint64(l.end-l.start)))
	if l.holder.named() {
		value = appendUints(value, l.holder.id, l.company.jobs, l.company.suspects)
		// Most leases are short first attempts. They leave out the name, unless a dead letter may need it.
		if l.renewed || l.deliveries > 1 || l.company.jobs == 0 || lt.policy.maxAttempts(l.limits) == 1 {
			value = append(value, l.holder.name...)
		}
	}
	lt.rows.put(lt.rows.numberKey(kindLease, l.consumerSeq), value)
	lt.rows.dirty = true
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

// add adds a lease to memory. Leases come in the order of their consumer sequences.
func (lt *leaseTable) add(l *lease) {
	lt.bySeq[l.seq] = l
	if l.key != (Name{}) {
		lt.byKey[l.key] = l
	}
	lt.expiries.add(l)
	lt.roster.add(l)
	if l.older = lt.newest; l.older == nil {
		lt.oldest = l
	} else {
		l.older.newer = l
	}
	lt.newest = l
}

// remove deletes a lease from memory, and deletes its row.
func (lt *leaseTable) remove(l *lease) {
	lt.rows.delete(lt.rows.numberKey(kindLease, l.consumerSeq))
	lt.rows.dirty, lt.ended = true, append(lt.ended, l.consumerSeq)
	delete(lt.bySeq, l.seq)
	if l.key != (Name{}) {
		delete(lt.byKey, l.key)
	}
	lt.expiries.remove(l.index)
	lt.roster.remove(l)
	if l.older == nil {
		lt.oldest = l.newer
	} else {
		l.older.newer = l.newer
	}
	if l.newer == nil {
		lt.newest = l.older
	} else {
		l.newer.older = l.older
	}
}

// endLease deletes a lease. If its job is gone, it also releases the key.
func (s *Scheduler) endLease(l *lease) {
	s.leases.remove(l)
	s.lanes.uncountLease(l.lane)
	if l.gone {
		s.index.releaseKey(&l.entry)
		s.leases.reportStopped(l)
	}
}

func (lt *leaseTable) reportStopped(l *lease) {
	if lt.onStopped != nil {
		lt.onStopped(l.seq)
	}
}

// ReportOrphans calls Env.Stopped for each lease whose job has left the stream. It precedes the deletion of the consumer.
func (s *Scheduler) ReportOrphans() {
	for l := s.leases.oldest; l != nil; l = l.newer {
		if l.gone {
			s.leases.reportStopped(l)
		}
	}
}

// orphanLease records that the job of a lease has left the stream.
func (ix *jobIndex) orphanLease(l *lease) {
	if !l.gone {
		l.gone = true
		ix.uncountRedelivered(&l.entry)
		ix.leases.putRow(l)
	}
}

// leaseOf advances the clock and returns the lease of a delivery, or nil if it has ended.
func (s *Scheduler) leaseOf(seq, consumerSeq uint64, now int64) *lease {
	s.index.advanceClock(now)
	if l := s.leases.bySeq[seq]; l != nil && l.consumerSeq == consumerSeq {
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

func (lt *leaseTable) resultOf(l *lease, outcome Outcome) Result {
	return Result{Outcome: outcome, Deliveries: l.deliveries, Elapsed: time.Duration(lt.policy.clock - l.start)}
}

// Ack finishes a job. The ack of any delivery counts, but only that of the current one ends the lease.
func (s *Scheduler) Ack(seq, consumerSeq uint64, now int64) Result {
	if l := s.leaseOf(seq, consumerSeq, now); l != nil {
		return s.finishLease(l)
	}
	r := Result{Outcome: Finished, Late: true}
	if l := s.leases.bySeq[seq]; l != nil {
		if r.Deliveries = l.deliveries; l.gone {
			r.Outcome, r.Late = Gone, false
			return r
		}
		s.index.orphanLease(l)
	} else {
		e, ok := s.rows.jobRow(seq)
		if !ok || e.deliveries == 0 && !e.snoozed {
			return Result{Outcome: Unknown}
		}
		r.Deliveries = e.deliveries
		s.index.discardEntry(&e)
	}
	s.leases.finished, s.leases.ackTime = seq, s.policy.clock
	return r
}

func (s *Scheduler) finishLease(l *lease) Result {
	outcome := Gone
	if !l.gone {
		outcome, l.gone, s.leases.finished = Finished, true, l.seq
		s.index.uncountRedelivered(&l.entry)
	}
	s.leases.ackTime = s.policy.clock
	l.holder.noteContact(s.policy.clock)
	s.endLease(l)
	return s.leases.resultOf(l, outcome)
}

// Backoff is the delay of a plain nak. The job then waits for a random time that grows with its deliveries.
const Backoff time.Duration = -1

// Nak ends a lease in failure. The job is retried after the delay, or dies if it has reached max_deliver.
func (s *Scheduler) Nak(seq, consumerSeq uint64, delay time.Duration, now int64) Result {
	l := s.leaseOf(seq, consumerSeq, now)
	if l == nil {
		return Result{Outcome: LeaseLost}
	}
	if l.deadline() <= s.policy.clock {
		return s.failAttempt(l, ReasonTimeout, "", delay)
	}
	return s.failAttempt(l, ReasonNak, "", delay)
}

func (s *Scheduler) failAttempt(l *lease, reason Reason, detail string, delay time.Duration) Result {
	if !s.endAttempt(l) {
		return s.leases.resultOf(l, Gone)
	}
	l.suspicion, l.backoff = suspicion{}, delay == Backoff
	switch limit := s.policy.maxAttempts(l.limits); {
	case limit > 0 && l.deliveries >= uint64(limit):
		s.index.killJob(l.entry, reason, detail)
		return s.leases.resultOf(l, Died)
	case l.backoff:
		delay = s.policy.randomBackoff(&l.entry)
	}
	s.index.resumeAfter(l.entry, int64(max(delay, 0)))
	s.index.offerKey(l.key)
	return s.leases.resultOf(l, Retrying)
}

// randomBackoff returns a random time from d/2 to d, where d doubles with each delivery up to RetryMax.
func (p *policy) randomBackoff(e *entry) time.Duration {
	base, d := p.retryRange(e.limits)
	if doublings := max(e.deliveries, 1) - 1; base <= d>>doublings {
		d = base << doublings
	}
	return d - time.Duration(p.random(int64(d/2)+1))
}

// Term ends a lease and gives up on its job, which dies if Config.DeadLetter is set and is finished otherwise.
func (s *Scheduler) Term(seq, consumerSeq uint64, detail string, now int64) Result {
	l := s.leaseOf(seq, consumerSeq, now)
	switch {
	case l == nil:
		return Result{Outcome: LeaseLost}
	case l.gone || !s.policy.cfg.DeadLetter && !l.replaced:
		return s.finishLease(l)
	case !s.endAttempt(l):
		return s.leases.resultOf(l, Gone)
	}
	s.index.killJob(l.entry, ReasonTerm, detail)
	return s.leases.resultOf(l, Died)
}

// Extend makes a lease end after d. If d is 0 it restarts ack_wait, unless that would shorten the lease. latestEnd
// bounds both. It returns false if the delivery does not hold the lease.
func (s *Scheduler) Extend(seq, consumerSeq uint64, d time.Duration, now int64) bool {
	l := s.leaseOf(seq, consumerSeq, now)
	if l == nil {
		return false
	}
	end := jsapi.After(s.policy.clock, int64(d))
	if d == 0 {
		end = max(l.end, jsapi.After(s.policy.clock, int64(s.policy.cfg.AckWait)))
	}
	end = min(end, s.policy.latestEnd(l))
	if l.holder.noteContact(s.policy.clock); s.policy.clock-l.start > s.roster.window {
		l.holder.process.longJobAt = s.policy.clock
	}
	if l.heard = s.policy.clock; end != l.end || l.graces > 0 || !l.renewed {
		l.end, l.graces, l.renewed, l.company = end, 0, true, l.currentCompany()
		s.leases.expiries.fix(l.index)
		s.leases.putRow(l)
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
