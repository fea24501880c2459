package jobqueue

import (
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/internal/feature"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/jobs"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

const (
	// repairPoll is how often a repair that waits checks whether it may continue.
	repairPoll = 250 * time.Millisecond
	// repairPause is the least time between two rebuilds of one index, so that a recurring fault causes little work.
	repairPause = int64(10 * time.Second)
)

// indexRepair reports that the index of a consumer is inconsistent, and has it rebuilt; see jobs.Rebuild.
//
// Replicas copy an index without reading it, so another leader would find the same fault. A corrupt disk is different: the
// store fails the read, which ends the term before anything is planned from it.
type indexRepair struct {
	j       *jobConsumer
	cause   error // set from the report of a fault until its rebuild ends
	pending bool  // a repairOp waits
	ended   int64 // when the last rebuild of this term ended, or 0
}

// reportSchedulerError is reportFault for an error of the scheduler, whose changes may then be committed only together with
// the start of a rebuild. If the cluster cannot rebuild indexes yet, the term ends instead.
func (r *indexRepair) fail(cause error) {
	j := r.j
	if !r.allowed() {
		j.q.g.Planner.Fatal(fmt.Errorf("consumer %s of job queue %s: %w", j.c.Config().Name, j.q.st.Row.Name, cause))
	}
	r.report(cause)
}

// reportFault logs the fault and schedules a rebuild. It changes no scheduler, so a scheduler's callback may call it.
func (r *indexRepair) report(cause error) {
	g := r.j.q.g
	if g.Planner.Err() != nil {
		return
	}
	if r.cause == nil {
		r.cause = cause
		r.log().Error("a job index is inconsistent; its consumer starts no job while it is rebuilt", zap.Error(cause))
		g.Faults.set(r, r.describe(), false)
	}
	if !r.pending && r.due() {
		r.pending = true
		g.Post(r.submit)
	}
}

func (r *indexRepair) allowed() bool { return r.j.q.g.hasLevel(feature.IndexRepair) }

// due reports whether a rebuild must begin, or begin again.
func (r *indexRepair) due() bool {
	return r.j.sched.Err() != nil || r.cause != nil && !r.j.sched.Rebuild().Active()
}

// submitRebuild submits a repairOp as soon as the queue is loaded and the cluster can rebuild indexes.
func (r *indexRepair) submit() {
	q := r.j.q
	switch {
	case r.j.c.Gone() || q.st.Gone:
		r.pending = false
	case q.loading || !r.allowed():
		q.g.Later(repairPoll, r.submit)
	default:
		q.submitTask(&repairOp{r: r})
	}
}

// afterLoad is called after each Load of the scheduler.
func (r *indexRepair) loaded() {
	r.j.check()
	if r.cause != nil {
		r.report(r.cause)
	} else if r.j.sched.Rebuild().Active() {
		r.report(fmt.Errorf("%w: its rebuild was interrupted", jobs.ErrCorrupt))
	}
}

// beforeFlush keeps a scheduler that has failed, or has miscounted, from storing its changes without a rebuild.
func (r *indexRepair) beforeFlush() {
	r.j.check()
	if err := r.j.sched.Census().Verify(); err != nil {
		r.report(err)
	}
	r.begin()
}

// beginRebuild starts a rebuild in the forming envelope, if one is needed. Its steps wait for repairPause after the last one.
func (r *indexRepair) begin() {
	j := r.j
	if !r.due() || !r.allowed() {
		return
	}
	now := j.q.now()
	notBefore := int64(0)
	if j.sched.Rebuild().Active() {
		notBefore = now + repairPause
	} else if r.ended != 0 {
		notBefore = r.ended + repairPause
	}
	j.sched.Rebuild().Begin(notBefore, now)
	j.written()
	j.release.rescanOthers()
	j.continueIndexing()
}

// finishRebuild is called after the last step of a rebuild.
func (r *indexRepair) finish() {
	j := r.j
	r.cause = nil
	r.ended = j.q.now()
	r.log().Warn("a job index was rebuilt; its consumer starts jobs again")
	j.q.g.Faults.set(r, r.describe(), true)
	j.continueReview()
	j.continueCensus()
	j.q.g.Post(func() { verifyCounts(j.q) })
}

// close is called when the consumer is deleted, or moves to another group.
func (r *indexRepair) close() { r.j.q.g.Faults.remove(r) }

func (r *indexRepair) log() *zap.Logger {
	row := &r.j.q.st.Row
	return r.j.q.g.Log.With(zap.String("account", row.Account), zap.String("stream", row.Name),
		zap.String("consumer", r.j.c.Config().Name))
}

// warning returns the text for the consumer's info, or "".
func (r *indexRepair) warning() string {
	switch {
	case r.cause != nil && !r.allowed():
		return fmt.Sprintf("The %v. It is rebuilt automatically once every node is upgraded.", r.cause)
	case r.cause != nil:
		return fmt.Sprintf("The %v. It is being rebuilt; until then no job starts, and the counts are too low.", r.cause)
	case r.ended != 0 && r.j.q.now()-r.ended < warnFor:
		return "The job index was inconsistent, and has been rebuilt. No action is needed unless this repeats."
	}
	return ""
}

func (r *indexRepair) describe() string {
	row := &r.j.q.st.Row
	name := r.j.c.Config().Name
	return fmt.Sprintf("consumer %q of job queue %q in account %q: %s", name, row.Name, row.Account, r.warning())
}

// repairOp begins a rebuild, unless an envelope with other changes of the scheduler has done so.
type repairOp struct {
	plan.OpBase
	r *indexRepair
}

// Plan implements plan.Op.
func (o *repairOp) Plan(*plan.Planner) uint64 {
	o.r.pending = false
	if o.r.j.live() {
		o.r.begin()
	}
	return o.r.j.q.st.DependsOn()
}

// Done implements plan.Op.
func (o *repairOp) Done(*plan.Planner) {}

// Fail implements plan.Op.
func (o *repairOp) Fail(bool) {}

// verifyCounts compares the counts of a queue's indexes with their rows and with the stream. A wrong sum does not show which
// index is at fault, so the indexes are rebuilt one after the other, each once in a term, starting with the default
// consumer's.
func verifyCounts(q *Queue) {
	if !q.live() {
		return
	}
	if !q.g.Planner.Planning() {
		q.g.Later(repairPoll, func() { verifyCounts(q) })
		return
	}
	var indexed uint64
	var suspect *jobConsumer
	complete := true
	for j := range q.allConsumers {
		if j.c.Gone() {
			continue
		}
		if err := j.sched.Census().VerifyRows(); err != nil {
			j.repair.report(err)
		}
		j.check()
		indexed += j.sched.Census().Jobs()
		complete = complete && !j.Indexing() && j.repair.cause == nil
		if j.repair.ended == 0 && (suspect == nil || j == q.defaultConsumer()) {
			suspect = j
		}
	}
	if !complete || suspect == nil {
		return
	}
	schedules := q.schedules().Count(maxCountedSchedules)
	stored := q.s.State().Messages - min(schedules, q.s.State().Messages)
	// Without a default consumer, jobs may be in no index. With too many schedules to count, stored is too high.
	mustMatch := schedules < maxCountedSchedules && q.defaultConsumer() != nil
	if indexed > stored || indexed < stored && mustMatch {
		suspect.repair.report(fmt.Errorf("%w: the queue has %d jobs, but its consumers count %d",
			jobs.ErrCorrupt, stored, int64(indexed)))
	}
}

// IndexFaults lists the job indexes of a group that are inconsistent, or were rebuilt recently. Any goroutine may use it.
type IndexFaults struct {
	mu     sync.Mutex
	faults map[*indexRepair]indexFault
}

type indexFault struct {
	text    string
	rebuilt bool
	since   time.Time
}

func (f *IndexFaults) set(r *indexRepair, text string, rebuilt bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.faults == nil {
		f.faults = map[*indexRepair]indexFault{}
	}
	f.faults[r] = indexFault{text, rebuilt, time.Now()}
}

func (f *IndexFaults) remove(r *indexRepair) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.faults, r)
}

// Describe returns a text for each index, in no order.
func (f *IndexFaults) Describe() (inconsistent, rebuilt []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, fault := range f.faults {
		if !fault.rebuilt {
			inconsistent = append(inconsistent, fault.text)
		} else if time.Since(fault.since) < time.Duration(warnFor) {
			rebuilt = append(rebuilt, fault.text)
		}
	}
	return inconsistent, rebuilt
}
