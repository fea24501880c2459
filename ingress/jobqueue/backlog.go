package jobqueue

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// A new consumer starts with an empty index, and adds the stored jobs, its backlog, in steps. The same steps carry out the
// rebuild of an index (repair.go) and the handover of a task's jobs (handover.go).

// One step through the backlog of a new consumer covers IndexStep messages and as many as were published since the last
// step, so that it outpaces publishes, but at most maxIndexStep.
const (
	IndexStep    = 1024
	maxIndexStep = 16 * IndexStep
)

// hasIndexWork reports whether indexStep has work to do now.
func (j *jobConsumer) hasIndexWork() bool {
	if rebuild := j.scheduler.Rebuild(); rebuild.Collecting() {
		return rebuild.NotBefore() <= j.queue.now()
	}
	return j.Indexing() || j.handover.inProgress()
}

// indexStep plans the next step that the index needs to be complete, if there is one. A handover goes before the backlog,
// because the end of a rebuild would forget the attempts of the jobs that are still to be handed over.
func (j *jobConsumer) indexStep() {
	if j.hasIndexWork() {
		switch rebuild := j.scheduler.Rebuild(); {
		case rebuild.Collecting():
			rebuild.Collect(j.queue.planned.State().LastSeq, j.queue.group.Planner.Full, j.queue.now())
		case j.handover.inProgress():
			j.handover.moveNextJobs()
		default:
			j.backlogStep()
		}
		j.recordAndRequestDispatch()
	}
	j.continueIndexing()
}

// backlogStep indexes the next jobs of the backlog.
func (j *jobConsumer) backlogStep() {
	from, _ := j.scheduler.Backlog()
	last := j.queue.planned.State().LastSeq
	limit := IndexStep
	now := j.queue.now()
	if j.lastSeqAtIndexStep != 0 && last > j.lastSeqAtIndexStep {
		limit += int(min(last-j.lastSeqAtIndexStep, maxIndexStep-IndexStep))
	}
	j.lastSeqAtIndexStep = last
	rebuilding := j.scheduler.Rebuild().Active()
	next := j.scanStream(from, last, j.delivery.Config().Filters, limit, func(m *record.Message) {
		if job, ok := j.queue.rules.Read(m); ok {
			j.queue.limits.assignValue(m.Subject, &job)
			j.indexJob(m, &job, now)
		} else if rebuilding && !j.queue.scheduleRows().Has(m.Seq) {
			// This schedule is from release 0.2.0 and has no row. Without one, verifyCounts would count it as a lost job
			// again.
			j.queue.scheduleRows().Put(m.Seq, jobs.Firings{})
		}
	})
	j.scheduler.EndIndexStep(next, last)
	j.noteAdoptedDead()
	if j.Indexing() {
		return
	}
	j.reviewPeers()
	if rebuilding {
		j.repair.finishRebuild()
	}
}

// scanStream is one step through the planned messages between two sequences. It visits up to limit messages that the filters
// select, and returns the sequence at which to continue.
func (j *jobConsumer) scanStream(from, last uint64, filters []string, limit int, visit func(*record.Message)) (next uint64) {
	s, bytes := j.queue.planned, 0
	for ; limit > 0 && from <= last && bytes < plan.StepBytes; limit-- {
		var m *record.Message
		m, from = j.nextStored(from, filters)
		if m == nil {
			if from <= s.Applied().LastSeq {
				limit -= IndexStep / 2 // a search without a match has read many rows
			}
			continue
		}
		bytes += len(m.Header) + len(m.Payload)
		if j.queue.plannedMessage(m.Seq) != nil {
			visit(m)
		}
		if j.queue.group.Planner.Full() {
			break
		}
	}
	return from
}

// indexJob adds a job of the backlog to the scheduler, unless its subject belongs to another consumer. If the job belongs
// here but is still in another consumer's index, it is transferred.
func (j *jobConsumer) indexJob(m *record.Message, job *jobs.Job, now int64) {
	if subject := m.Subject; j.queue.consumers.Len() > 1 {
		if j.queue.consumerOf(subject) != j {
			// A rebuild may have saved it as running, dead or not yet transferred.
			if j.scheduler.Rebuild().Restore(job, now) {
				j.transferJob(subject, job)
			}
			return
		}
		if holder := j.queue.consumerWithJob(subject, job); holder != j {
			holder.transferJob(subject, job)
			holder.recordAndRequestDispatch()
			return
		}
	}
	restored := j.scheduler.Rebuild().Restore(job, now)
	if !restored && j.scheduler.Index(job, now) {
		j.limitDebounce(job)
		j.restoreWait(job, now)
		j.queue.batches.restoreIndexed(job, j)
		j.queue.failures.restoreIndexed(m, job, j)
	}
}

// nextStored returns the next message that the filters select, or nil after a bounded search, and the sequence at which to
// continue. The message may be one whose removal is planned but not applied.
func (j *jobConsumer) nextStored(from uint64, filters []string) (m *record.Message, next uint64) {
	s := j.queue.planned
	from = max(from, s.State().FirstSeq)
	if from <= s.Applied().LastSeq {
		return s.Search(from, filters, IndexStep)
	}
	m = j.queue.plannedMessage(from)
	if m != nil && (len(filters) == 0 || jsapi.SubjectListsOverlap(filters, []string{m.Subject})) {
		return m, from + 1
	}
	return nil, from + 1
}

// continueIndexing submits the next indexStep in a later turn, if there is one.
func (j *jobConsumer) continueIndexing() {
	nothingToIndex := !j.Indexing() && !j.handover.inProgress()
	if j.indexOpPending || nothingToIndex {
		return
	}
	j.indexOpPending = true
	submit := func() { j.queue.submitBackgroundOp(&indexOp{consumer: j}) }
	if wait := j.scheduler.Rebuild().NotBefore() - j.queue.now(); wait > 0 {
		j.queue.group.Later(min(time.Duration(wait), repairPoll), submit)
	} else {
		j.queue.group.Post(submit)
	}
}

// indexOp plans one indexStep.
type indexOp struct {
	plan.OpBase
	consumer *jobConsumer
}

// Plan implements plan.Op.
func (o *indexOp) Plan(*plan.Planner) uint64 {
	o.consumer.indexOpPending = false
	if o.consumer.canChange() {
		o.consumer.indexStep()
	}
	return o.consumer.queue.stream.DependsOn()
}

// Done implements plan.Op.
func (o *indexOp) Done(*plan.Planner) {}

// Fail implements plan.Op.
func (o *indexOp) Fail(bool) {}
