package jobqueue

import (
	"cmp"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/control"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/jobs"
	"github.com/holdfast-mq/holdfast/ingress/internal/leader"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Call answers a JOB request or STREAM.RELEASE about a stream. age is the time since the request arrived.
func (q *Queue) Call(ac *api.Call, age time.Duration) {
	switch {
	case ac.Req.Verb == jsapi.VerbStreamRelease:
		q.release(ac)
	case q == nil:
		ac.Error(control.ErrNotAQueue(ac.Req.Stream))
	case ac.Req.Verb == jsapi.VerbJobWorkers:
		q.answerWorkers(ac)
	default:
		q.control.Call(ac, age)
	}
}

// Search answers JOB.SEARCH, which a queue's history and dead-letter stream also accept. For those, q is nil.
func Search(st *leader.Stream, q *Queue, ac *api.Call) {
	if q == nil {
		control.SearchCompanion(st, ac)
		return
	}
	q.Call(ac, 0)
}

// controlIndex implements control.Index, through which the JOB requests read and change the queue's schedulers. That
// interface documents the methods. Those for a particular feature are in the feature's file.
type jobIndex struct{ q *Queue }

func (x jobIndex) Describe(info *jsapi.JobInfo, job *jobs.Job) {
	now := x.q.now()
	defer x.q.failures.describe(info)
	x.q.steps.Describe(info, now)
	j := x.q.holderOf(info.Subject, job)
	if j == nil {
		job.Due = cmp.Or(x.q.journals.Due(job.Seq), x.q.steps.Due(job.Seq), job.CorrectedDue(x.q.g.Clock.Timeline()))
		job.Describe(info, now)
		x.q.workflows.describe(info, job)
		x.q.suspensions.describe(info, now)
		info.HeldBy = jsapi.HeldByNoConsumer
		return
	}
	info.Consumer = j.c.Config().Name
	j.sched.Describe(job, info, now)
	x.q.workflows.describe(info, job)
	switch info.State {
	case jsapi.JobRunning:
		info.Worker = j.WorkerName(j.sched.Worker(job.Seq))
	case jsapi.JobBlocked:
		info.HeldBy = jsapi.HeldByKey
		info.Holder = j.keyHolder(job)
	case jsapi.JobWaiting:
		info.HeldBy = jsapi.HeldByBatch
	case jsapi.JobDelayed:
		info.HeldBy = jsapi.HeldByTime
		if info.WaitingForSignal != "" {
			info.HeldBy = jsapi.HeldBySignal
		}
	case jsapi.JobReady:
		info.HeldBy = j.heldBy(job, now)
	default:
	}
	x.q.suspensions.describe(info, now)
	j.describePutOff(info)
	j.check()
}

// keyHolder returns the job that has a lease on the key of a blocked job, or else the first job of that key.
func (j *jobConsumer) keyHolder(job *jobs.Job) uint64 {
	if seq, ok := j.sched.KeyLeased(job.Key); ok {
		return seq
	}
	first, _ := j.sched.KeyOwner(job.Key)
	for peer := range j.peers() {
		if seq, ok := peer.sched.KeyLeased(job.Key); ok {
			return seq
		}
		if seq, ok := peer.sched.KeyOwner(job.Key); ok {
			first = min(first, seq)
		}
	}
	if first == job.Seq { // it waits only until a new consumer has indexed its backlog
		return 0
	}
	return first
}

// heldBy returns why a ready job is not running.
func (j *jobConsumer) heldBy(job *jobs.Job, now int64) jsapi.JobHold {
	if j.m.Config().PauseUntil > now {
		return jsapi.HeldByPaused
	}
	otherwise := jsapi.HeldByBacklog
	if j.sched.Reserved(job.Seq) {
		otherwise = jsapi.HeldByWorkflowWorker
	} else if j.sched.Info().Running == 0 && j.m.Info(now).NumWaiting == 0 {
		otherwise = jsapi.HeldByNoWorker
	}
	return cmp.Or(j.sched.Limited(job, now), otherwise)
}

func (x jobIndex) Find(state jsapi.JobState) (all []uint64, ok bool) {
	if state == jsapi.JobWaiting { // to a scheduler it is delayed
		state = jsapi.JobDelayed
	}
	// A job that no consumer has indexed is ready or delayed, so the lists of those states need complete indexes.
	indexed := x.q.defaultConsumer() != nil
	for j := range x.q.allConsumers {
		if j.c.Gone() {
			continue
		}
		seqs, ok := j.sched.Find(state, x.q.now())
		j.check()
		if !ok {
			return nil, false
		}
		all = append(all, seqs...)
		indexed = indexed && !j.Indexing()
	}
	return all, indexed || state != jsapi.JobReady && state != jsapi.JobDelayed
}

func (x jobIndex) Move(subject string, job *jobs.Job, due, at int64) bool {
	q := x.q
	j := q.holderOf(subject, job)
	now := q.now()
	if m := q.s.Planned(job.Seq); m != nil {
		j.postpone(m) // after a correction of the clock, its wait may only seem to be over
	}
	moved := j.sched.Move(job, due, now)
	switch waits := q.journals.Waits(job.Seq, now); {
	case !moved:
	case waits != nil && waits.Earliest().Until == 0: // a workflow without a deadline; its next run sends its waits again
		q.journals.Wake(job.Seq, now)
	case waits != nil: // a workflow, whose earliest deadline moves
		j.sched.Move(job, q.journals.MoveDeadline(job.Seq, due, now), now)
	default:
		if at != 0 {
			j.sched.MoveTo(job, at, now)
		}
		q.workflows.endWait(job)
		q.steps.Reschedule(job.Seq, due, now)
	}
	j.changed()
	return moved
}

func (x jobIndex) Cancel(subject string, seq uint64) { x.q.cancel(subject, seq, false) }

// cancelJob removes a job. If it is running, its worker learns that from the answer to its next reply. For cascaded, see
// endCause.
func (q *Queue) cancel(subject string, seq uint64, cascaded bool) {
	q.end(seq, cause{state: jsapi.JobCancelled, cascaded: cascaded})
	if j := q.runnerOf(subject, seq); j != nil {
		j.sched.Cancel(seq)
		j.written()
	}
}

func (x jobIndex) Finish(seq uint64, result []byte) {
	x.q.end(seq, cause{state: jsapi.JobDone, result: result})
}

func (x jobIndex) CancelBatch(name jobs.Name) {
	x.q.workflows.batches.Cancel(name)
	x.q.workflows.changed()
}

// maxWorkerName is how many bytes of a worker's name are kept.
const maxWorkerName = 255

// WorkerName returns the name for a result of jobs.Scheduler.Worker: the name from a reply, or the subscription that
// received the job.
func (j *jobConsumer) WorkerName(worker any) string {
	name, named := worker.(string)
	if !named && worker != nil {
		name = j.q.out.ReceiverName(worker)
	}
	return cutWorkerName(name)
}

func cutWorkerName(name string) string {
	return strings.Clone(strings.ToValidUTF8(name[:min(len(name), maxWorkerName)], ""))
}
