package jobqueue

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/jobs"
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

// hasStep reports whether indexStep has work to do now.
func (j *jobConsumer) hasStep() bool {
	if rebuild := j.sched.Rebuild(); rebuild.Collecting() {
		return rebuild.NotBefore() <= j.q.now()
	}
	return j.Indexing() || j.release.active()
}

// indexStep plans the next step that the index needs to be complete, if there is one. A handover goes before the backlog,
// because the end of a rebuild would forget the attempts of the jobs that are still to be handed over.
func (j *jobConsumer) indexStep() {
	if j.hasStep() {
		switch rebuild := j.sched.Rebuild(); {
		case rebuild.Collecting():
			rebuild.Collect(j.q.s.State().LastSeq, j.q.g.Planner.Full, j.q.now())
		case j.release.active():
			j.release.step()
		default:
			j.backlogStep()
		}
		j.changed()
	}
	j.continueIndexing()
}

// backlogStep indexes the next jobs of the backlog.
func (j *jobConsumer) backlogStep() {
	from, _ := j.sched.Backlog()
	last := j.q.s.State().LastSeq
	limit := IndexStep
	now := j.q.now()
	if j.scanned != 0 && last > j.scanned {
		limit += int(min(last-j.scanned, maxIndexStep-IndexStep))
	}
	j.scanned = last
	rebuilding := j.sched.Rebuild().Active()
	next := j.scan(from, last, j.m.Config().Filters, limit, func(m *record.Message) {
		if job, ok := j.q.rules.Read(m); ok {
			j.index(m, &job, now)
		} else if rebuilding && !j.q.schedules().Has(m.Seq) {
			// This schedule is from release 0.2.0 and has no row. Without one, verifyCounts would count it as a lost job again.
			j.q.schedules().Put(m.Seq, jobs.Firings{})
		}
	})
	j.sched.Indexed(next, last)
	j.noteAdoptedDead()
	if j.Indexing() {
		return
	}
	j.reviewPeers()
	if rebuilding {
		j.repair.finish()
	}
}

// scanStream is one step through the planned messages between two sequences. It visits up to limit messages that the filters
// select, and returns the sequence at which to continue.
func (j *jobConsumer) scan(from, last uint64, filters []string, limit int, visit func(*record.Message)) (next uint64) {
	s, bytes := j.q.s, 0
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
		if s.Planned(m.Seq) != nil {
			visit(m)
		}
		if j.q.g.Planner.Full() {
			break
		}
	}
	return from
}

// indexJob adds a job of the backlog to the scheduler, unless its subject belongs to another consumer. If the job belongs
// here but is still in another consumer's index, it is transferred.
func (j *jobConsumer) index(m *record.Message, job *jobs.Job, now int64) {
	if subject := m.Subject; j.q.consumers.Len() > 1 {
		if j.q.consumerOf(subject) != j {
			if j.sched.Rebuild().Restore(job, now) { // before the rebuild, it was running, dead or not yet transferred here
				j.passOn(subject, job)
			}
			return
		}
		if holder := j.q.holderOf(subject, job); holder != j {
			holder.passOn(subject, job)
			holder.changed()
			return
		}
	}
	restored := j.sched.Rebuild().Restore(job, now)
	if !restored && j.sched.Index(job, now) {
		j.limitDelay(job)
		j.resumeWait(job, now)
		j.q.workflows.indexed(job, j)
		j.q.failures.indexed(m, job, j)
	}
}

// nextStored returns the next message that the filters select, or nil after a bounded search, and the sequence at which to
// continue. The message may be one whose removal is planned but not applied.
func (j *jobConsumer) nextStored(from uint64, filters []string) (m *record.Message, next uint64) {
	s := j.q.s
	from = max(from, s.State().FirstSeq)
	if from <= s.Applied().LastSeq {
		return s.Search(from, filters, IndexStep)
	}
	m = s.Planned(from)
	if m != nil && (len(filters) == 0 || jsapi.SubjectListsOverlap(filters, []string{m.Subject})) {
		return m, from + 1
	}
	return nil, from + 1
}

// continueIndexing submits the next indexStep in a later turn, if there is one.
func (j *jobConsumer) continueIndexing() {
	if j.indexing || !j.Indexing() && !j.release.active() {
		return
	}
	j.indexing = true
	submit := func() { j.q.submitTask(&indexOp{j: j}) }
	if wait := j.sched.Rebuild().NotBefore() - j.q.now(); wait > 0 {
		j.q.g.Later(min(time.Duration(wait), repairPoll), submit)
	} else {
		j.q.g.Post(submit)
	}
}

// indexOp plans one indexStep.
type indexOp struct {
	plan.OpBase
	j *jobConsumer
}

// Plan implements plan.Op.
func (o *indexOp) Plan(*plan.Planner) uint64 {
	o.j.indexing = false
	if o.j.live() {
		o.j.indexStep()
	}
	return o.j.q.st.DependsOn()
}

// Done implements plan.Op.
func (o *indexOp) Done(*plan.Planner) {}

// Fail implements plan.Op.
func (o *indexOp) Fail(bool) {}
