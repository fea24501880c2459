package jobqueue

import (
	"github.com/holdfast-mq/holdfast/ingress/jobqueue/deadletter"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/batches"
	"github.com/holdfast-mq/holdfast/ingress/jobs/stats"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// deadJobs implements deadletter.Jobs, through which package deadletter takes dead jobs out of the queue and redrives them.
// Its methods for saved state are in steps.go.
type deadJobs struct{ queue *Queue }

func (d deadJobs) Dead(limit int) (dead []deadletter.Job) {
	for j := range d.queue.withDead {
		if len(dead) >= limit {
			break
		}
		if j.handle.Gone() || j.scheduler.Info().Dead == 0 {
			delete(d.queue.withDead, j)
			continue
		}
		for _, job := range j.scheduler.Dead(limit - len(dead)) {
			dead = append(dead, deadletter.Job{
				Consumer: j.handle.Config().Name, Seq: job.Seq, Deliveries: job.Deliveries,
				Reason: job.Reason.String(), Detail: job.Detail,
			})
		}
		j.repairIfInconsistent()
	}
	return dead
}

func (d deadJobs) End(job *deadletter.Job, letter uint64) {
	d.queue.endJob(job.Seq, endCause{state: jsapi.JobDead, reason: job.Reason, letterSeq: letter, countedAsDead: true})
}

func (d deadJobs) SetWaiting(reason string) {
	if reason != "" && controlIndex(d).MovesDead() {
		d.queue.control.WakeAll() // some may wait for a letter
	}
	d.queue.deadWaitingFor = reason
}

func (x controlIndex) HasLetters() bool { return x.queue.hasDeadLetterStream }

func (x controlIndex) MovesDead() bool {
	return x.queue.deadWaitingFor == "" && x.queue.deadLetters.TargetName() != ""
}

func (d deadJobs) CanRedrive(seq uint64, job *record.Message) batches.Revival {
	c := d.queue.batches
	return c.set.CanRevive(seq, c.linksOf(job))
}

func (d deadJobs) Handled(seq uint64, job *record.Message) bool {
	c := d.queue.batches
	return c.set.Handled(seq, c.linksOf(job))
}

func (d deadJobs) HolderOfID(job *record.Message) (id jobs.Name, holder uint64) {
	id = d.queue.rules.ID(job.Subject, job.Header)
	if id == (jobs.Name{}) {
		return id, 0
	}
	return id, d.queue.history.SeqOfID(id)
}

// noteReusedID is called before a new job takes an ID. If the holder is dead but still stored, leaveIDToSuccessor notes it.
func (q *Queue) noteReusedID(id jobs.Name) {
	holder := q.history.SeqOfID(id)
	if holder == 0 {
		return
	}
	q.deadLetters.TrimReusedIDs()
	if info := q.history.Outcome(holder, id); q.kept.has(holder) || (info != nil && info.State == jsapi.JobDead) {
		q.deadLetters.NoteReusedID(holder, id)
	}
}

// leaveIDToSuccessor is called when a dead job leaves the queue. If a later job has taken its ID while it waited for its
// letter, it clears job.ID, so that the history record does not take the ID back.
func (q *Queue) leaveIDToSuccessor(job *jobs.Job) {
	if job.ID != (jobs.Name{}) && q.history.SeqOfID(job.ID) > job.Seq {
		q.deadLetters.NoteReusedID(job.Seq, job.ID)
		job.ID = jobs.Name{}
	}
}

func (d deadJobs) Redriven(seq uint64, job *record.Message) {
	c := d.queue.batches
	c.set.Revive(seq, job.Seq, c.linksOf(job), c.now())
}

// noteDeath notes that a job of the consumer has died in the planned state. The caller calls startMovingDead once that is
// applied.
func (j *jobConsumer) noteDeath(seq uint64) {
	j.queue.withDead[j] = struct{}{}
	j.queue.stats.countJob(seq, stats.Dead, 0)
	j.queue.outputs.store.NoteDeath(seq, j.queue.now())
	j.queue.control.Changed(seq)
}

// noteAdoptedDead is called after the consumer has taken over jobs, some of which may be dead already.
func (j *jobConsumer) noteAdoptedDead() {
	if _, known := j.queue.withDead[j]; !known && j.scheduler.Info().Dead > 0 {
		j.queue.withDead[j] = struct{}{}
		j.queue.group.Post(j.queue.startMovingDead)
	}
}

// startMovingDead starts to move the dead jobs to the dead-letter stream.
func (q *Queue) startMovingDead() {
	if !q.stream.Gone && len(q.withDead) > 0 {
		q.deadLetters.Wake()
	}
}

// DeadLetters returns the dead-letter handling of the queue, which also serves redrives.
func (q *Queue) DeadLetters() *deadletter.Queue { return q.deadLetters }
