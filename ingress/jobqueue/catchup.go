package jobqueue

import (
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/erasure"
	"github.com/holdfast-mq/holdfast/ingress/jobs/restored"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// A restored queue catches up with what has happened since its backup: it removes what was erased, and applies the
// current settings of its tenants. That is the last part of its load, so requests wait, and no timer or background work
// of the queue runs. Each step stores its position with its effects, and the next leader continues.

// catchUpStep is the most jobs, letters, records or tenants that one step visits.
const catchUpStep = 128

func (q *Queue) loadRestore() {
	value, _ := q.rows.Get(restored.StateKey())
	q.restore = restored.ParseState(value)
}

func (q *Queue) saveRestore() {
	row := q.restore.Row()
	q.rows.Put(row.Key, row.Value)
}

// noteUse is called when a job leaves the queue; see restored.State.Used.
func (q *Queue) noteUse() {
	if r := &q.restore; !r.Used && r.Phase == restored.CaughtUp && !r.Backup.IsZero() {
		r.Used = true
		q.saveRestore()
	}
}

// MustCatchUp reports whether the load of the queue has to wait for CatchUp.
func (q *Queue) MustCatchUp() bool { return q != nil && q.restore.Phase != restored.CaughtUp }

// CatchUp calls done once the queue has caught up. Its consumers, its history and its dead letters are loaded.
func (q *Queue) CatchUp(marks erasure.Marks, done func()) {
	marks = marks.After(q.restore.UndoneUpTo)
	q.stream.Yield(&catchUpOp{queue: q, marks: marks, tenants: marks.ByTag(), done: done})
}

// catchUpOp is one step of CatchUp.
type catchUpOp struct {
	plan.OpBase
	queue   *Queue
	marks   erasure.Marks
	tenants map[erasure.TenantTag]int64 // see erasure.Marks.ByTag
	done    func()
}

// Plan implements plan.Op.
func (o *catchUpOp) Plan(p *plan.Planner) uint64 {
	q, state := o.queue, &o.queue.restore
	if q.stream.Gone || q.stream.Plan() == nil {
		return 0
	}
	for n, read := 0, 0; n < catchUpStep && read < plan.StepBytes && !p.Full() && q.MustCatchUp(); n++ {
		size, found := o.visitNext()
		read += size
		if !found {
			state.Phase = state.Phase.Next()
			state.Next, state.After = 0, jobs.Name{}
		}
	}
	if !q.MustCatchUp() {
		restored.DeleteInputs(q.rows)
		if q.limits.store.Any() { // they may be those of the replaced queue
			q.limits.notify((*jobs.Scheduler).ValuesReassigned)
		}
	}
	q.saveRestore()
	return max(q.history.DependsOn(), q.deadLetters.DependsOn())
}

// visitNext handles the next item of the phase, and returns its size.
func (o *catchUpOp) visitNext() (size int, found bool) {
	q := o.queue
	switch phase := q.restore.Phase; {
	case phase == restored.Letters:
		return o.visitMessage(q.deadLetters.Plan(), o.visitLetter)
	case phase == restored.Jobs:
		return o.visitMessage(q.planned, o.visitJob)
	case phase == restored.CurrentTenants:
		return 0, o.applyCurrentTenant()
	case len(o.marks) == 0:
		return 0, false
	case phase == restored.KeptJobs:
		return o.visitKept()
	case phase == restored.Records:
		return o.visitHistory()
	default:
		return 0, o.eraseMessageIDs() || o.clearErasedTenant()
	}
}

// visitMessage visits the next message of a stream, which may be nil.
func (o *catchUpOp) visitMessage(s *plan.Stream, visit func(*record.Message)) (size int, found bool) {
	state := &o.queue.restore
	if s == nil || state.Next > s.State().LastSeq {
		return 0, false
	}
	if state.Next > s.Applied().LastSeq { // this step has stored the rest
		return plan.StepBytes, true
	}
	var m *record.Message
	m, state.Next = s.Search(state.Next, nil, catchUpStep)
	if m == nil || s.Planned(m.Seq) == nil {
		return 0, true
	}
	visit(m)
	return len(m.Header) + len(m.Payload), true
}

func (o *catchUpOp) isErased(info *jsapi.JobInfo) bool {
	return o.marks.Covers(o.queue.stream.Target.Lineage, info)
}

func (o *catchUpOp) visitLetter(m *record.Message) {
	q := o.queue
	letter, info := q.deadLetters.Get(m.Seq), q.deadLetters.Describe(m)
	q.rules.DescribeHeaders(info, m)
	if o.isErased(info) && q.control.EraseLetter(letter) {
		q.restore.Omitted.DeadLetters++
	}
}

// visitJob removes a job that was erased. Any other job loses the record that it has got in the replaced queue.
func (o *catchUpOp) visitJob(m *record.Message) {
	q, info := o.queue, new(jsapi.JobInfo)
	q.history.Describe(info, m)
	info.RedrivenFrom = q.steps.EarlierSeqs(m.Seq)
	if _, isJob := q.rules.Read(m); !isJob {
		info.State = jsapi.JobSchedule
	}
	if !o.isErased(info) {
		q.history.Reopen(m.Seq)
		return
	}
	q.dropLease(m)
	q.control.EraseStored(m, info)
	q.restore.Omitted.Jobs++
}

// visitKept visits the next job that is kept for an undo or a redrive.
func (o *catchUpOp) visitKept() (size int, found bool) {
	q := o.queue
	seq := q.kept.store.Next(q.restore.Next)
	q.restore.Next = seq + 1
	info := q.removals.DescribeJob(seq)
	if info == nil {
		return 0, seq != 0
	}
	if o.isErased(info) {
		controlIndex{q}.EraseRemains(info)
		q.restore.Omitted.Jobs++
	}
	return info.Size, true
}

// dropLease ends the lease that a job had in the backup. No worker holds it.
func (q *Queue) dropLease(m *record.Message) {
	if j := q.consumerWithLease(m.Subject, m.Seq); j != nil && j.scheduler.Running(m.Seq) {
		j.scheduler.Snooze(m.Seq, j.scheduler.Attempt(m.Seq).ConsumerSeq, 0, q.now())
		j.recordChanges()
	}
}

// visitHistory visits the next record, or after the last one the next retained IDs.
func (o *catchUpOp) visitHistory() (size int, found bool) {
	q := o.queue
	size, found = o.visitMessage(q.history.Plan(), o.visitRecord)
	if found {
		return size, true
	}
	q.restore.After, found = q.history.EraseMarkedIDs(o.marks, q.restore.After)
	if found {
		size = plan.StepBytes
	}
	return size, found
}

func (o *catchUpOp) visitRecord(m *record.Message) {
	if q := o.queue; q.control.EraseRecordIf(m, o.isErased) {
		q.restore.Omitted.Records++
	}
}

// eraseMessageIDs visits the next tenant that has sent messages with IDs to digests.
func (o *catchUpOp) eraseMessageIDs() (found bool) {
	q, state := o.queue, &o.queue.restore
	tenant, found := q.digests.nextTenant(erasure.TenantTag(state.Next))
	if !found {
		return false
	}
	if o.tenants[tenant] > state.BackupTime {
		q.digests.eraseIDs(tenant)
	}
	state.Next = uint64(tenant) + 1
	return true
}

func (o *catchUpOp) clearErasedTenant() (found bool) {
	q, state := o.queue, &o.queue.restore
	state.After, found = q.tenants.NextConfigured(state.After)
	if tenant := q.tenants.Settings(state.After).Tenant; found && o.marks[erasure.Tenant(tenant)] > state.BackupTime {
		q.setTenant(jsapi.TenantSettings{Tenant: tenant})
		state.Omitted.Settings++
	}
	return found
}

func (o *catchUpOp) applyCurrentTenant() (found bool) {
	q := o.queue
	settings, found := restored.NextTenant(q.rows, q.restore.After)
	if found {
		q.restore.After = jobs.TenantName(settings.Tenant)
		q.setTenant(settings)
	}
	return found
}

func (q *Queue) setTenant(settings jsapi.TenantSettings) {
	q.applyTenants(q.tenants.Replacement(settings), func(j *jobConsumer) bool { return !j.handle.Gone() })
}

// Done implements plan.Op.
func (o *catchUpOp) Done(*plan.Planner) {
	if q := o.queue; q.MustCatchUp() && !q.stream.Gone {
		q.stream.Yield(o)
	} else {
		o.done()
	}
}

// Fail implements plan.Op. The next leader continues.
func (o *catchUpOp) Fail(bool) {}
