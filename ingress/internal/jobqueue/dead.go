package jobqueue

import (
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/batches"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/deadletter"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/stats"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// deadJobs implements deadletter.Jobs, through which package deadletter takes dead jobs out of the queue and redrives them.
// Its methods for saved state are in steps.go.
type deadJobs struct{ q *Queue }

func (d deadJobs) Dead(limit int) (dead []deadletter.Job) {
	for j := range d.q.withDead {
		if len(dead) >= limit {
			break
		}
		if j.c.Gone() || j.sched.Info().Dead == 0 {
			delete(d.q.withDead, j)
			continue
		}
		for _, job := range j.sched.Dead(limit - len(dead)) {
			dead = append(dead, deadletter.Job{
				Consumer: j.c.Config().Name, Seq: job.Seq, Deliveries: job.Deliveries,
				Reason: job.Reason.String(), Detail: job.Detail,
			})
		}
		j.check()
	}
	return dead
}

func (d deadJobs) End(job *deadletter.Job, letter uint64) {
	d.q.end(job.Seq, cause{state: jsapi.JobDead, reason: job.Reason, letter: letter, counted: true})
}

func (d deadJobs) SetWaiting(reason string) { d.q.deadWaitingFor = reason }

func (d deadJobs) CanRedrive(seq uint64, job *record.Message) batches.Revival {
	w := d.q.workflows
	return w.batches.CanRevive(seq, w.links(job))
}

func (d deadJobs) Handled(seq uint64, job *record.Message) bool {
	w := d.q.workflows
	return w.batches.Handled(seq, w.links(job))
}

func (d deadJobs) Redriven(seq uint64, job *record.Message) {
	w := d.q.workflows
	w.batches.Revive(seq, job.Seq, w.links(job), w.now())
}

// markDead notes that a job of the consumer has died in the planned state. The caller calls notifyDead once that is applied.
func (j *jobConsumer) markDead(seq uint64) {
	j.q.withDead[j] = struct{}{}
	j.q.stats.countJob(seq, stats.Dead, 0)
	j.q.control.Changed(seq)
}

// noteAdoptedDead is called after the consumer has taken over jobs, some of which may be dead already.
func (j *jobConsumer) noteAdoptedDead() {
	if _, known := j.q.withDead[j]; !known && j.sched.Info().Dead > 0 {
		j.q.withDead[j] = struct{}{}
		j.q.g.Post(j.q.notifyDead)
	}
}

// notifyDead starts to move the dead jobs to the dead-letter stream.
func (q *Queue) notifyDead() {
	if !q.st.Gone && len(q.withDead) > 0 {
		q.deadLetters.Wake()
	}
}

// DeadLetters returns the dead-letter handling of the queue, which also serves redrives.
func (q *Queue) DeadLetters() *deadletter.Queue { return q.deadLetters }
