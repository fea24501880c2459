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
	var req jsapi.JobBulkRequest
	if err := jsapi.DecodeStrict(call.Body, &req); err != nil {
		return err
	}
	wanted, err := q.storedSelector(&jsapi.JobListRequest{State: req.State, View: req.View, Tenant: req.Tenant})
	err = cmp.Or(err, q.checkBulkErase(&req))
	switch {
	case err != nil:
		return err
	case req.Action != "run" && req.Action != "cancel":
		return badRequest(`invalid "action" %.64q: use run or cancel`, req.Action)
	case req.View == viewEnded && req.Action != "cancel":
		return badRequest("dead letters cannot run: redrive them")
	case req.Children && (req.Action != "cancel" || req.View == viewEnded):
		return badRequest(`"children" needs the action cancel, and jobs that are in the queue`)
	case req.Wait != "" && req.Action != "run":
		return badRequest(`"wait_name" needs the action run`)
	case len(req.Seqs) == 0 || len(req.Seqs) > jsapi.MaxJobListScan:
		return badRequest(`"seqs" has %d sequences: send 1 to %d`, len(req.Seqs), jsapi.MaxJobListScan)
	}
	o := &bulkOp{queue: q, call: call, wanted: wanted, cancels: req.Action == "cancel", children: req.Children}
	o.erases, o.wait = req.Erase, req.Wait
	if err := o.requireText(&req); err != nil {
		return err
	}
	slices.Sort(req.Seqs)
	// Cancelling the oldest job first would release the next one of its key, or fail the jobs that wait for its batch.
	if o.cancels {
		slices.Reverse(req.Seqs)
	}
	o.applied.left = slices.Compact(req.Seqs)
	o.applied.Response = jsapi.NewResponse(call.Req.Verb)
	var marks []erasure.Key
	if req.Erase {
		marks = append(marks, erasure.Tenant(req.Tenant))
	}
	q.submitAfterMarking(marks, o, call)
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
	queue   *Queue
	call    *api.Call
	wanted  selector
	cancels bool
	// children makes the cancel include the descendants.
	children bool
	erases   bool
	wait     string // see jsapi.JobBulkRequest.Wait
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
	if o.erases {
		return o.eraseStep()
	}
	if o.wanted.req.View == viewEnded {
		return o.removeLetters()
	}
	if o.cancels {
		o.err = q.checkDeletable()
	}
	for n, read := 0, 0; o.err == nil && len(step.left) > 0 && n < bulkStep && read < listStepBytes; n++ {
		m := s.Planned(step.left[0])
		step.left = step.left[1:]
		if m == nil {
			continue
		}
		info := q.describeJob(s, m)
		read += len(m.Header) + len(m.Payload)
		if !o.selects(m, info) {
			step.Unmatched = append(slices.Clip(step.Unmatched), m.Seq)
			continue
		}
		if err := o.changeJob(m, info, p.Now()); err != nil {
			step.Skipped++
			step.Why = cmp.Or(step.Why, err.Description)
		} else {
			step.Changed++
		}
	}
	return q.env.History.DependsOn()
}

func (o *bulkOp) changeJob(m *record.Message, info *jsapi.JobInfo, now int64) *jsapi.Error {
	switch q := o.queue; {
	case o.cancels && info.State == jsapi.JobSchedule:
		q.planned().Remove(m.Seq)
	case o.cancels:
		q.env.Index.DescribeRelatives(info, m)
		if o.children {
			q.env.Index.CancelChildren(m.Seq)
		} else {
			o.planned.UnfinishedChildren += childrenLeft(info)
		}
		q.env.Index.DropLateFirings(m.Seq)
		q.env.Index.Cancel(m.Subject, m.Seq)
	default:
		return q.moveJob(m, info, &move{wait: o.wait, onlyRetry: o.wanted.retrying(), due: now}, now)
	}
	return nil
}

// Done implements plan.Op.
func (o *bulkOp) Done(*plan.Planner) {
	o.applied = o.planned
	switch {
	case o.abandoned:
	case o.err != nil:
		o.call.Error(o.err)
	case len(o.applied.left) > 0:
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
