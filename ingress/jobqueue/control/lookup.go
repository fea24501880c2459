package control

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/defaultid"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/declare"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// maxName is the longest ID, tenant or key in bytes.
const maxName = 255

// decodeJobRequest reads the body of a request about one job into req, which contains ref.
func (q *Queue) decodeJobRequest(call *api.Call, req any, ref *jsapi.JobRef) *jsapi.Error {
	if err := jsapi.DecodeStrict(call.Body, req); err != nil {
		return err
	}
	return q.checkRef(call.Req.Verb, ref)
}

func (q *Queue) checkRef(verb jsapi.Verb, ref *jsapi.JobRef) *jsapi.Error {
	tenantWithSeq := ref.Seq != 0 && ref.Tenant != ""
	switch {
	case ref.Unique+ref.Task != "":
		if ref.Unique == "" || *ref != (jsapi.JobRef{Unique: ref.Unique, Task: ref.Task, Tenant: ref.Tenant}) {
			return badRequest(`"unique" needs the job's "task", and otherwise takes only its "tenant"`)
		}
		_, err := declare.FilterOf(q.stream.Config(), ref.Task)
		return err
	case ref.Batch != "":
		return q.checkBatchRef(verb, ref)
	case (ref.Seq == 0) == (ref.ID == "") || tenantWithSeq:
		return badRequest(`name the job either by "seq", or by "id" and its "tenant" if it has one`)
	case max(len(ref.ID), len(ref.Tenant)) > maxName:
		return badRequest(`"id" and "tenant" have at most %d bytes`, maxName)
	case ref.ID != "" && !q.env.History.On():
		return badRequest(`"id" needs a queue with history: name the job by "seq", or set the queue's metadata %s`,
			jsapi.MetaHistory)
	}
	return nil
}

// jobOp is the part that all operations about one job share.
type jobOp struct {
	plan.OpBase
	queue       *Queue
	call        *api.Call
	ref         jsapi.JobRef
	journalFrom *int // see jsapi.JobInfoRequest.JournalFrom
	// shownSignal, unless it is nil, names the only signal that info may have, so that a request need not read them all.
	shownSignal *string
	// Results of Plan.
	info  *jsapi.JobInfo
	batch *jsapi.BatchInfo // in place of info, if ref names a batch
	err   *jsapi.Error

	redriveWarnings []string
	resultSize      int
}

// lookupJob finds the job that ref names, in the queue or in its history, and sets info or err. It returns the job's
// message if the job is still in the queue.
func (o *jobOp) lookupJob() *record.Message {
	q, seq := o.queue, o.ref.Seq
	s := q.planned()
	o.info, o.err = nil, nil
	if s == nil {
		o.err = jsapi.NewError(jsapi.CodeStreamNotFound)
		return nil
	}
	switch ref := &o.ref; {
	case ref.Unique != "":
		filter, _ := declare.FilterOf(q.stream.Config(), ref.Task) // checkRef has validated the task
		name := jobs.UniqueName(ref.Tenant, strings.Replace(filter, "*", ref.Tenant, 1), ref.Unique)
		seq, _ = jobs.Unique{Rows: s.JobRows(0)}.Lookup(name)
	case seq == 0:
		seq = q.seqOfID(s, jobs.TenantName(ref.Tenant), ref.ID)
	case ref.Follow:
		seq = q.followRedrives(s, seq)
	}
	if m := s.Planned(seq); m != nil {
		o.info = o.describeInDetail(m)
		q.env.Index.DescribeRelatives(o.info, m)
		return m
	}
	o.info = q.describeEnded(seq)
	if o.info == nil {
		o.err = jsapi.WithText(jsapi.CodeNoMessageFound, o.whyUnknown(s))
	} else {
		q.env.Index.DescribeRelatives(o.info, nil)
		o.info.HasOutput = o.info.HasOutput || q.env.Output.Has(seq) // a cancelled run may emit after its record
	}
	return nil
}

// describeEnded returns the info of a job that has a record or is kept, or nil.
func (q *Queue) describeEnded(seq uint64) *jsapi.JobInfo {
	if info := q.env.History.Record(seq); info != nil {
		return info
	}
	return q.env.Removals.DescribeJob(seq)
}

// seqOfID returns the sequence of a tenant's last stored, recorded or kept job with an ID, which may be a default ID, or 0.
func (q *Queue) seqOfID(s *plan.Stream, tenant jobs.Name, id string) uint64 {
	name := tenant.ID(id)
	if seq := max(q.env.History.SeqOfID(name), q.env.Removals.HolderOfID(name)); seq != 0 {
		return seq
	}
	if seq, owner := q.findDefaultID(s, id); owner == tenant {
		return seq
	}
	return 0
}

