package saved

import "time"

const (
	// overdraftRate is the bytes per second by which the jobs of a queue can exceed a quota in the long run.
	overdraftRate = 4 << 10
	// reserveBytes is the size of each reserve.
	reserveBytes = 512 << 10
	// rowOverhead is added to each loan for the keys and timestamps of its rows.
	rowOverhead = 160
)

// A reserve is space above a quota for one kind of write, so that no kind can use up the space of another.
type reserve uint8

const (
	forFirstRuns reserve = iota
	forLaterRuns
	forAwaitedEvents
	forOtherEvents
	reserves
)

// A loan is the bytes that one job has taken from the reserves.
type loan struct {
	bytes    [reserves]int
	firstRun uint64 // the consumer sequence of the run that has used forFirstRuns
}

// overdraft lets the jobs of a queue save state above a full quota, and bounds the excess. Jobs free their space only by
// finishing, so a quota that rejected every save would stay full for ever.
//
// A small write borrows its bytes from a reserve; the borrowed bytes are the job's loan. If a save is too large for its
// reserve, the job needs the permit, which admits all its saves. Only one job has the permit at a time.
// A job returns its loan and the permit when it is done.
//
// A job may instead sleep, die, or wait for a job that the quota blocks, and then returns nothing. The overdraft therefore
// works in rounds. A new round, with full reserves and a free permit, begins once the growth of the current round is repaid:
// by freed space, or by time at overdraftRate. Nothing is stored, so a new leader begins a new round.
//
// For example, job A saves 400 KiB, which is more than half of a reserve, so A gets the permit. Job B can still save 1 KiB
// from the reserve, but job C must wait to save 400 KiB. C gets the permit when A is done, or after about 100 s if A sleeps.
type overdraft struct {
	since  int64  // when the round began, or 0 if there is none
	before uint64 // the saved bytes under the quota at that time

	permitHolder uint64 // the job that has the permit, or 0
	lent         [reserves]int
	loans        map[uint64]loan
}

// renewIfRepaid begins a new round if the current one is repaid. saved is the saved bytes under the quota.
func (o *overdraft) renewIfRepaid(saved uint64, now int64) {
	paid := uint64(max(time.Duration(now-o.since).Seconds(), 0) * overdraftRate)
	if o.since == 0 || saved <= o.before+paid {
		*o = overdraft{since: now, before: saved}
	}
}

// fitsReserve reports whether a write takes at most half of what is left in a reserve. The rest stays for smaller writes.
func (o *overdraft) fitsReserve(from reserve, size int) bool {
	return size+rowOverhead <= (reserveBytes-o.lent[from])/2
}

// tryLoan charges a write to a reserve, and reports whether it fits.
func (o *overdraft) tryLoan(from reserve, seq, run uint64, size int) bool {
	if !o.fitsReserve(from, size) {
		return false
	}
	if o.loans == nil {
		o.loans = make(map[uint64]loan)
	}
	l := o.loans[seq]
	l.bytes[from] += size + rowOverhead
	if from == forFirstRuns {
		l.firstRun = run
	}
	o.loans[seq] = l
	o.lent[from] += size + rowOverhead
	return true
}

// admitSave reports whether a save fits its reserve, or its job has or gets the permit.
func (o *overdraft) admitSave(s *Save) bool {
	from := forFirstRuns
	if s.Started && o.loans[s.Seq].firstRun != s.Run {
		from = forLaterRuns
	}
	if s.Seq == o.permitHolder || o.tryLoan(from, s.Seq, s.Run, s.Size) {
		return true
	}
	if o.permitHolder == 0 {
		o.permitHolder = s.Seq
	}
	return s.Seq == o.permitHolder
}

// returnLoan takes back the loan and the permit of a job whose state is gone.
func (o *overdraft) returnLoan(seq uint64) {
	if o.permitHolder == seq {
		o.permitHolder = 0
	}
	for from, size := range o.loans[seq].bytes {
		o.lent[from] -= size
	}
	delete(o.loans, seq)
}
