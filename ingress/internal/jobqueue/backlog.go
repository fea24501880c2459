package jobqueue

import (
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// One step through the backlog of a new consumer covers IndexStep messages and as many as were published since the last
// step, so that it outpaces publishes, but at most maxIndexStep.
const (
	IndexStep    = 1024
	maxIndexStep = 16 * IndexStep
)

// indexStep plans the indexing of the next part of the backlog, if there is one.
func (j *jobConsumer) indexStep() {
	from, ok := j.sched.Backlog()
	if !ok {
		return
	}
	s, now := j.q.s, j.q.g.Clock.Now()
	last, left := s.State().LastSeq, IndexStep
	if j.scanned != 0 && last > j.scanned {
		left += int(min(last-j.scanned, maxIndexStep-IndexStep))
	}
	j.scanned = last
	for bytes := 0; left > 0 && from <= last && bytes < plan.StepBytes; left-- {
		var m *record.Message
		if m, from = j.nextStored(from, j.m.Config().Filters); m == nil {
			if from <= s.Applied().LastSeq {
				left -= IndexStep / 2 // the search has passed many rows
			}
			continue
		}
		bytes += len(m.Header) + len(m.Payload)
		if job, ok := j.q.rules.Read(m); ok && s.Planned(m.Seq) != nil {
			j.index(m, &job, now)
		}
	}
	j.sched.Indexed(from, last)
	if _, more := j.sched.Backlog(); !more {
		j.reviewPeers()
	}
	j.changed()
	j.continueIndexing()
}

// index adds a job of the backlog, unless a service has claimed it. It takes a job that the default consumer has from there.
func (j *jobConsumer) index(m *record.Message, job *jobs.Job, now int64) {
	if subject := m.Subject; j.q.consumers.Len() > 1 {
		if j.q.consumerOf(subject) != j {
			return
		}
		if holder := j.q.holderOf(subject, job); holder != j {
			holder.passOn(subject, job)
			holder.changed()
			return
		}
	}
	if j.sched.Index(job, now) {
		j.limitDelay(job)
		j.resumeWait(job, now)
		j.q.workflows.indexed(job, j)
		j.q.failures.indexed(m, job, j)
	}
}

// nextStored returns the next message that the filters select, or nil after a bounded search, and where to continue.
// The removal of the message may be planned.
func (j *jobConsumer) nextStored(from uint64, filters []string) (m *record.Message, next uint64) {
	s := j.q.s
	if from = max(from, s.State().FirstSeq); from <= s.Applied().LastSeq {
		return s.Search(from, filters, IndexStep)
	}
	if m = s.Planned(from); m != nil && (len(filters) == 0 || jsapi.SubjectListsOverlap(filters, []string{m.Subject})) {
		return m, from + 1
	}
	return nil, from + 1
}

// continueIndexing plans the next step in a later turn.
func (j *jobConsumer) continueIndexing() {
	if _, ok := j.sched.Backlog(); ok && !j.indexing {
		j.indexing = true
		j.q.g.Post(func() { j.q.submitTask(&indexOp{j: j}) })
	}
}

// indexOp is one step through a backlog.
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
