package jobqueue

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// handoverStep bounds the jobs that one step of a taskHandover moves.
	handoverStep = 256
)

// taskHandover moves the jobs of the tasks that a service has released to the consumer that now takes them, in steps. Until
// a job has moved, the service keeps it and its key, but does not start it.
type taskHandover struct {
	consumer *jobConsumer
	// filters select the jobs. They are not stored, so a new leader has none, and reads all jobs.
	filters []string
}

// PrepareRelease implements consumer.Jobs.
func (j *jobConsumer) PrepareRelease(filters []string) (move func(), err *jsapi.Error) {
	if problem := j.handover.checkMovable(filters); problem != "" {
		return nil, jsapi.WithText(jsapi.CodeBadRequest, problem)
	}
	return func() { j.handover.beginHandover(filters) }, nil
}

// checkMovable returns why the service cannot release the jobs that some filters select, or "".
func (r *taskHandover) checkMovable(filters []string) (problem string) {
	q := r.consumer.queue
	if to := q.defaultConsumer(); to == nil || to.Indexing() {
		return "the queue's default consumer is missing or still indexing: try again once it takes jobs"
	}
	for seq := range r.consumer.scheduler.Leases {
		if m := q.plannedMessage(seq); m != nil && jsapi.SubjectListsOverlap(filters, []string{m.Subject}) {
			return fmt.Sprintf("job %d is running, and cannot move now: try again, or cancel it", seq)
		}
	}
	return ""
}

// beginHandover is called after the service's filters have changed, and takes the first step. If a handover is in progress,
// it starts again with the filters of both.
func (r *taskHandover) beginHandover(filters []string) {
	j := r.consumer
	state := r.consumer.queue.planned.State()
	if !r.inProgress() {
		r.filters = filters
	} else if r.filters != nil {
		r.filters = append(r.filters, filters...)
	}
	j.scheduler.Handover().SetRemaining(max(state.FirstSeq, 1), state.LastSeq)
	r.updateRegistry()
	if j.Indexing() {
		r.rescanOthers()
	}
	j.indexStep()
	j.recordAndRequestDispatch()
}

// rescanOthers makes the other consumers search for the released jobs that the service's index lacks.
func (r *taskHandover) rescanOthers() {
	state := r.consumer.queue.planned.State()
	for other := range r.consumer.queue.allConsumers {
		if other != r.consumer && !other.handle.Gone() && r.inProgress() {
			other.scheduler.Rescan(state.FirstSeq, state.LastSeq)
			other.recordChanges()
			other.continueIndexing()
		}
	}
}

func (r *taskHandover) inProgress() bool {
	return !r.consumer.handle.Gone() && r.consumer.scheduler.Handover().Active()
}

// afterLoad is called after each Load of the scheduler.
func (r *taskHandover) afterLoad() {
	r.filters = nil
	r.updateRegistry()
}

// updateRegistry keeps Queue.handingOver up to date.
func (r *taskHandover) updateRegistry() {
	if r.consumer.scheduler.Handover().Active() {
		r.consumer.queue.handingOver[r.consumer] = struct{}{}
	} else {
		delete(r.consumer.queue.handingOver, r.consumer)
	}
}

func (r *taskHandover) moveNextJobs() {
	j := r.consumer
	handover := r.consumer.scheduler.Handover()
	from, last := handover.Remaining()
	next := j.scanStream(from, last, r.filters, handoverStep, func(m *record.Message) {
		if job, ok := j.queue.rules.Read(m); ok {
			j.transferJob(m.Subject, &job)
		}
	})
	handover.SetRemaining(next, last)
	r.updateRegistry()
}
