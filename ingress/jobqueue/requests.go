package jobqueue

import (
	"cmp"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jobqueue/control"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Call answers a JOB request or STREAM.RELEASE about a stream. age is the time since the request arrived.
func (q *Queue) Call(ac *api.Call, age time.Duration) {
	switch {
	case ac.Req.Verb == jsapi.VerbStreamRelease:
		q.answerRelease(ac)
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

// storedState returns the state of the job seq, or "" if it is not in the queue.
func (q *Queue) storedState(seq uint64) jsapi.JobState {
	m := q.plannedMessage(seq)
	if m == nil {
		return ""
	}
	job, _ := q.rules.Read(m)
	info := jsapi.JobInfo{Seq: seq, Subject: m.Subject}
	controlIndex{q}.Describe(&info, &job)
	return info.State
}

// controlIndex implements control.Index, through which the JOB requests read and change the queue's schedulers. That
// interface documents the methods. Those for a particular feature are in the feature's file.
type controlIndex struct{ queue *Queue }

func (x controlIndex) Describe(info *jsapi.JobInfo, job *jobs.Job) {
	now := x.queue.now()
	defer x.queue.failures.describeJob(info)
	x.queue.steps.Describe(info, now)
	info.HasOutput = x.queue.outputs.store.Has(job.Seq)
	if m := x.queue.plannedMessage(job.Seq); m != nil {
		job.Declared = x.queue.declaredLimits(m)
		x.queue.limits.assignValue(m.Subject, job)
	}
	j := x.queue.consumerWithJob(info.Subject, job)
	if j == nil {
		delayEnd := job.CorrectedDue(x.queue.group.Clock.Timeline())
		job.Due = cmp.Or(x.queue.journals.Due(job.Seq), x.queue.steps.Due(job.Seq), delayEnd)
		job.Describe(info, now)
		x.queue.batches.describeJob(info, job)
		x.queue.suspensions.describeWaits(info, now)
		info.HeldBy = jsapi.HeldByNoConsumer
		return
	}
	info.Consumer = j.handle.Config().Name
	j.scheduler.Describe(job, info, now)
	x.queue.batches.describeJob(info, job)
	switch info.State {
	case jsapi.JobRunning:
		info.Worker = j.WorkerName(j.scheduler.Worker(job.Seq))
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
		if info.HeldBy == jsapi.HeldByHold {
			info.HeldUntil = jobs.Timestamp(j.scheduler.HeldUntil(job.Tenant))
		}
		if info.HeldBy == jsapi.HeldByLimit {
			x.queue.limits.describeJob(info, job, j.scheduler)
		}
		j.describeTenantLimit(info, job)
	default:
	}
	x.queue.suspensions.describeWaits(info, now)
	j.describePutOff(info)
	j.describeQuota(info, job)
	j.repairIfInconsistent()
}

// keyHolder returns the job that has a lease on the key of a blocked job, or else the first job of that key.
func (j *jobConsumer) keyHolder(job *jobs.Job) uint64 {
	if seq, ok := j.scheduler.JobLeasingKey(job.Key); ok {
		return seq
	}
	if seq := j.queue.failures.links.KeyHolder(job.Key); seq != 0 {
		return seq
	}
	first, _ := j.scheduler.KeyOwner(job.Key)
	for peer := range j.keyPeers() {
		if seq, ok := peer.scheduler.JobLeasingKey(job.Key); ok {
			return seq
		}
		if seq, ok := peer.scheduler.KeyOwner(job.Key); ok {
			first = min(first, seq)
		}
	}
	if first == job.Seq { // it waits only until a new consumer has indexed its backlog
		return 0
	}
	return first
}

// lacksWorker reports whether the consumer has no pull and no lease.
func (j *jobConsumer) lacksWorker(now int64) bool {
	return j.scheduler.Info().Running == 0 && j.delivery.Info(now).NumWaiting == 0
}

// heldBy returns why a ready job is not running.
func (j *jobConsumer) heldBy(job *jobs.Job, now int64) jsapi.JobHold {
	if j.delivery.Config().PauseUntil > now {
		return jsapi.HeldByPaused
	}
	otherwise := jsapi.HeldByBacklog
	if j.scheduler.Reserved(job.Seq) {
		otherwise = jsapi.HeldByWorkflowWorker
	} else if j.lacksWorker(now) {
		otherwise = jsapi.HeldByNoWorker
	}
	return cmp.Or(j.scheduler.BlockingLimit(job, now), otherwise)
}

func (x controlIndex) Find(state jsapi.JobState) (all []uint64, ok bool) {
	if state == jsapi.JobWaiting { // to a scheduler it is delayed
		state = jsapi.JobDelayed
	}
	// A job that no consumer has indexed is ready or delayed, so the lists of those states need complete indexes.
	indexed := x.queue.defaultConsumer() != nil
	for j := range x.queue.allConsumers {
		if j.handle.Gone() {
			continue
		}
		seqs, ok := j.scheduler.Find(state, x.queue.now())
		j.repairIfInconsistent()
		if !ok {
			return nil, false
		}
		all = append(all, seqs...)
		indexed = indexed && !j.Indexing()
	}
	needsCompleteIndexes := state == jsapi.JobReady || state == jsapi.JobDelayed
	return all, indexed || !needsCompleteIndexes
}

func (x controlIndex) Move(subject string, job *jobs.Job, wait *jsapi.JobWait, due, at int64) bool {
	q := x.queue
	j := q.consumerWithJob(subject, job)
	now := q.now()
	moved := j.scheduler.Move(job, due, now)
	switch {
	case !moved:
	case wait != nil && wait.Until == 0: // its next run sends its waits again
		q.journals.Wake(job.Seq, now)
	case wait != nil:
		j.scheduler.Move(job, q.journals.MoveDeadline(job.Seq, wait.Name, due, now), now)
	default:
		if at != 0 {
			j.scheduler.MoveTo(job, at, now)
		}
		q.batches.endWait(job)
		q.steps.Reschedule(job.Seq, due, now)
	}
	j.recordAndRequestDispatch()
	return moved
}

func (x controlIndex) LeaseEnd(seq uint64) (end int64) {
	for j := range x.queue.allConsumers {
		end = max(end, j.scheduler.LeaseEnd(seq))
	}
	return end
}

func (x controlIndex) Stopping(from uint64) (seqs []uint64) {
	for j := range x.queue.allConsumers {
		for seq, attempt := range j.scheduler.Leases {
			if attempt.Gone && seq >= from {
				seqs = append(seqs, seq)
			}
		}
	}
	return seqs
}

func (x controlIndex) PostponeIfEarly(m *record.Message) bool { return x.queue.postponeIfEarly(m) }

func (x controlIndex) Cancel(subject string, seq uint64) { x.queue.cancelJob(subject, seq, endCause{}) }

// cancelJob removes a job. If it is running, its worker learns that from the answer to its next reply. It sets
// the state of why.
func (q *Queue) cancelJob(subject string, seq uint64, why endCause) {
	why.state = jsapi.JobCancelled
	q.endJob(seq, why)
	if j := q.consumerWithLease(subject, seq); j != nil {
		j.scheduler.Cancel(seq)
		j.recordChanges()
	}
}

func (x controlIndex) Finish(seq uint64, result []byte, byHand string) {
	x.queue.endJob(seq, endCause{state: jsapi.JobDone, result: result, byHand: byHand})
}

func (x controlIndex) CancelBatch(name jobs.Name) {
	x.queue.batches.set.Cancel(name)
	x.queue.batches.scheduleNextStep()
}

// maxWorkerName is how many bytes of a worker's name are kept.
const maxWorkerName = 255

// WorkerName returns the name for a result of jobs.Scheduler.Worker: the name from a reply, or the subscription that
// received the job.
func (j *jobConsumer) WorkerName(worker any) string {
	name, named := worker.(string)
	if !named && worker != nil {
		name = j.queue.sender.ReceiverName(worker)
	}
	return cutWorkerName(name)
}

func cutWorkerName(name string) string {
	return strings.Clone(strings.ToValidUTF8(name[:min(len(name), maxWorkerName)], ""))
}