// findDefaultID returns the job that was stored with a default ID and its tenant, or zeros.
func (q *Queue) findDefaultID(s *plan.Stream, id string) (seq uint64, tenant jobs.Name) {
	seq = defaultid.SeqOf(id)
	if seq == 0 {
		return 0, tenant
	}
	if m := s.Planned(seq); m != nil && q.env.IDs.Of(m) == id {
		return seq, q.env.Rules.Tenant(m.Subject, m.Header)
	}
	if r := q.describeEnded(seq); r != nil && (defaultid.Names(id, r) || r.ID == id) {
		return seq, jobs.TenantName(r.Tenant)
	}
	return 0, tenant
}

// followRedrives returns the sequence of a redriven job's latest successor, or seq if there is none.
func (q *Queue) followRedrives(s *plan.Stream, seq uint64) uint64 {
	if s.Planned(seq) != nil {
		return seq
	}
	return cmp.Or(q.env.Steps.Latest(seq), q.env.History.Latest(seq), seq)
}

// findRetained is called if lookupJob finds nothing. It returns the outcome of a job whose ID is still taken, or nil.
func (o *jobOp) findRetained() *jsapi.JobInfo {
	if o.ref.ID == "" {
		return nil
	}
	history, id := o.queue.env.History, jobs.IDName(o.ref.Tenant, o.ref.ID)
	info := history.Outcome(history.SeqOfID(id), id)
	if info != nil {
		info.ID, info.Tenant = o.ref.ID, o.ref.Tenant
	}
	return info
}

func (o *jobOp) whyUnknown(s *plan.Stream) string {
	const byMsgID = " as its Holdfast-Id; JOB.LIST also finds a stored job by its Nats-Msg-Id"
	switch ref, last, retained := &o.ref, s.State().LastSeq, o.findRetained(); {
	case retained != nil:
		return fmt.Sprintf("job %d, which has the ID %q, is %s, and the history has removed its record to make space",
			retained.Seq, ref.ID, retained.State)
	case ref.Unique != "":
		return fmt.Sprintf("no job of task %q and this tenant holds the unique name %.255q, which is free once its job ends",
			ref.Task, ref.Unique)
	case ref.ID != "" && ref.Tenant != "":
		return fmt.Sprintf("no job or record of tenant %q has the ID %q"+byMsgID, ref.Tenant, ref.ID)
	case ref.ID != "":
		return fmt.Sprintf("no job or record without a tenant has the ID %q"+byMsgID, ref.ID)
	case s.Skipped.Contains(ref.Seq):
		return fmt.Sprintf("there is no job %d: the queue was restored from a backup that ends at job %d",
			ref.Seq, s.Skipped.First-1)
	case ref.Seq > last:
		return fmt.Sprintf("there is no job %d: the queue's last sequence is %d", ref.Seq, last)
	case o.queue.env.History.On():
		return fmt.Sprintf("job %d has left the queue, and its history has no record of it", ref.Seq)
	default:
		return fmt.Sprintf("job %d has left the queue, which keeps no history (%s)", ref.Seq, jsapi.MetaHistory)
	}
}

// Done implements plan.Op.
func (o *jobOp) Done(*plan.Planner) {
	if o.err != nil {
		o.call.Error(o.err)
		return
	}
	if o.batch != nil {
		o.call.Answer(jsapi.BatchInfoResponse{Response: jsapi.NewResponse(o.call.Req.Verb), BatchInfo: o.batch})
		return
	}
	if j := o.info.Journal; j != nil && o.journalFrom == nil { // other requests may share the info of a record
		o.info = new(*o.info)
		o.info.Journal = &jsapi.JobJournal{Entries: j.Entries, Bytes: j.Bytes, Omitted: j.Omitted}
	}
	queueID := o.queue.stream.Target.Lineage.ID()
	o.call.Answer(infoResponse{jsapi.NewResponse(o.call.Req.Verb), o.info, queueID, o.redriveWarnings, o.resultSize})
}

// infoResponse is a jsapi.JobInfoResponse with the ID of its queue.
type infoResponse struct {
	jsapi.Response
	*jsapi.JobInfo
	QueueID string `json:"queue_id"`
	// RedriveWarnings name the failures that the redrive of a dead job would replay.
	RedriveWarnings []string `json:"redrive_warnings,omitempty"`
	// ResultSize takes the place of a result above hdrMaxResult.
	ResultSize int `json:"result_size,omitempty"`
}

// Fail implements plan.Op.
func (o *jobOp) Fail(bool) { o.call.Abandon() }
