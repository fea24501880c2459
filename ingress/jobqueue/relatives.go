package jobqueue

import (
	"cmp"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/batches"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// The methods through which a redrive finds the relatives of a job. deadletter.Jobs documents them.

func (d deadJobs) Batches() *batches.Set { return d.queue.batches.set }

func (d deadJobs) Links(job *record.Message) jobs.Links { return d.queue.batches.linksOf(job) }

func (d deadJobs) BatchName(job *record.Message, text string) jobs.Name {
	owner := jobs.Job{Tenant: d.queue.rules.Tenant(job.Subject, job.Header)}
	return owner.Batches([]string{text})[0].Name
}

func (d deadJobs) LatestWait(seq uint64) (names []jobs.Name) {
	if !d.queue.batches.set.HasBatches() {
		return nil
	}
	if m := d.queue.plannedMessage(seq); m != nil {
		info := jsapi.JobInfo{Seq: seq}
		d.queue.batches.set.Describe(&info)
		for _, text := range info.Steps {
			names = append(names, d.BatchName(m, text))
		}
	} else if info := d.queue.history.RecordIf(seq, ""); info != nil {
		for _, text := range info.Steps {
			names = append(names, jobs.BatchName(info.Tenant, text))
		}
	}
	return names
}

func (d deadJobs) State(seq uint64) jsapi.JobState { return d.queue.storedState(seq) }

func (d deadJobs) Restarted(seq uint64) {
	c := d.queue.batches
	c.set.AbandonChildren(seq)
	c.set.SupersedeChildren(seq)
	c.scheduleNextStep()
}

func (d deadJobs) DeadAncestors(parent uint64) (letters []uint64) {
	const maxDepth = 64
	q := d.queue
	for range maxDepth {
		latest := cmp.Or(q.steps.Latest(parent), q.history.Latest(parent), parent)
		info := q.history.RecordIf(latest, jsapi.JobDead)
		if info == nil || !q.deadLetters.Has(info.DeadSeq) {
			break
		}
		letters = append(letters, info.DeadSeq)
		parent = info.Parent
	}
	return letters
}

// DescribeRelatives implements control.Index.
func (x controlIndex) DescribeRelatives(info *jsapi.JobInfo, m *record.Message) {
	q, set := x.queue, x.queue.batches.set
	if set.HasUnlinked() {
		info.UnfinishedChildren = set.UnfinishedChildren(info.Seq)
	}
	if n := len(info.RedrivenFrom); n > 0 {
		info.RedrivenWith = set.RedrivenWith(info.RedrivenFrom[n-1], jobs.RecordLinks(info))
	}
	if m == nil {
		info.KeptFor, info.Removal = q.kept.topRoot(info.Seq), q.removals.numberOf(info.Seq)
	}
	if info.Purged && info.Removal != 0 {
		info.FailureTask = q.failures.failureTaskOf(q.kept.store.Message(info.Seq))
	}
	q.describeRemovedRun(info)
	if m != nil {
		info.CancelsChildren = q.journals.CancelsChildren(m.Seq)
		info.FailureTask = q.failures.failureTaskOf(m)
	}
}

// CancelKept implements control.Index.
func (x controlIndex) CancelKept(seq uint64) { x.queue.kept.cancel(seq, jsapi.OmittedCancelled) }

func (d deadJobs) HasSaved(seq uint64) bool { return d.queue.hasSaved(seq) }

func (d deadJobs) HasEnded(seq uint64) (ended, known bool) {
	q := d.queue
	seq = cmp.Or(q.steps.Latest(seq), q.history.Latest(seq), seq)
	if q.plannedMessage(seq) != nil {
		return false, true
	}
	last := q.history.Record(seq)
	if last == nil {
		return false, false
	}
	return last.State != jsapi.JobDead || !q.deadLetters.Has(last.DeadSeq), true
}
