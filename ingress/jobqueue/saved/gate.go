package saved

import (
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// retryWithin is how soon a worker repeats a rejected save.
	retryWithin = 2 * time.Second
	// A new job is postponed by at least postponeBy. The postponed jobs of a queue are due postponeGap apart, which keeps
	// their order, and bounds the work for a large backlog.
	postponeBy, postponeGap = time.Second, time.Millisecond
	// waitLasts is how long after a rejected save its job counts as waiting. It allows for a slow upload.
	waitLasts = 5 * retryWithin
	// maxTasks bounds Gate.largestSave.
	maxTasks = 1024
)

// A Save is a worker's request to add to the state of its job.
type Save struct {
	Seq, Run uint64 // Run is the consumer sequence
	Task     string
	Size     int
	// Started is set if the job has a journal or a checkpoint already.
	Started bool
}

// Gate decides which writes to the saved state of a queue a full quota admits, and which new jobs it holds back.
type Gate struct {
	counter     *Counter
	overdraft   overdraft
	largestSave map[string]int // by task
	rejectedAt  int64          // when a save was last rejected
	lastDue     int64          // of the last postponed job

	// For job info.
	waiting   map[uint64]int64 // by job: when its save was last rejected
	prunedAt  int64            // when waiting was last pruned
	fullQuota string           // names the quota that last rejected a write
}

// NewGate returns the Gate for the queue of a Counter.
func NewGate(c *Counter) *Gate {
	return &Gate{counter: c, largestSave: make(map[string]int), waiting: make(map[uint64]int64)}
}

// On reports whether a byte limit is set. Otherwise everything is admitted.
func (g *Gate) On() bool { return g.counter.stream.Target.Quota.On() }

// checkQuota returns the quota's error if a job needs the overdraft for size more bytes. It also resets an overdraft that is
// no longer needed, or is repaid.
func (g *Gate) checkQuota(seq uint64, size int) *jsapi.Error {
	c := g.counter
	if !g.On() || seq <= c.exemptUpTo {
		return nil
	}
	all, err := c.stream.Target.Quota.CheckSaved(c.stream.Config(), c.stream.Plan().State().Bytes, c.total, uint64(size))
	if err == nil {
		g.overdraft = overdraft{}
	} else {
		g.overdraft.renewIfRepaid(all, g.now())
		g.fullQuota, _, _ = strings.Cut(err.Description, ":") // without the advice for the writer
	}
	return err
}

func (g *Gate) now() int64 { return g.counter.stream.Group.Clock.Now() }

// Fits reports whether a job can save size more bytes without the overdraft.
func (g *Gate) Fits(seq uint64, size int) bool { return g.checkQuota(seq, size) == nil }

// AdmitSave returns an error that names the quota if a job must wait before it saves.
func (g *Gate) AdmitSave(s *Save) *jsapi.Error {
	if len(g.largestSave) == maxTasks && g.largestSave[s.Task] == 0 {
		clear(g.largestSave)
	}
	g.largestSave[s.Task] = max(g.largestSave[s.Task], s.Size)
	err := g.checkQuota(s.Seq, s.Size)
	if err == nil || g.overdraft.admitSave(s) {
		delete(g.waiting, s.Seq)
		return nil
	}
	g.rejectedAt = g.now()
	g.noteWaiting(s.Seq)
	return err
}

// AdmitEvent returns an error that names the quota if a job cannot receive a signal or message now. awaited reports
// whether the job is suspended until it comes. An event never gets the overdraft's permit, which would let a sender fill a
// mailbox.
func (g *Gate) AdmitEvent(seq uint64, size int, awaited func() bool) *jsapi.Error {
	err := g.checkQuota(seq, size)
	if err == nil ||
		(awaited() && g.overdraft.tryLoan(forAwaitedEvents, seq, 0, size)) ||
		g.overdraft.tryLoan(forOtherEvents, seq, 0, size) {
		return nil
	}
	return err
}

// Release is called when a job has ended and has left no state behind.
func (g *Gate) Release(seq uint64) { g.overdraft.returnLoan(seq) }

// Postpone returns when to try again to start a job that has saved nothing, or 0 if it can start now. It holds back a job
// whose save would probably be rejected, because that job would occupy a worker's slot that other jobs need to finish. The
// job that has the overdraft's permit can always finish, so at least its slot becomes free.
func (g *Gate) Postpone(seq uint64, task string) (due int64) {
	size := g.largestSave[task]
	if size == 0 || g.checkQuota(seq, size) == nil || g.overdraft.fitsReserve(forFirstRuns, size) {
		return 0
	}
	now := g.now()
	if g.overdraft.permitHolder == 0 && now-g.rejectedAt > int64(retryWithin) { // the job can get the permit
		return 0
	}
	g.lastDue = max(now+int64(postponeBy), g.lastDue+int64(postponeGap))
	return g.lastDue
}
