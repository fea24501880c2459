package jobqueue

import "github.com/holdfast-mq/holdfast/ingress/jobs"

// A service is a consumer with filters beside the queue's default consumer, which has none and takes all other subjects.
// When a service claims a subject, the default consumer may have indexed jobs of it. Each of them stays in exactly one
// scheduler, so keys hold throughout, and moves to the service at the first of these events:
//
//   - The service finds it in its backlog.
//   - The default consumer would deliver it.
//   - Its lease ends. A running job cannot move, because its worker replies to the default consumer.
//
// The jobs of a task that a service releases move the other way; see taskHandover.

// defaultConsumer returns the consumer without filters, or nil.
func (q *Queue) defaultConsumer() *jobConsumer {
	j, _ := q.consumers.DefaultJobs().(*jobConsumer)
	return j
}

// consumerWithJob returns the consumer that has indexed a stored job, or else the one that will, or nil.
func (q *Queue) consumerWithJob(subject string, job *jobs.Job) *jobConsumer {
	j := q.consumerOf(subject)
	// The default consumer keeps a job that a service has claimed until the job is transferred. If j runs the job or has
	// just finished it, the transfer is over, so that check saves reading the rows of the default consumer.
	if d := q.defaultConsumer(); d != nil && d != j && !j.scheduler.RunningOrJustFinished(job.Seq) && d.scheduler.Has(job) {
		return d
	}
	for service := range q.handingOver {
		if service != j && service.handover.inProgress() && service.scheduler.Has(job) {
			return service
		}
	}
	return j
}

// consumerWithLease returns the consumer that has the lease of a job, if the job is running. It is cheaper than
// consumerWithJob, and also works for a job that has left the queue.
func (q *Queue) consumerWithLease(subject string, seq uint64) *jobConsumer {
	if d := q.defaultConsumer(); d != nil && d.scheduler.Running(seq) {
		return d
	}
	return q.consumerOf(subject)
}

// hasServices reports whether this is the default consumer and services may have claimed some of its jobs.
func (j *jobConsumer) hasServices() bool {
	return j.queue.consumers.Len() > 1 && j.queue.defaultConsumer() == j
}

// transferJob moves a job of this consumer to the consumer that takes its subject, and reports whether the job has left this
// one. If no consumer takes the subject, the job only leaves the index.
func (j *jobConsumer) transferJob(subject string, job *jobs.Job) bool {
	to := j.queue.consumerOf(subject)
	switch to {
	case j:
		return false
	case nil:
		j.scheduler.Remove(job, j.queue.now())
	default:
		j.queue.limits.assignValue(subject, job)
		j.scheduler.Transfer(job, to.scheduler, j.queue.now())
		to.noteAdoptedDead()
		to.recordAndRequestDispatch()
	}
	return true
}

// noteRequeued implements jobs.Env.Requeued.
func (j *jobConsumer) noteRequeued(seq uint64) {
	if j.hasServices() {
		j.requeued = append(j.requeued, seq)
	}
}

// transferRequeued calls transferJob for the jobs whose leases have just ended.
func (j *jobConsumer) transferRequeued() {
	requeued := j.requeued
	j.requeued = nil
	for _, seq := range requeued {
		if m := j.queue.plannedMessage(seq); m != nil {
			job, _ := j.queue.rules.Read(m)
			j.transferJob(m.Subject, &job)
		}
	}
}

// readJob implements jobs.Env.Job.
func (q *Queue) readJob(seq uint64) (job jobs.Job) {
	if m := q.plannedMessage(seq); m != nil {
		job, _ = q.rules.Read(m)
		q.limits.assignValue(m.Subject, &job)
	}
	return job
}

// Rescan implements consumer.Jobs.
func (j *jobConsumer) Rescan() {
	if state := j.queue.planned.State(); state.Messages > 0 {
		j.scheduler.Rescan(state.FirstSeq, state.LastSeq)
		j.indexStep()
	}
}

// reassignJobs is called when the consumer is deleted. The default consumer then indexes the jobs of a deleted service. If
// the default consumer itself is deleted, the services index those of their jobs that it still had.
func (j *jobConsumer) reassignJobs() {
	if d := j.queue.defaultConsumer(); d != nil {
		d.Rescan()
	} else if len(j.handle.Config().Filters()) == 0 {
		for service := range j.queue.allConsumers {
			if !service.handle.Gone() {
				service.Rescan()
			}
		}
	}
}
