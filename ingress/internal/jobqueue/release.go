package jobqueue

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/internal/feature"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// handoverStep bounds the jobs that one step of a taskHandover moves.
	handoverStep = 256
	// maxReleased bounds the jobs of a handover below feature.IndexRepair, where all move in one step.
	maxReleased = 10_000
)

// taskHandover moves the jobs of the tasks that a service has released to the consumer that now takes them, in steps. Until
// a job has moved, the service keeps it and its key, but does not start it.
type taskRelease struct {
	j *jobConsumer
	// filters select the jobs. They are not stored, so a new leader has none, and reads all jobs.
	filters []string
}

// PrepareRelease implements consumer.Jobs.
func (j *jobConsumer) PrepareRelease(filters []string) (move func(), err *jsapi.Error) {
	if problem := j.release.check(filters); problem != "" {
		return nil, jsapi.WithText(jsapi.CodeBadRequest, problem)
	}
	return func() { j.release.begin(filters) }, nil
}

func (r *taskRelease) inSteps() bool { return r.j.q.g.hasLevel(feature.IndexRepair) }

// check returns why the service cannot release the jobs that some filters select, or "".
func (r *taskRelease) check(filters []string) (problem string) {
	q := r.j.q
	if to := q.defaultConsumer(); to == nil || to.Indexing() {
		return "the queue's default consumer is missing or still indexing: try again once it takes jobs"
	}
	for seq := range r.j.sched.Leases {
		if m := q.s.Planned(seq); m != nil && jsapi.SubjectListsOverlap(filters, []string{m.Subject}) {
			return fmt.Sprintf("job %d is running, and cannot move now: try again, or cancel it", seq)
		}
	}
	// Without steps, all jobs move in one envelope, so estimate that work first.
	for from, work := uint64(1), 0; !r.inSteps() && from <= q.s.State().LastSeq; {
		var m *record.Message
		m, from = r.j.nextStored(from, filters)
		if m != nil {
			work += 1 + len(m.Payload)/jsapi.MaxJobData
		} else if from <= q.s.Applied().LastSeq {
			work += IndexStep / 16 // a search without a match has read many rows
		}
		if work > maxReleased {
			return "too many jobs would move at once: upgrade every node, cancel those of the task, or remove the service"
		}
	}
	return ""
}

// beginHandover is called after the service's filters have changed, and takes the first step. If a handover is in progress,
// it starts again with the filters of both.
func (r *taskRelease) begin(filters []string) {
	j := r.j
	state := r.j.q.s.State()
	if !r.active() {
		r.filters = filters
	} else if r.filters != nil {
		r.filters = append(r.filters, filters...)
	}
	j.sched.Handover().SetRemaining(max(state.FirstSeq, 1), state.LastSeq)
	r.track()
	if j.Indexing() {
		r.rescanOthers()
	}
	for !r.inSteps() && r.active() && j.q.g.Planner.Planning() {
		r.step()
	}
	j.indexStep()
	j.changed()
}

// rescanOthers makes the other consumers search for the released jobs that the service's index lacks.
func (r *taskRelease) rescanOthers() {
	state := r.j.q.s.State()
	for other := range r.j.q.allConsumers {
		if other != r.j && !other.c.Gone() && r.active() {
			other.sched.Rescan(state.FirstSeq, state.LastSeq)
			other.written()
			other.continueIndexing()
		}
	}
}

func (r *taskRelease) active() bool { return !r.j.c.Gone() && r.j.sched.Handover().Active() }

// afterLoad is called after each Load of the scheduler.
func (r *taskRelease) loaded() {
	r.filters = nil
	r.track()
}

// updateRegistry keeps Queue.handingOver up to date.
func (r *taskRelease) track() {
	if r.j.sched.Handover().Active() {
		r.j.q.releasing[r.j] = struct{}{}
	} else {
		delete(r.j.q.releasing, r.j)
	}
}

func (r *taskRelease) step() {
	j := r.j
	handover := r.j.sched.Handover()
	from, last := handover.Remaining()
	next := j.scan(from, last, r.filters, handoverStep, func(m *record.Message) {
		if job, ok := j.q.rules.Read(m); ok {
			j.passOn(m.Subject, &job)
		}
	})
	handover.SetRemaining(next, last)
	r.track()
}
