package jobqueue

import (
	"cmp"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/batches"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// maxRejectOps bounds the rejectOps of a queue that wait for the planner. An overload can cause any number.
const maxRejectOps = 4096

// members implements the argument of publish.Target.UseMembers. A member is a job in a batch. A publish that names a batch
// must count there even if it is not stored: the original of a duplicate joins in its place, and a rejected job leaves the
// batch incomplete until it is published again.
type members struct{ *workflows }

func (w *workflows) publishOf(m *record.Message) batches.Publish {
	return batches.Publish{Links: w.links(m), Message: *m}
}

// Check returns the job that a publish duplicates, or 0, and an error if its batches reject it. The original of a duplicate
// joins those batches.
func (w members) Check(m record.Message, duplicateOf uint64) (uint64, *jsapi.Error) {
	if duplicateOf == 0 && !w.batches.HasBatches() {
		return 0, nil
	}
	p := w.publishOf(&m)
	if p.Batches == nil && p.After == nil && p.Parent == nil {
		return duplicateOf, nil
	}
	placed := w.batches.At(p.Links) // the job that already has this position in the batch, or 0
	duplicateOf = cmp.Or(placed, w.batches.Alias(p), duplicateOf)
	if duplicateOf == 0 {
		if w.batches.HasRejected() {
			return 0, w.batches.CheckComplete(p)
		}
		return 0, nil
	}
	if err := w.q.checkParent(p.Parent); err != nil {
		return 0, err
	}
	defer w.changed()
	original := &batches.Original{Seq: duplicateOf}
	if placed == 0 || len(p.Batches) > 1 { // otherwise it has no batch to join
		original = w.original(duplicateOf)
	}
	if err := w.batches.Join(p, original, w.now()); err != nil {
		return 0, err
	}
	w.batches.Adopt(p.Links)
	return duplicateOf, nil
}

// FreesID reports whether a publish may take the ID of the job seq: it asks for that, and the job is dead or cancelled.
func (w members) FreesID(header []byte, seq uint64) bool {
	if !jobs.ReusesID(header) {
		return false
	}
	if m := w.q.s.Planned(seq); m != nil {
		job, _ := w.q.rules.Read(m)
		info := jsapi.JobInfo{Seq: seq, Subject: m.Subject}
		jobIndex{w.q}.Describe(&info, &job)
		return info.State == jsapi.JobDead
	}
	info := w.q.history.Record(seq)
	return info != nil && info.State != jsapi.JobDone
}

// needsMember reports whether the batches of a rejected job are incomplete without it. They are not if its parent has lost
// the lease, or another job has its position.
func (w *workflows) lacks(links jobs.Links) bool {
	return (links.Parent == nil || w.q.grants(links.Parent)) && w.batches.At(links) == 0
}

// describeOriginal describes the job that a publish duplicates. If that has left the queue without a record, it counts as
// cancelled. If it is dead and was redriven, the redriven job takes its place.
func (w *workflows) original(seq uint64) *batches.Original {
	o := &batches.Original{Seq: seq, Outcome: jsapi.JobCancelled}
	if m := w.q.s.Planned(seq); m != nil {
		if _, isJob := w.q.rules.Read(m); isJob {
			o.Links = w.links(m)
			o.Outcome = ""
			o.Identity = jobs.Identities(m)[0]
		}
		return o
	}
	info := w.q.history.Record(seq)
	if info == nil {
		return o
	}
	if info.State == jsapi.JobDead && info.ID != "" {
		if redriven := w.q.history.SeqOfID(jobs.IDName(info.Tenant, info.ID)); redriven > seq {
			return w.original(redriven)
		}
	}
	o.Links = jobs.RecordLinks(info)
	o.Outcome = info.State
	o.Letter = info.DeadSeq
	o.Result = batches.ResultOf(info)
	return o
}

// CheckAtomic returns why the batches of jobs that will be stored together reject them.
func (w members) CheckAtomic(messages []record.Message) *jsapi.Error {
	if !w.batches.HasRejected() {
		return nil
	}
	all := make([]batches.Publish, len(messages))
	for i := range messages {
		all[i] = w.publishOf(&messages[i])
	}
	return w.batches.CheckComplete(all...)
}

// Retried reports whether an atomic publish repeats one that is stored: the job seq, which m duplicates, is already in m's
// batches. It then forgets any rejection of these messages by an earlier repeat.
func (w members) Retried(messages []record.Message, m record.Message, seq uint64) bool {
	if !w.batches.Counts(w.links(&m), w.original(seq)) {
		return false
	}
	for i := range messages {
		w.batches.Accept(w.publishOf(&messages[i]))
	}
	return true
}

// Rejected records jobs that were rejected together, and reports whether any was a member. It leaves out a batch for which a
// later one of these jobs waits, because the publisher will send the members again together with that waiter.
func (w members) Rejected(messages ...record.Message) (member bool) {
	var awaited map[jobs.Name]bool
	for i := range slices.Backward(messages) {
		links := w.links(&messages[i])
		unawaited := slices.DeleteFunc(slices.Clone(links.Batches), func(b jobs.Batch) bool { return awaited[b.Name] })
		if len(unawaited) > 0 && w.lacks(links) {
			member = true
			w.batches.Reject(unawaited, jobs.Identities(&messages[i])[0], w.now())
			w.changed()
		}
		for _, b := range links.After {
			if awaited == nil {
				awaited = map[jobs.Name]bool{}
			}
			awaited[b.Name] = true
		}
	}
	return member
}

// Refused is Rejected for a job that never reached the planner.
func (w members) Refused(m record.Message) {
	if links := w.links(&m); links.Batches != nil && w.rejectOps < maxRejectOps {
		w.rejectOps++
		w.q.st.Submit(&rejectOp{w: w.workflows, links: links, identity: jobs.Identities(&m)[0]})
	}
}

// rejectOp records the rejection of a refused job. It is planned in order with the publishes, as the job would have been.
type rejectOp struct {
	plan.OpBase
	w        *workflows
	links    jobs.Links
	identity uint64
}

// Plan implements plan.Op.
func (o *rejectOp) Plan(p *plan.Planner) uint64 {
	if o.w.q.live() && o.w.lacks(o.links) {
		o.w.batches.Reject(o.links.Batches, o.identity, p.Now())
		o.w.changed()
	}
	return o.w.q.st.DependsOn()
}

// Done implements plan.Op.
func (o *rejectOp) Done(*plan.Planner) { o.w.rejectOps-- }

// Fail implements plan.Op.
func (o *rejectOp) Fail(bool) { o.w.rejectOps-- }
