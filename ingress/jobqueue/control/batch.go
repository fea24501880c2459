package control

import (
	"cmp"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/batches"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// cancelWait is how long the reply to the cancel of a batch waits for its members to end. Clients give up after 5 s.
const cancelWait = 2 * time.Second

// requireBatches returns an error if this queue cannot use batches. what names the field or verb that needs them.
func (q *Queue) requireBatches(what string) *jsapi.Error {
	if !q.env.History.On() {
		return badRequest("%s needs a queue with history: set the queue's metadata %s", what, jsapi.MetaHistory)
	}
	return nil
}

// checkBatch validates the name of a batch in a field of a request.
func (q *Queue) checkBatch(field, name string) *jsapi.Error {
	if !jobs.ValidBatchName(name) {
		return badRequest("invalid %s %.64q: use a name of 1 to %d bytes without commas or spaces", field, name, maxName)
	}
	return q.requireBatches(field)
}

// checkBatchRef validates a reference to a batch in a request with a verb.
func (q *Queue) checkBatchRef(verb jsapi.Verb, ref *jsapi.JobRef) *jsapi.Error {
	switch {
	case verb != jsapi.VerbJobInfo && verb != jsapi.VerbJobCancel:
		return badRequest(`%s does not accept "batch": name a job by "seq" or "id"`, verb)
	case ref.Seq != 0 || ref.ID != "":
		return badRequest(`"batch" cannot be combined with "seq" or "id": name either a batch or a job`)
	}
	return q.checkBatch(`"batch"`, ref.Batch)
}

// findBatch returns the planned info of a batch.
func (q *Queue) findBatch(tenant, name string) (*jsapi.BatchInfo, *jsapi.Error) {
	if q.planned() == nil {
		return nil, jsapi.NewError(jsapi.CodeStreamNotFound)
	}
	info := q.env.Batches.Info(jobs.BatchName(tenant, name))
	if info == nil {
		owner := "without a tenant"
		if tenant != "" {
			owner = fmt.Sprintf("of tenant %.255q", tenant)
		}
		return nil, jsapi.WithText(jsapi.CodeNoMessageFound, fmt.Sprintf(
			"there is no batch %q %s: it has had no member, or was forgotten after %s or a purge",
			name, owner, jsapi.MetaBatchKeep))
	}
	info.Batch, info.Tenant = name, tenant
	return info, nil
}

// lookupBatch sets batch or err. For a CANCEL it first starts to cancel the batch. It reports whether members are
// pending.
func (o *infoOp) lookupBatch() (pending bool) {
	q := o.queue
	if o.cancels && q.planned() != nil {
		o.err = q.checkDeletable()
		if o.err != nil {
			return false
		}
		if name := jobs.BatchName(o.ref.Tenant, o.ref.Batch); o.withDescendants {
			q.env.Index.CancelTree(name)
		} else {
			q.env.Index.CancelBatch(name)
		}
	}
	o.batch, o.err = q.findBatch(o.ref.Tenant, o.ref.Batch)
	return o.err == nil && o.batch.Pending > 0
}

// BatchEnded is called when the end of a batch's last pending member has been planned.
func (q *Queue) BatchEnded(name jobs.Name) { q.wakeWaiters(watched{batch: name}) }

// batchSource is the source of the members or waiters of a batch. It sets err if there is no such batch.
func (o *listOp) batchSource(s *plan.Stream) source {
	q, req := o.queue, &o.req
	role := batches.Member
	if req.After != "" {
		role = batches.Waiter
	}
	text := cmp.Or(req.Batch, req.After)
	_, o.err = q.findBatch(req.Tenant, text)
	name := jobs.BatchName(req.Tenant, text)
	return seqSource(func(from uint64) uint64 { return q.env.Batches.Next(name, role, from) },
		func(seq uint64) { o.addJobOrRecord(s, seq) })
}
