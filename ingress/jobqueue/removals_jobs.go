package jobqueue

import (
	"cmp"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/batches"
	"github.com/holdfast-mq/holdfast/ingress/jobs/kept"
	"github.com/holdfast-mq/holdfast/ingress/jobs/removal"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// This file has the ways in which a job enters a removal, and leaves it without being resumed.

// smallJob is the size up to which the messages of kept jobs are read ahead. That bounds the memory of the rows' cache.
const smallJob = 4 << 10

// ReadAhead implements control.Removals. Most of the rows that a removal looks up do not exist.
func (r *removals) ReadAhead(first, last uint64) {
	q := r.queue
	if state := q.planned.State(); state.Bytes < smallJob*state.Messages {
		q.rows.ReadAhead(rowkind.Saved, first, last)
	}
	for _, kind := range []byte{rowkind.StepHead, rowkind.KeptJob, rowkind.Errors, rowkind.Progress} {
		q.rows.ReadAhead(kind, first, last)
	}
	for j := range q.allConsumers {
		q.planned.JobRows(j.handle.ID()).ReadAhead(rowkind.Job, first, last)
	}
}

// readAheadKept is ReadAhead for a pass over the kept jobs that has reached the job seq.
func (r *removals) readAheadKept(seq uint64) {
	rows, last := r.queue.rows, (seq/removalStep+1)*removalStep-1
	if r.store.Bytes <= smallJob*r.store.Jobs {
		rows.ReadAhead(rowkind.Saved, seq, last)
	}
	rows.ReadAhead(rowkind.KeptJob, seq, last)
	rows.ReadAhead(rowkind.StepHead, seq, last)
}

// Spares implements control.Removals.
func (r *removals) Spares(m *record.Message, options *jsapi.RemovalOptions) bool {
	q := r.queue
	if options.Everything || q.failures.links.RecordOf(m) == nil {
		return false
	}
	return options.Task == "" || options.Task != q.stats.table.Name(m.Subject)
}

// Remove implements control.Removals.
func (r *removals) Remove(current *removal.Removal, m *record.Message, req *jsapi.JobBulkRequest) {
	q := r.queue
	current.Removed++
	root := current.Root()
	if current.Permanent != "" {
		root = removal.Root(0, current.Action)
	}
	job, isJob := q.rules.Read(m)
	switch {
	case !isJob:
		current.Schedules++
		r.keepSchedule(m, root)
		q.planned.Remove(m.Seq)
	case root == removal.Root(0, jsapi.BulkCancel): // nothing comes back, so its batches are cancelled for good
		if req.Children {
			controlIndex{q}.CancelChildren(m.Seq)
		}
		q.late.drop(m.Seq)
		q.cancelJob(m.Subject, m.Seq, endCause{})
	default:
		r.endJob(m, &job, endCause{removal: root, withChildren: req.Children && q.batches.set.HasBatches()})
	}
}

// removeDescendant is Remove for a job that the cascade of a removal has reached. A dead job is left to become a letter.
func (r *removals) removeDescendant(m *record.Message, job *jobs.Job, root uint64) {
	if r.IsDead(m) {
		return
	}
	if current := r.store.Keeper(root); current != nil {
		current.Removed++
	}
	r.endJob(m, job, endCause{removal: root, cascaded: true})
}

// IsDead implements control.Removals.
func (r *removals) IsDead(m *record.Message) bool {
	return len(r.queue.withDead) > 0 && r.queue.storedState(m.Seq) == jsapi.JobDead
}

// endJob ends a job for why.removal, and keeps it if an undo may resume it.
func (r *removals) endJob(m *record.Message, job *jobs.Job, why endCause) {
	q := r.queue
	if current := r.store.Keeper(why.removal); current != nil {
		if omission := r.whyNotKept(m, job); omission != "" {
			current.Omit(m.Seq, omission)
		} else {
			why.keptFor, why.entry = why.removal, r.entryOf(m, job)
		}
	}
	if job.Unique != (jobs.Name{}) {
		q.late.drop(m.Seq)
	}
	if !removal.IsPurge(why.removal) {
		q.cancelJob(m.Subject, m.Seq, why)
		return
	}
	why.state, why.removed, why.unrecorded = jsapi.JobCancelled, true, !r.isRunning(m)
	q.endJob(m.Seq, why)
}

func (r *removals) isRunning(m *record.Message) bool {
	holder := r.queue.consumerWithLease(m.Subject, m.Seq)
	return holder != nil && holder.scheduler.Running(m.Seq)
}

func (r *removals) whyNotKept(m *record.Message, job *jobs.Job) jsapi.Omission {
	q := r.queue
	if r.IsDead(m) {
		return jsapi.OmittedDead
	}
	holder, _ := q.unique.Lookup(job.Unique)
	if holder > m.Seq && !q.journals.FinishesIfReplaced(m.Seq) {
		return jsapi.OmittedReplaced
	}
	return ""
}

// outlastsName reports whether a job must run even if a later job takes its unique name.
func (r *removals) outlastsName(m *record.Message) bool {
	_, isFiring := jsapi.HeaderGet(m.Header, jsapi.HdrScheduler)
	return isFiring || r.queue.journals.FinishesIfReplaced(m.Seq)
}

// entryOf describes the state in which a stored job continues after an undo.
func (r *removals) entryOf(m *record.Message, job *jobs.Job) *kept.Job {
	q, now := r.queue, r.queue.now()
	entry := &kept.Job{Due: q.debounceRows().Due(job)}
	entry.Errors, entry.Progress = q.history.Notes(m.Seq)
	if job.Unique != (jobs.Name{}) && r.outlastsName(m) {
		entry.Late = q.late.takeFor(m)
	} else if job.Unique != (jobs.Name{}) {
		entry.Names = append(entry.Names, job.Unique)
	}
	if q.batches.mayKnowJob(job) {
		info := jsapi.JobInfo{Seq: m.Seq}
		entry.Waiting = q.batches.set.Describe(&info) != batches.Free
		entry.Steps = info.Steps
	}
	if j := q.consumerWithJob(m.Subject, job); j != nil {
		attempts, due := j.scheduler.Progress(job)
		entry.Attempts = attempts
		if due != jobs.WaitingDueTime {
			entry.Due = due
		}
	}
	if r.isRunning(m) {
		entry.Interrupted = true
		entry.Attempts -= min(entry.Attempts, 1)
	}
	workflowDue, stepDue := q.journals.Due(m.Seq), q.steps.Due(m.Seq)
	entry.SuspendedUntil = cmp.Or(workflowDue, stepDue)
	if entry.Interrupted || workflowDue != 0 || stepDue > now {
		entry.Due = 0
	}
	return entry
}

// keepSchedule keeps a schedule that is about to be removed, if its removal keeps anything.
func (r *removals) keepSchedule(m *record.Message, root uint64) {
	q, current := r.queue, r.store.Keeper(root)
	if current == nil {
		return
	}
	var info jsapi.JobInfo
	q.history.Describe(&info, m)
	publish.DescribeSchedule(&info, q.planned, m, q.now())
	entry := &kept.Job{Root: root, Published: m.Time, Size: plan.StoredSize(m.Subject, m.Header, m.Payload)}
	if !info.Due.IsZero() {
		entry.Due = info.Due.Add(info.ClockOffset).UnixNano()
	}
	entry.Late = q.late.Take(m.Seq)
	q.kept.store.Add(m, jobs.TenantName(info.Tenant), entry)
	r.store.Count(current, entry.Size)
}

// noteKept is called for every job that keptJobs has added.
func (r *removals) noteKept(entry *kept.Job) {
	if current := r.store.Keeper(entry.Root); current != nil {
		r.store.Count(current, entry.Size)
	}
}

// noteLeft is called for every job that keptJobs drops or resumes. why is empty if the job is resumed.
func (r *removals) noteLeft(seq uint64, entry *kept.Job, why jsapi.Omission) {
	current := r.store.Keeper(entry.Root)
	if current == nil {
		return
	}
	r.store.Uncount(current, entry.Size)
	if why == "" {
		current.Resumed++
	} else {
		current.Omit(seq, why)
	}
}

// has reports whether a job belongs to a removal.
func (r *removals) has(seq uint64) bool {
	entry, ok := r.queue.kept.store.Get(seq)
	return ok && !entry.Resumed && removal.IsRoot(entry.Root)
}

// omit takes a job out of its removal for good, if it belongs to one.
func (r *removals) omit(seq uint64, why jsapi.Omission) {
	if seq != 0 && r.has(seq) {
		r.queue.kept.cancel(seq, why)
	}
}

// noteStored is called for every new job. It may have taken a name of a removed job.
func (r *removals) noteStored(job *jobs.Job) {
	if r.store.Jobs > 0 && !r.resuming {
		r.omit(r.queue.kept.store.NameHolder(job.ID), jsapi.OmittedReplaced)
		r.omit(r.queue.kept.store.NameHolder(job.Unique), jsapi.OmittedReplaced)
	}
}

// noteLease is called for every job that is delivered. A failure job may undo the work of its failed job from now on.
func (r *removals) noteLease(m *record.Message) {
	if r.store.Jobs == 0 {
		return
	}
	if failed := r.queue.failures.links.RecordOf(m); failed != nil {
		r.omit(failed.Seq, jsapi.OmittedFailureTask)
	}
}

// acceptsLateAck reports whether a reply without a lease finishes a purged job, as it would if the job were in the queue.
func (r *removals) acceptsLateAck(o *ackOp) bool {
	entry, _ := r.queue.kept.store.Get(o.seq)
	return o.kind.isAck() && removal.IsPurge(entry.Root) && !entry.Resumed && entry.Published == o.published
}

// DescribeJob implements control.Removals.
func (r *removals) DescribeJob(seq uint64) *jsapi.JobInfo {
	q := r.queue
	entry, ok := q.kept.store.Get(seq)
	if !ok || entry.Resumed {
		return nil
	}
	m := q.kept.store.Message(seq)
	m.Time = entry.Published
	info := &jsapi.JobInfo{State: jsapi.JobCancelled, Purged: removal.IsPurge(entry.Root), Attempts: entry.Attempts}
	q.history.Describe(info, m)
	q.steps.Describe(info, jobs.Forever)
	if current := r.store.Get(removal.NumberOf(entry.Root)); current != nil {
		info.Ended = current.Time
	}
	return info
}

// HolderOfID implements control.Removals.
func (r *removals) HolderOfID(id jobs.Name) uint64 { return r.queue.kept.store.NameHolder(id) }

// numberOf returns the removal whose undo would resume a job, or 0.
func (r *removals) numberOf(seq uint64) uint64 {
	entry, _ := r.queue.kept.store.Get(seq)
	number := removal.NumberOf(entry.Root)
	if entry.Resumed || number <= r.store.Dropped {
		return 0
	}
	return number
}

// EraseTenant implements control.Removals.
func (r *removals) EraseTenant(tenant string, from []byte) (erased uint64, next []byte) {
	q, k := r.queue, r.queue.kept
	pass := erasedTenant{name: jobs.TenantName(tenant), added: k.store.Added()}
	if k.store.Empty() || k.erased == pass {
		return 0, nil
	}
	if from == nil {
		k.erasing = pass
	}
	bytes := 0
	next = k.store.ScanTenant(pass.name, from, func(seq uint64) bool {
		info := cmp.Or(r.DescribeJob(seq), new(jsapi.JobInfo))
		if info.Tenant == tenant {
			erased++
			bytes += int(controlIndex{q}.EraseRemains(info))
		}
		bytes += info.Size
		return bytes < plan.StepBytes && !q.group.Planner.Full()
	})
	if next == nil && k.erasing == pass {
		k.erased = pass
	}
	return erased, next
}

// An erasedTenant identifies a pass of EraseTenant. Another pass finds nothing until a job is added.
type erasedTenant struct {
	name  jobs.Name
	added uint64
}
