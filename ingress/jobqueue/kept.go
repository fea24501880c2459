package jobqueue

import (
	"cmp"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobqueue/deadletter"
	"github.com/holdfast-mq/holdfast/ingress/jobqueue/history"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/batches"
	"github.com/holdfast-mq/holdfast/ingress/jobs/journal"
	"github.com/holdfast-mq/holdfast/ingress/jobs/kept"
	"github.com/holdfast-mq/holdfast/ingress/jobs/removal"
	"github.com/holdfast-mq/holdfast/ingress/jobs/steps"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// The pause between two checks whether dead letters were removed, and its addition for each root that the last sweep read.
// The dead-letter stream cannot report a removal, because its queue need not be loaded.
const (
	keptPoll        = 2 * time.Second
	keptPollPerRoot = 10 * time.Millisecond
)

// keptJobs keeps the descendants that the death of a workflow cancels (package kept), and resumes them with its redrive. The
// type removals uses keep, resume and drop for the jobs of a purge or a bulk cancel.
//
//  1. addRoot is called when the workflow dies, and endRoot when it leaves the queue.
//  2. keep is called for each descendant that its cascade cancels. The job ends as cancelled, but its saved state stays.
//  3. resume makes a new job of it, when package deadletter redrives the root.
//  4. Otherwise a sweepKeptOp drops it, once the root has no dead letter.
//
// A job that was running may still save steps or finish until its lease ends. If it is resumed before that, the new job is
// held until then, and gets what the old run has saved.
//
// A root is kept itself if an ancestor dies before the root has a dead letter. It then stays a root until it is resumed or
// dropped, so that the ancestor's redrive resumes its jobs too.
type keptJobs struct {
	queue *Queue
	store *kept.Store

	stopped []uint64 // the jobs that releaseStopped has to check

	erasing, erased erasedTenant // the latest pass of removals.EraseTenant that has begun, and that has ended

	polling  bool                // the timer is set, or a sweep is in flight
	swept    deadletter.Removals // at the start of the last sweep
	upToDate bool                // no root has ended without a letter since then
}

// reload discards the planned state, after the plan was rebuilt.
func (k *keptJobs) reload() {
	k.store.Reload()
	k.upToDate = false
	k.schedulePoll(0)
}

// addRoot starts the cascade of a job that has just died, and whose descendants end with it.
func (k *keptJobs) addRoot(seq uint64) {
	set := k.queue.batches.set
	set.Cascade(seq, seq)
	if set.Keeping(seq) { // otherwise it has no children
		k.store.PutRoot(seq, kept.Unmoved)
		k.schedulePoll(0)
	}
}

// endRoot is called once a job is neither in the queue nor kept. letter is the sequence of its dead letter, or 0.
func (k *keptJobs) endRoot(seq, letter uint64) {
	if !k.store.HasRoot(seq) {
		return
	}
	if letter == 0 {
		letter, k.upToDate = kept.NoLetter, false
	}
	k.store.PutRoot(seq, letter)
}

// leadsTo reports whether a root is the stored job seq, or is kept for it. If jobs wait for each other's batches in a cycle,
// the root's cascade reaches that dead job. Cancelling it would lose its dead letter, and keep it for itself.
func (k *keptJobs) leadsTo(root, seq uint64) bool {
	return root != 0 && (seq == root || seq == k.topRoot(root))
}

// keep stores a job that is leaving the queue for why.keptFor. Its consumer j, which may be nil, still knows the job.
func (k *keptJobs) keep(m *record.Message, job *jobs.Job, j *jobConsumer, why *endCause) {
	q := k.queue
	entry := cmp.Or(why.entry, new(kept.Job))
	entry.Root = why.keptFor
	if holder := q.consumerWithLease(m.Subject, m.Seq); holder != nil {
		entry.Stopping = holder.scheduler.Running(m.Seq)
	}
	if why.entry == nil && !entry.Stopping && !q.hasSaved(m.Seq) && (j == nil || j.scheduler.Attempt(m.Seq).Number == 0) {
		entry.Due = job.Due
	}
	if q.group.Features.Current() >= removal.Level {
		entry.Published, entry.Size = m.Time, plan.StoredSize(m.Subject, m.Header, m.Payload)
		if job.ID != (jobs.Name{}) && k.store.NameHolder(job.ID) < m.Seq {
			entry.Names = append(entry.Names, job.ID)
		}
	}
	k.store.Add(q.ids.Pin(m), job.Tenant, entry)
	q.removals.noteKept(entry)
	if entry.Stopping || q.journals.Has(m.Seq) {
		why.keepsJournal = true
	}
}

// has reports whether the saved state of a job that has left the queue must stay.
func (k *keptJobs) has(seq uint64) bool {
	_, ok := k.store.Get(seq)
	return ok
}

// topRoot returns the dead job whose redrive would resume the job seq, or 0.
func (k *keptJobs) topRoot(seq uint64) uint64 {
	entry, ok := k.store.Get(seq)
	if !ok || entry.Resumed || removal.IsRoot(entry.Root) {
		return 0
	}
	return cmp.Or(k.topRoot(entry.Root), entry.Root)
}

// Resume implements deadletter.Jobs.
func (d deadJobs) Resume(seq uint64, next *record.Message) (size uint64) {
	entry, _ := d.queue.kept.store.Get(seq)
	return d.queue.kept.resume(seq, &entry, next)
}

// resume gives the state of the kept job seq to the job next, which has just been stored. It returns the size of that state.
func (k *keptJobs) resume(seq uint64, entry *kept.Job, next *record.Message) (size uint64) {
	q, isUndo := k.queue, removal.IsRoot(entry.Root)
	q.batches.set.ReleaseKept(seq, q.now())
	deadJobs{q}.Redriven(seq, next)
	k.detach(seq, entry, "")
	awaited, due := q.steps.Suspension(seq)
	saved := q.steps.Export(seq)
	q.steps.End(seq)
	q.steps.Import(next.Seq, steps.Origin{Seq: seq, Saved: saved})
	var ended *jsapi.JobInfo
	if !isUndo {
		ended = q.history.RecordIf(seq, "")
	}
	q.outputs.redrive(next.Seq, steps.Origin{Seq: seq}, ended)
	size = uint64(len(saved)) + q.journals.CopyTo(q.journals, seq, next.Seq)
	if entry.Stopping {
		entry.Resumed, entry.Entries = true, q.journals.Entries(seq)
		k.store.Update(seq, entry)
		k.suspend(next.Seq, "", jobs.Forever)
		return size
	}
	k.forget(seq)
	if !isUndo || entry.Interrupted { // its steps get new attempts
		k.noteRedrive(next.Seq)
	}
	awaitedBatches := entry.Steps
	switch {
	case !isUndo:
		due = max(due, entry.Due)
		if ended != nil && ended.State == jsapi.JobCancelled {
			awaitedBatches = ended.Steps
		}
	case !entry.Waiting:
		awaitedBatches = nil
	}
	k.suspend(next.Seq, awaited, due)
	if len(awaitedBatches) > 0 && q.journals.Entries(next.Seq) == 0 { // a workflow registers its waits again
		k.restoreBatchWait(next.Seq, awaitedBatches)
	}
	return size
}

// detach takes a job from its root. why is empty if the job is resumed.
func (k *keptJobs) detach(seq uint64, entry *kept.Job, why jsapi.Omission) {
	k.store.Detach(seq, entry)
	k.endRoot(seq, 0)
	k.queue.removals.noteLeft(seq, entry, why)
}

func (k *keptJobs) noteRedrive(seq uint64) {
	if q := k.queue; q.journals.Entries(seq) > 0 {
		q.journals.Note(seq, journal.Note{Kind: "redrive"}, q.now())
	}
}

// suspend delays a resumed job until a time, or until it has the signal awaited.
func (k *keptJobs) suspend(seq uint64, awaited string, until int64) {
	if q := k.queue; until > q.now() {
		q.steps.Suspend(seq, awaited, until)
		if status, _ := q.batches.set.Status(seq); status == batches.Free {
			k.moveJob(seq, until)
		}
	}
}

// restoreBatchWait makes the job next wait for the batches of its latest step again.
func (k *keptJobs) restoreBatchWait(next uint64, names []string) {
	c := k.queue.batches
	if wait, rejection := c.prepareWait(next, names); rejection == "" && c.set.Suspend(next, wait.batches, c.now()) {
		k.moveJob(next, jobs.WaitingDueTime)
	}
	c.scheduleNextStep()
}

func (k *keptJobs) moveJob(seq uint64, due int64) {
	q := k.queue
	m := q.plannedMessage(seq)
	job, _ := q.rules.Read(m)
	if j := q.consumerWithJob(m.Subject, &job); j != nil {
		j.scheduler.Move(&job, due, q.now())
		j.recordAndRequestDispatch()
	}
}

// cancel is drop for a job whose descendants must not be resumed either, if they end with it.
func (k *keptJobs) cancel(seq uint64, why jsapi.Omission) {
	if q := k.queue; k.has(seq) && q.journals.CancelsChildren(seq) {
		controlIndex{q}.CancelChildren(seq)
	}
	k.drop(seq, why)
}

// drop deletes a kept job that has not been resumed. It does nothing for any other job.
func (k *keptJobs) drop(seq uint64, why jsapi.Omission) {
	q := k.queue
	entry, ok := k.store.Get(seq)
	if !ok || entry.Resumed {
		return
	}
	if removal.IsRoot(entry.Root) && q.failures.links.FailureSeq(seq) != 0 { // no undo can withdraw its failure job any more
		q.batches.markChildrenHandled(seq)
	}
	q.batches.set.ReleaseKept(seq, q.now())
	q.batches.set.DropKept(seq)
	q.batches.scheduleNextStep()
	q.steps.End(seq)
	k.detach(seq, &entry, why)
	k.forget(seq)
	q.failures.endFailureJob(seq)
}

// forget deletes the last rows of a kept job, and its journal unless a failure job still needs that.
func (k *keptJobs) forget(seq uint64) {
	k.store.Delete(seq)
	k.queue.failures.links.EndFailed(seq)
}

// successorOf returns the job that has the state of a kept job whose lease lasts: the job itself, or the job that was made
// of it and is still held. It returns 0 if there is none.
func (k *keptJobs) successorOf(seq uint64, entry *kept.Job) uint64 {
	if !entry.Resumed {
		return seq
	}
	if next := k.queue.steps.Latest(seq); next != 0 && k.queue.steps.Due(next) == jobs.Forever {
		return next
	}
	return 0
}

// A lateReply is a reply from the run that a kept job had when it was cancelled.
type lateReply struct {
	checkpoint []byte         // nil unless the reply saves one and does not suspend the job
	notifies   bool           // its answer reports the cancel
	finished   *history.Reply // set if it is the ack of a handler that has returned
}

// handleLateReply saves what a run has achieved after its job was kept, so that a redrive does not repeat it.
func (k *keptJobs) handleLateReply(seq uint64, reply lateReply) {
	q := k.queue
	entry, _ := k.store.Get(seq)
	next := k.successorOf(seq, &entry)
	// A handler that knows of the cancel may return without having done its work, and a failure job may undo that work.
	// A purge has no failure jobs, and counts any ack, as it does for a job that it has not kept.
	returned := reply.finished != nil && (!entry.Notified || removal.IsPurge(entry.Root))
	finished := returned && q.failures.links.FailureSeq(seq) == 0
	switch {
	case next == 0:
	case returned && !finished:
		q.removals.omit(next, jsapi.OmittedFinished)
	case finished && q.plannedMessage(next) != nil:
		q.endJob(next, endCause{state: jsapi.JobDone, result: reply.finished.Result, truncated: reply.finished.Truncated})
	case finished:
		m := k.store.Message(next)
		links, id := q.batches.linksOf(m), q.rules.ID(m.Subject, m.Header)
		if q.removals.has(next) { // ackOp.recordRemovedRun has changed its record
			k.cancel(next, jsapi.OmittedFinished)
		} else {
			k.drop(next, jsapi.OmittedFinished)
			q.history.Finish(next, id, reply.finished)
		}
		q.batches.correctToDone(next, links, reply.finished)
	default:
		if reply.checkpoint != nil {
			q.steps.Save(next, reply.checkpoint)
		}
		if reply.notifies && !entry.Notified {
			entry.Notified = true
			k.store.Update(seq, &entry)
		}
	}
}

// noteStopped is called by a scheduler when the last lease of a job ends. A callback must not change a scheduler, so it only
// notes the job for releaseStopped.
func (k *keptJobs) noteStopped(seq uint64) {
	if k.has(seq) {
		k.stopped = append(k.stopped, seq)
	}
}

// releaseStopped lets the jobs run that were held for the leases which have ended.
func (k *keptJobs) releaseStopped() {
	q, noted := k.queue, k.stopped
	k.stopped = nil
	for _, seq := range noted {
		entry, ok := k.store.Get(seq)
		if !entry.Resumed {
			entry.Stopping = false
			if ok {
				k.store.Update(seq, &entry)
			}
			continue
		}
		next := k.successorOf(seq, &entry)
		if next != 0 {
			q.journals.CopyTail(seq, next, entry.Entries, q.now())
			q.steps.Suspend(next, "", 0)
			k.noteRedrive(next)
		}
		k.forget(seq)
		if q.plannedMessage(next) != nil {
			k.moveJob(next, q.now())
		}
	}
}

// schedulePoll sets the timer while there are rows. roots is the number that the last sweep has read.
func (k *keptJobs) schedulePoll(roots int) {
	if q := k.queue; !k.polling && k.store.HasRoots() && !q.stream.Gone {
		k.polling = true
		q.group.Timers.Set(k, q.now()+int64(keptPoll+time.Duration(roots)*keptPollPerRoot))
	}
}

// Due implements leader.Timer. It starts a sweep if a root may have lost its dead letter.
func (k *keptJobs) Due(int64) {
	q := k.queue
	removals := q.deadLetters.Removals()
	unchanged := k.upToDate && removals == k.swept
	if unchanged || !q.canChange() {
		k.polling = false
		k.schedulePoll(0)
		return
	}
	k.swept, k.upToDate = removals, true
	q.submitBackgroundOp(&sweepKeptOp{kept: k})
}

// sweepKeptOp is one step of a pass over the roots, which drops those without a dead letter, and their jobs.
type sweepKeptOp struct {
	plan.OpBase
	kept  *keptJobs
	from  uint64
	roots int // read by the earlier steps
	// The results of Plan.
	next uint64 // the root with which the next step begins, or 0
	read int
}

// Plan implements plan.Op.
func (o *sweepKeptOp) Plan(p *plan.Planner) uint64 {
	k, q := o.kept, o.kept.queue
	o.next, o.read = 0, 0
	if !q.canChange() {
		k.upToDate = false
		return 0
	}
	root, letter := k.store.NextRoot(o.from)
	for work, bytes := 0, 0; root != 0 && work < batches.MaxStep && bytes < plan.StepBytes && !p.Full(); work++ {
		stays := letter == kept.Unmoved
		if !stays {
			var size int
			stays, size = q.deadLetters.HasLetterOf(root, letter)
			bytes += size
		}
		if seq := k.store.NextJob(root, 0); !stays && seq != 0 {
			k.drop(seq, jsapi.OmittedExpired)
			continue
		}
		if !stays {
			k.store.DeleteRoot(root)
		}
		o.read++
		root, letter = k.store.NextRoot(root + 1)
	}
	o.next = root
	return q.deadLetters.DependsOn()
}

// Done implements plan.Op.
func (o *sweepKeptOp) Done(*plan.Planner) {
	k := o.kept
	if o.next != 0 {
		k.queue.group.Post(func() {
			k.queue.submitBackgroundOp(&sweepKeptOp{kept: k, from: o.next, roots: o.roots + o.read})
		})
		return
	}
	k.polling = false
	k.schedulePoll(o.roots + o.read)
}

// Fail implements plan.Op. The next leader continues.
func (o *sweepKeptOp) Fail(bool) {}
