package control

import (
	"cmp"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jobs/erasure"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// bulkStep is the most jobs that a JOB.BULK changes in one commit.
const bulkStep = 32

func (q *Queue) changeInBulk(call *api.Call) *jsapi.Error {
	o := &bulkOp{queue: q, call: call}
	req := &o.req
	err := jsapi.DecodeStrict(call.Body, req)
	if err != nil {
		return err
	}
	o.wanted, err = q.storedSelector(&jsapi.JobListRequest{State: req.State, View: req.View, Tenant: req.Tenant})
	err = cmp.Or(err, q.checkBulkErase(req), checkBulk(req), q.prepareRemoval(req), o.requireText(req))
	if err != nil {
		return err
	}
	slices.Sort(req.Seqs)
	// Removing the oldest job first would release the next one of its key, or fail the jobs that wait for its batch.
	if req.Action != "run" {
		slices.Reverse(req.Seqs)
	}
	o.applied.left = slices.Compact(req.Seqs)
	o.applied.Response = jsapi.NewResponse(call.Req.Verb)
	if req.SecondPass != nil {
		return q.submitSecondPass(o)
	}
	var marks []erasure.Key
	if req.Erase {
		marks = append(marks, erasure.Tenant(req.Tenant))
	}
	q.submitAfterMarking(marks, o, call)
	return nil
}

func checkBulk(req *jsapi.JobBulkRequest) *jsapi.Error {
	switch runs := req.Action == "run"; {
	case !runs && req.Action != jsapi.BulkCancel && req.Action != jsapi.BulkPurge:
		return badRequest(`invalid "action" %.64q: use run, cancel or purge`, req.Action)
	case req.View == viewEnded && runs:
		return badRequest("dead letters cannot run: redrive them")
	case req.Children && (runs || req.View == viewEnded):
		return badRequest(`"children" needs the action cancel or purge, and jobs that are in the queue`)
	case req.Wait != "" && !runs:
		return badRequest(`"wait_name" needs the action run`)
	case (len(req.Seqs) == 0 && req.Removal == nil) || len(req.Seqs) > jsapi.MaxJobListScan:
		return badRequest(`"seqs" has %d sequences: send 1 to %d`, len(req.Seqs), jsapi.MaxJobListScan)
	}
	return nil
}

// requireText validates the text of a request and its places, and makes them a condition.
func (o *bulkOp) requireText(req *jsapi.JobBulkRequest) (err *jsapi.Error) {
	known := []jsapi.TextPlace{jsapi.InCurrentError, jsapi.InEarlierError, jsapi.InArguments}
	switch {
	case req.Text == "" && req.In == nil:
		return nil
	case req.Text == "":
		return badRequest(`"in" needs the "text" of the search`)
	case req.Erase || !selectsStoredJobs(req.View):
		return badRequest(`"text" needs jobs that are in the queue, and cannot be combined with "erase"`)
	case slices.ContainsFunc(req.In, func(place jsapi.TextPlace) bool { return !slices.Contains(known, place) }):
		return badRequest(`invalid "in": use a list of current_error, earlier_error and arguments`)
	}
	o.places = req.In
	if len(o.places) == 0 {
		o.places = []jsapi.TextPlace{jsapi.InCurrentError}
	}
	o.finder, err = newTextFinder(req.Text)
	return err
}

func (o *bulkOp) selects(m *record.Message, job *jsapi.JobInfo) bool {
	return o.wanted.selectsJob(job) && (o.places == nil || slices.Contains(o.places, o.finder.placeIn(m.Payload, job)))
}

// bulkOp is JOB.BULK. Each step waits for its commit, so the action cannot fill the group's log ahead of other queues.
type bulkOp struct {
	plan.OpBase
	queue  *Queue
	call   *api.Call
	req    jsapi.JobBulkRequest
	wanted selector
	// places is nil for a request without a text.
	places []jsapi.TextPlace
	finder textFinder

	applied, planned bulkProgress
	err              *jsapi.Error
	abandoned        bool
}

// bulkProgress holds the counts for the reply, and the sequences that remain. Each Plan starts from the applied
// progress, because a step may be planned more than once.
type bulkProgress struct {
	jsapi.JobBulkResponse
	left []uint64
	// An erasure ends with a pass over the kept jobs, whose position is nil at its start and end.
	keptFrom []byte
	// searchFrom is the position of a secondPassOp.
	searchFrom uint64
}

// Plan implements plan.Op.
func (o *bulkOp) Plan(p *plan.Planner) uint64 {
	q, s := o.queue, o.queue.planned()
	o.planned, o.err = o.applied, nil
	step := &o.planned
	if s == nil {
		o.err = jsapi.NewError(jsapi.CodeStreamNotFound)
		return 0
	}
	switch {
	case o.req.Erase:
		return o.eraseStep()
	case o.req.View == viewEnded:
		return o.removeLetters()
	case removesJobs(&o.req):
		return o.removeStep(p, s)
	}
	for n, read := 0, 0; len(step.left) > 0 && n < bulkStep && read < listStepBytes; n++ {
		m := o.readNext(s)
		if m == nil {
			continue
		}
		info := q.describeJob(s, m)
		read += len(m.Header) + len(m.Payload)
		if !o.selects(m, info) {
			step.Unmatched = append(slices.Clip(step.Unmatched), m.Seq)
			continue
		}
		wanted := &move{wait: o.req.Wait, onlyRetry: o.wanted.retrying(), due: p.Now()}
		if err := q.moveJob(m, info, wanted, p.Now()); err != nil {
			step.Skipped++
			step.Why = cmp.Or(step.Why, err.Description)
		} else {
			step.Changed++
		}
	}
	return q.env.History.DependsOn()
}

// Done implements plan.Op.
func (o *bulkOp) Done(*plan.Planner) {
	o.applied = o.planned
	switch {
	case o.abandoned:
	case o.err != nil:
		o.call.Error(o.err)
	case len(o.applied.left) > 0 || o.applied.keptFrom != nil:
		o.queue.stream.YieldReply(o)
	default:
		o.call.Answer(o.applied.JobBulkResponse)
	}
}

// Fail implements plan.Op.
func (o *bulkOp) Fail(bool) {
	o.abandoned = true
	o.call.Abandon()
}
