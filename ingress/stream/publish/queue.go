package publish

import (
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/late"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// JobQueue is what a publish needs of a job queue. Its parts are listed in the order in which an enqueue uses them.
type JobQueue interface {
	// FillOptions returns the header block of a new job with the declared options of its task that it is stored with.
	FillOptions(subject string, header []byte) []byte

	EarlierJobs
	JobBatches
	Schedules

	// Digests returns the part that takes the messages of publishes.
	Digests() Digests

	// MayLimitTenants reports whether any tenant may have a limit on its stored jobs.
	MayLimitTenants() bool
	// AdmitTenant returns an error if a tenant has no space for one more job after a number of others, under a
	// multiple of its limit.
	AdmitTenant(tenant string, others, multiple uint64) *jsapi.Error
	// CountRejected counts jobs that were not stored.
	CountRejected(count int, subject string, err *jsapi.Error)
}

// EarlierJobs gives access to the job that a publish or a firing duplicates or replaces.
type EarlierJobs interface {
	// SeqOfID returns the sequence of the stored or recorded job with an ID, or 0.
	SeqOfID(id jobs.Name) uint64
	// CheckSameTask returns an error unless the job seq, which has the ID of a publish, has the task of its subject.
	CheckSameTask(seq uint64, id jobs.Name, subject string) *jsapi.Error
	// TenantOf returns the tenant of a job that is stored or has a record.
	TenantOf(seq uint64) (tenant jobs.Name, known bool)
	// RetryNow ends the backoff of a stored job, and reports whether it had one.
	RetryNow(seq uint64) bool
	// FinishesIfReplaced reports whether a stored job only loses its unique name to a replacement.
	FinishesIfReplaced(seq uint64) bool
	// Running reports whether a planned job has a lease.
	Running(subject string, seq uint64) bool
	// Replace plans the removal of a job.
	Replace(seq uint64)
}

// JobBatches checks a job against its parent and its job batches. It also learns of duplicates and rejected jobs, because a
// batch needs them to know whether all its members have arrived. Only a queue with a history uses it.
type JobBatches interface {
	// AdaptChild returns the job's header block with the labels and the priority that it inherits from its parent, or an
	// error if it cannot have that parent.
	AdaptChild(subject string, header []byte) ([]byte, *jsapi.Error)
	// FreesID reports whether a publish may take the ID of the job seq.
	FreesID(header []byte, seq uint64, id jobs.Name) bool
	// Check adds a publish to its job batches if it is a duplicate: its original joins them in its place. It returns that
	// original, which the batches may find even if duplicateOf is 0, and an error if they reject the publish.
	Check(m record.Message, duplicateOf uint64) (uint64, *jsapi.Error)
	// AdmitJob returns an error if its parent or its batches reject a valid, new job.
	AdmitJob(subject string, header []byte) *jsapi.Error
	// ContinuesBatch reports whether a job joins or awaits a job batch that has begun.
	ContinuesBatch(m record.Message) bool
	// Rejected records jobs that were rejected during Plan, and reports whether any of them was a member of a job batch.
	Rejected(messages ...record.Message) bool
	// Refused is Rejected for a job that never reached the planner.
	Refused(m record.Message)

	// PreviewAdmission returns an AdmitJob for the jobs of one atomic batch, which counts the earlier jobs as stored.
	PreviewAdmission() func(subject string, header []byte) *jsapi.Error
	// CheckAtomic returns an error if the job batches reject the jobs of an atomic batch.
	CheckAtomic(messages []record.Message) *jsapi.Error
	// Retried reports whether an atomic batch is stored already, given that its message m duplicates the job seq. If so, it
	// clears the rejections that earlier repeats of these messages have recorded.
	Retried(messages []record.Message, m record.Message, seq uint64) bool
}

// Schedules is what the late firings of schedules need; see package late.
type Schedules interface {
	// HasFailed reports whether a stored job has had a failed attempt.
	HasFailed(seq uint64) bool
	// AllowsLateFirings reports whether the cluster's feature level allows late firings.
	AllowsLateFirings() bool
	// LateFirings returns their rows.
	LateFirings() *late.Store
	// ResumeLateFirings gives a schedule the late firings of the schedule that it has replaced.
	ResumeLateFirings(schedule uint64, times []int64)
}

// jobTarget is the part of a Target that only a job queue has.
type jobTarget struct {
	JobQueue
	rules           jobs.Rules
	rejectedFanOuts rejectedFanOuts
}

// UseJobs connects the job queue that t.Config describes. Its plan.Stream must have an Indexer.
func (t *Target) UseJobs(queue JobQueue) {
	settings := t.Config.JobQueue()
	t.jobs = &jobTarget{JobQueue: queue, rules: jobs.Rules{
		KeyFromSubject: settings.KeyFromSubject, TenantToken: settings.TenantToken, MaxPriority: settings.MaxPriority,
		History: t.Config.History() != "", MaxAge: t.Config.MaxAge,
	}}
}
