package jobqueue

import (
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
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
	consumer  *jobConsumer
	cause     error // set from the report of a fault until its rebuild ends
	pending   bool  // a repairOp waits
	rebuiltAt int64 // when the last rebuild of this term ended, or 0
}

// reportFault logs the fault and schedules a rebuild. It changes no scheduler, so a scheduler's callback may call it.
func (r *indexRepair) reportFault(cause error) {
	g := r.consumer.queue.group
	if g.Planner.Err() != nil {
		return
	}
	if r.cause == nil {
		r.cause = cause
		r.consumerLog().Error("a job index is inconsistent; its consumer starts no job while it is rebuilt",
			zap.Error(cause))
		g.Faults.set(r, r.describeFault(), false)
	}
	if !r.pending && r.needsRebuild() {
		r.pending = true
		g.Post(r.submitRebuild)
	}
}

// ReportFault has the index of a consumer rebuilt. Tests use it to rebuild a healthy index.
func (q *Queue) ReportFault(consumerName string, cause error) {
	for j := range q.allConsumers {
		if j.handle.Config().Name == consumerName {
			j.repair.reportFault(cause)
		}
	}
}

// needsRebuild reports whether a rebuild must begin, or begin again.
func (r *indexRepair) needsRebuild() bool {
	awaitsRebuild := r.cause != nil && !r.consumer.scheduler.Rebuild().Active()
	return r.consumer.scheduler.Err() != nil || awaitsRebuild
}

// submitRebuild submits a repairOp as soon as the queue is loaded and the cluster can rebuild indexes.
func (r *indexRepair) submitRebuild() {
	q := r.consumer.queue
	switch {
	case r.consumer.handle.Gone() || q.stream.Gone:
		r.pending = false
	case q.loading:
		q.group.Later(repairPoll, r.submitRebuild)
	default:
		q.submitBackgroundOp(&repairOp{repair: r})
	}
}

// afterLoad is called after each Load of the scheduler.
func (r *indexRepair) afterLoad() {
	r.consumer.repairIfInconsistent()
	if r.cause != nil {
		r.reportFault(r.cause)
	} else if r.consumer.scheduler.Rebuild().Active() {
		r.reportFault(fmt.Errorf("%w: its rebuild was interrupted", jobs.ErrCorrupt))
	}
}

// beforeFlush keeps a scheduler that has failed, or has miscounted, from storing its changes without a rebuild.
func (r *indexRepair) beforeFlush() {
	r.consumer.repairIfInconsistent()
	if err := r.consumer.scheduler.Census().Verify(); err != nil {
		r.reportFault(err)
	}
	r.beginRebuild()
}

// beginRebuild starts a rebuild in the open envelope, if one is needed. Its steps wait for repairPause after the last
// one.
func (r *indexRepair) beginRebuild() {
	j := r.consumer
	if !r.needsRebuild() {
		return
	}
	now := j.queue.now()
	notBefore := int64(0)
	if j.scheduler.Rebuild().Active() {
		notBefore = now + repairPause
	} else if r.rebuiltAt != 0 {
		notBefore = r.rebuiltAt + repairPause
	}
	j.scheduler.Rebuild().Begin(notBefore, now)
	j.recordChanges()
	j.handover.rescanOthers()
	j.continueIndexing()
}

// finishRebuild is called after the last step of a rebuild.
func (r *indexRepair) finishRebuild() {
	j := r.consumer
	r.cause = nil
	r.rebuiltAt = j.queue.now()
	r.consumerLog().Warn("a job index was rebuilt; its consumer starts jobs again")
	j.queue.group.Faults.set(r, r.describeFault(), true)
	j.continueReview()
	j.continueCensus()
	j.queue.group.Post(func() { verifyCounts(j.queue) })
}

// close is called when the consumer is deleted, or moves to another group.
func (r *indexRepair) close() { r.consumer.queue.group.Faults.remove(r) }

func (r *indexRepair) consumerLog() *zap.Logger {
	row := &r.consumer.queue.stream.Row
	return r.consumer.queue.group.Log.With(zap.String("account", row.Account), zap.String("stream", row.Name),
		zap.String("consumer", r.consumer.handle.Config().Name))
}

// warningText returns the text for the consumer's info, or "".
func (r *indexRepair) warningText() string {
	switch {
	case r.cause != nil:
		return fmt.Sprintf("The %v. It is being rebuilt; until then no job starts, and the counts are too low.", r.cause)
	case r.rebuiltAt != 0 && r.consumer.queue.now()-r.rebuiltAt < warningLifetime:
		return "The job index was inconsistent, and has been rebuilt. No action is needed unless this repeats."
	}
	return ""
}

func (r *indexRepair) describeFault() string {
	row := &r.consumer.queue.stream.Row
	name := r.consumer.handle.Config().Name
	return fmt.Sprintf("consumer %q of job queue %q in account %q: %s", name, row.Name, row.Account, r.warningText())
}

// repairOp begins a rebuild, unless an envelope with other changes of the scheduler has done so.
type repairOp struct {
	plan.OpBase
	repair *indexRepair
}

// Plan implements plan.Op.
func (o *repairOp) Plan(*plan.Planner) uint64 {
	o.repair.pending = false
	if o.repair.consumer.canChange() {
		o.repair.beginRebuild()
	}
	return o.repair.consumer.queue.stream.DependsOn()
}

// Done implements plan.Op.
func (o *repairOp) Done(*plan.Planner) {}

// Fail implements plan.Op.
func (o *repairOp) Fail(bool) {}

// verifyCounts compares the counts of a queue's indexes with their rows and with the stream. A wrong sum does not show which
// index is at fault, so the indexes are rebuilt one after the other, each once in a term, starting with the default
// consumer's.
func verifyCounts(q *Queue) {
	if !q.canChange() {
		return
	}
	if !q.group.Planner.Planning() {
		q.group.Later(repairPoll, func() { verifyCounts(q) })
		return
	}
	var indexed uint64
	var suspect *jobConsumer
	complete := true
	for j := range q.allConsumers {
		if j.handle.Gone() {
			continue
		}
		if err := j.scheduler.Census().VerifyRows(); err != nil {
			j.repair.reportFault(err)
		}
		j.repairIfInconsistent()
		indexed += j.scheduler.Census().Jobs()
		complete = complete && !j.Indexing() && j.repair.cause == nil
		if j.repair.rebuiltAt == 0 && (suspect == nil || j == q.defaultConsumer()) {
			suspect = j
		}
	}
	if !complete || suspect == nil {
		return
	}
	schedules := q.scheduleRows().Count(maxCountedSchedules)
	stored := q.planned.State().Messages - min(schedules, q.planned.State().Messages)
	// Without a default consumer, jobs may be in no index. With too many schedules to count, stored is too high.
	mustMatch := schedules < maxCountedSchedules && q.defaultConsumer() != nil
	missesJobs := indexed < stored && mustMatch
	if indexed > stored || missesJobs {
		suspect.repair.reportFault(fmt.Errorf("%w: the queue has %d jobs, but its consumers count %d",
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
		} else if time.Since(fault.since) < time.Duration(warningLifetime) {
			rebuilt = append(rebuilt, fault.text)
		}
	}
	return inconsistent, rebuilt
}
