package jobqueue

import (
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/erasure"
	"github.com/holdfast-mq/holdfast/ingress/jobs/restored"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// A restored queue catches up with what has happened since its backup: it ends the jobs that have ended since, and removes
// what was erased. That is the last part of its load, so requests wait, and no timer or background work of the queue runs.
// Each step stores its position with its effects, and the next leader continues.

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
	q.stream.Yield(&catchUpOp{queue: q, marks: marks.After(q.restore.UndoneUpTo), done: done})
}

// catchUpOp is one step of CatchUp.
type catchUpOp struct {
	plan.OpBase
	queue *Queue
	marks erasure.Marks
	done  func()

	hasOutcomes bool // see restored.OutcomeRows
}

// Plan implements plan.Op.
func (o *catchUpOp) Plan(p *plan.Planner) uint64 {
	q, state := o.queue, &o.queue.restore
	if q.stream.Gone || q.stream.Plan() == nil {
		return 0
	}
	o.hasOutcomes = restored.HasOutcomes(q.rows)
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
	case phase == restored.Records:
		return o.visitHistory()
	default:
		return 0, o.clearErasedTenant()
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
