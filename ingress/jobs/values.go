package jobs

import (
	"encoding/binary"
	"time"
)

// The owner may put tasks under a limit, which a label splits into values. Each value has one allowance for all tenants: a
// cap on its leases, a rate, a hold and a pause. This file has the API for that. line.go and gate.go explain how jobs wait.

// LimitID identifies a limit together with its label. It is the start of the Name of each of its values.
type LimitID uint64

// LimitIDLen is the number of bytes that a LimitID has in the Name of a value.
const LimitIDLen = 6

const limitIDShift = 8 * (8 - LimitIDLen)

// NewLimitID returns the ID of the limit with this name and label.
func NewLimitID(name, by string) LimitID { return LimitOf(hashName(Name{}, name, []byte(by))) }

// LimitOf returns the limit of a value.
func LimitOf(value Name) LimitID { return LimitID(binary.BigEndian.Uint64(value[:]) >> limitIDShift) }

// Floor returns a Name that is below the values of this limit, and above those of any lower limit.
func (id LimitID) Floor() (floor Name) {
	binary.BigEndian.PutUint64(floor[:], uint64(id)<<limitIDShift)
	return floor
}

// Value returns the Job.Value for the text of the limit's label, which may be empty.
func (id LimitID) Value(text string) Name {
	value := id.Floor()
	hash := hashName(value, text, nil)
	copy(value[LimitIDLen:], hash[:])
	return value
}

// Values supplies the allowances of the values. After a change, the owner calls Scheduler.ValueChanged or
// Scheduler.LimitsChanged.
type Values interface {
	// Any reports whether the queue has a limit.
	Any() bool
	// Allowance has no limit in a field below 1, and no Weight. It is zero if the value's limit no longer exists.
	Allowance(value Name) TenantLimits
	// RunningElsewhere counts the leases of a value in the queue's other consumers.
	RunningElsewhere(value Name) int
	// Released is called when a lease of a value has ended. The owner calls ValueReleased on the other consumers.
	Released(value Name)
}

func (p *policy) anyValues() bool { return p.values != nil && p.values.Any() }

func (p *policy) allowanceOf(value Name) TenantLimits {
	if p.values == nil {
		return TenantLimits{}
	}
	return p.values.Allowance(value)
}

func (p *policy) valueRate(value Name) rate {
	allowance := p.allowanceOf(value)
	return rateOf(allowance.RateCount, allowance.RatePeriod, allowance.Burst)
}

// Admit is called after Peek, and reports whether the limit of the job allows Take. Otherwise the owner calls Peek again.
func (s *Scheduler) Admit(job *Job) bool {
	if job.Value == (Name{}) {
		return true
	}
	e, ok := s.index.peekedEntry(job)
	if !ok {
		return true // Take does nothing
	}
	switch g, blocked := s.gates.open(job.Value), s.gates.blocks(job.Value); {
	case !e.inLine && !blocked && !g.hasRow: // it need not wait, and passes no job that does
		return true
	case !e.inLine || e.value != job.Value: // it has stayed out of its line, or was indexed under other settings
		s.roster.takeTrialOffer(&e, s.policy.clock)
		s.index.changeLine(&e, job.Value)
		s.lanes.passTurn(s.lanes.open(e.lane)) // so that a large backlog does not hold up the other tenants
	case blocked:
		s.lanes.sendToGate(s.rows.openLine(lineOf(&e)), g)
	case g.waiters.firstDue() < rankOf(e.lane): // a line with a higher priority goes first
		s.gates.store(g, s.lanes.wakeLine(g))
	default:
		return true
	}
	return false
}

// changeLine gives a job in a lane another value. The job keeps its time.
func (ix *jobIndex) changeLine(e *entry, value Name) {
	ix.lanes.removeEntry(e)
	e.value = value
	ix.enqueue(e)
}

// resumeKeyOwner resumes a job that has waited for its key. Its task may have left its limit meanwhile.
func (ix *jobIndex) resumeKeyOwner(e entry) {
	if e.value != (Name{}) {
		e.value = ix.readJob(e.seq).Value
	}
	ix.resume(e, e.at)
}

// releaseValue frees the slot of a lease that has ended.
func (s *Scheduler) releaseValue(value Name) {
	s.gates.countLease(value, -1)
	s.gates.update(value)
	if s.policy.values != nil {
		s.policy.values.Released(value)
	}
}

// ValueChanged applies a change of one value's allowance.
func (s *Scheduler) ValueChanged(value Name, now int64) {
	s.index.advanceClock(now)
	s.gates.paces.convert(value, s.gates.isBusy(value))
	s.gates.update(value)
}

// ValueReleased is called when a lease of a value has ended in another consumer. It reports whether jobs of that limit wait.
func (s *Scheduler) ValueReleased(value Name, now int64) bool {
	if s.gates.waiting[LimitOf(value)] == 0 {
		return false
	}
	s.index.advanceClock(now)
	s.gates.update(value)
	return true
}

// LimitsChanged applies a change that affects many values. ProcessDue then revises the gates and the paces. The Census can
// be incomplete afterwards.
func (s *Scheduler) LimitsChanged(now int64) {
	s.index.advanceClock(now)
	if s.lanes.census.turns == nil {
		s.lanes.restartCensusTurns()
	}
	s.gates.paces.convertAll()
	s.gates.reviseAll()
}

// ValuesReassigned is LimitsChanged for a change of Job.Value. Running jobs count under their new values at once. A review
// moves the jobs that are in lines, and Admit the others.
func (s *Scheduler) ValuesReassigned(now int64) {
	for l := s.leases.oldest; l != nil; l = l.newer {
		if l.gone {
			continue
		}
		if value := s.index.readJob(l.seq).Value; value != l.value {
			s.gates.countLease(l.value, -1)
			s.gates.countLease(value, 1)
			l.value = value
			s.leases.putRow(l)
		}
	}
	if s.gates.jobs > 0 {
		s.review.start()
	}
	s.LimitsChanged(now)
}

// HoldValue is HoldTenant for the jobs of one value.
func (s *Scheduler) HoldValue(value Name, text string, length time.Duration, now int64) {
	s.index.advanceClock(now)
	s.gates.holds.hold(value, text, length, s.gates.update)
	s.gates.update(value)
}

// LiftValueHold ends the hold of a value.
func (s *Scheduler) LiftValueHold(value Name, now int64) {
	s.index.advanceClock(now)
	s.gates.holds.lift(value, s.gates.update)
}

// LiftLimitHolds ends the holds of a limit's values. Their gates wake in the next calls of ProcessDue.
func (s *Scheduler) LiftLimitHolds(limit LimitID) {
	if s.gates.holds.removeRange(limit.Floor(), (limit + 1).Floor()) {
		s.gates.reviseAll()
	}
}

// ValueLeases counts the leases of a value.
func (s *Scheduler) ValueLeases(value Name) int { return s.gates.running[value] }
